// The state handles of all packages on the same streams. SEED selects other commands and faults.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { randomFrom } from "../support/random.mjs"
import { startServer } from "../support/server.mjs"
import { startClients } from "./clients.mjs"
import { History } from "./history.mjs"
import { ledger } from "./model.mjs"
import { startLookupProxy, startLossyProxy } from "./proxies.mjs"
import { ACCOUNT, OPENING_CENTS, Transfers } from "./transfers.mjs"
import { Workload } from "./workload.mjs"

const SEED = Number(process.env.SEED ?? 1)
const GUARD = { timeout: 600_000 }
/** An event with this note makes a snapshot due. */
const LONG_NOTE = "x".repeat(8 << 10)

const server = await startServer(process.env.HEADWATER_BINARY, ["serve", "--bucket", "bank"])
after(() => server.stop())

async function createStream(path) {
  const history = new History(server.url + path)
  await history.create()
  return history
}

test("each package reads and migrates the snapshots of the others", GUARD, async (t) => {
  const history = await createStream("/bank/snapshots")
  const clients = startClients(t, server.url, "/bank/snapshots")
  for (const [id, writer] of clients.entries()) {
    const booking = { id, account: `${writer.name} ü`, cents: 5, note: LONG_NOTE }
    await writer.call({ op: "update", version: 1, key: writer.name, booking })
    await history.trim()
    assert.equal(history.entries.length, id + 1)
    assert.equal(history.trimmed, history.tail, `only the snapshot of ${writer.name} is left`)
    await assertLoads(clients, 1, history)
    await assertLoads(clients, 2, history)
  }
})

test("each package finds a stored key although its lookup fails twice", GUARD, async (t) => {
  const history = await createStream("/bank/keys")
  const proxy = await startLookupProxy(t, server.url, () => true)
  for (const [id, client] of startClients(t, proxy.url, "/bank/keys").entries()) {
    const book = (cents) =>
      client.call({
        op: "update",
        version: 1,
        key: `${id} ${cents}`,
        booking: { id, account: "ada", cents, note: "" },
      })
    await book(5)
    const paid = await book(-5)
    assert.deepEqual(await book(-5), { ...paid, duplicate: true }, client.name)
    await history.catchUp()
    assert.deepEqual([history.entries.length, proxy.failures], [2 * (id + 1), 2 * (id + 1)])
  }
})

test(`seed ${SEED}: kills, trims and a new version lose no event`, GUARD, async (t) => {
  const history = await createStream("/bank/ledger")
  const random = randomFrom(SEED)
  const proxy = await startLookupProxy(t, server.url, () => random() < 0.5)
  const writers = startClients(t, proxy.url, "/bank/ledger")
  const followers = startClients(t, server.url, "/bank/ledger")
  await assertLoads([...writers, ...followers], 1, history)
  const workload = new Workload(SEED, server, history, writers)
  const [followed] = await Promise.all([
    Promise.all(followers.map((follower) => follower.call({ op: "follow", version: 2 }))),
    workload.run().then(() => history.close()),
  ])
  await history.catchUp()

  const { updates, snapshots } = workload
  assertAcknowledged(updates, history)
  for (const update of updates) assertUpdate(update, history)
  assertSnapshots(snapshots, history)
  for (const count of workload.counts) assertCount(count, history)
  for (const [index, { name }] of followers.entries())
    assertFollowed(name, followed[index], history)
  await assertLoads(writers, 2, history)

  const counts = {
    events: history.entries.length,
    refusals: updates.filter((update) => !isAcknowledged(update)).length,
    duplicates: updates.filter(({ reply }) => reply.duplicate).length,
    failedLookups: proxy.failures,
    secondStates: workload.counts.filter(({ trimmed }) => !trimmed).length,
    trimmedBytes: history.trimmed,
  }
  t.diagnostic(JSON.stringify(counts))
  assert.ok(Object.values(counts).every((count) => count > 0))
})

test(`seed ${SEED}: transfers with kills and lost responses keep their sum`, GUARD, async (t) => {
  const args = ["serve", "--bucket", "bank"]
  const server = await startServer(process.env.HEADWATER_BINARY, args)
  t.after(() => server.stop())
  const paths = ["north", "süd", "west"].map((name) => `/bank/${name}`)
  const random = randomFrom(SEED)
  const proxy = await startLossyProxy(t, server.url, () => random() < 0.15)
  const transfers = new Transfers(SEED, server, paths, startClients(t, proxy.url, paths[0]))
  await transfers.open()
  await transfers.run()

  const histories = new Map(paths.map((path) => [path, new History(server.url + path)]))
  let sum = 0
  let snapshots = 0
  for (const history of histories.values()) {
    await history.catchUp()
    sum += assertDecided(history).balances[ACCOUNT]
    const snapshot = await history.snapshot()
    if (!snapshot) continue
    history.assertFold("a snapshot", snapshot.version, snapshot)
    snapshots++
  }
  assert.equal(sum, paths.length * OPENING_CENTS)
  const { calls } = transfers
  const stored = new Set(calls.filter(isTransferred).map(({ request }) => request))
  for (const call of calls) assertTransfer(call, stored.has(call.request), histories)

  const counts = {
    transfers: stored.size,
    withoutKey: [...stored].filter(({ key }) => !key).length,
    refusals: calls.filter((call) => !isTransferred(call)).length,
    duplicates: calls.filter(({ reply }) => reply.duplicate).length,
    lostResponses: proxy.losses,
    snapshots,
  }
  t.diagnostic(JSON.stringify(counts))
  assert.ok(Object.values(counts).every((count) => count > 0))
})

function isTransferred({ reply }) {
  return isAcknowledged({ reply: reply.results[0] })
}

/** Each of the two streams has its half once, or neither has it. */
function assertTransfer(call, isStored, histories) {
  const { name, request, reply } = call
  for (const [index, path] of request.paths.entries()) {
    const { id } = request.bookings[index]
    const source = `${name}, transfer ${id}, ${path}`
    const history = histories.get(path)
    const result = reply.results[index]
    history.assertFold(source, request.version, result)
    const halves = history.entries.filter(({ event }) => event.id === id)
    assert.equal(halves.length, Number(isStored), source)
    const isInState = isStored && halves[0].end <= Number(result.offset)
    assert.equal(isInState, isTransferred(call), source)
  }
}

function isAcknowledged({ reply }) {
  return reply.duplicate || reply.events.length > 0
}

async function assertLoads(clients, version, history) {
  for (const client of clients) {
    const loaded = await client.call({ op: "load", version })
    history.assertFold(client.name, version, loaded)
    assert.equal(Number(loaded.offset), history.tail)
  }
}

/** The stream has exactly the acknowledged events. */
function assertAcknowledged(updates, history) {
  const ids = new Set(updates.filter(isAcknowledged).map(({ booking }) => booking.id))
  assert.deepEqual(history.entries.map(({ event }) => event.id).sort(), [...ids].sort())
  assertDecided(history)
}

/** Each event is decided on the state before it. Returns the state after the last one. */
function assertDecided({ entries }) {
  const { initial, fold, decide } = ledger(1)
  let state = initial
  for (const { event } of entries) {
    assert.deepEqual(decide(state, event), [event])
    state = fold(state, event)
  }
  return state
}

function assertUpdate(update, history) {
  const { name, version, booking, reply, trimmed, earliest } = update
  const source = `${name}, booking ${booking.id}`
  history.assertFold(source, version, reply)
  assert.ok(Number(reply.offset) >= earliest, `${source}: the state is outdated`)
  const stored = history.entries.find(({ event }) => event.id === booking.id)
  const isInState = stored !== undefined && stored.end <= Number(reply.offset)
  assert.equal(isAcknowledged(update), isInState, source)
  if (!isInState) {
    assert.deepEqual(ledger(version).decide(reply.state, booking), [], source)
  } else if (reply.events.length > 0 || stored.end > trimmed) {
    assert.deepEqual(reply.events, [stored.event], source)
  }
}

/** The second state folds all events, or fails. It never starts from the ledger's snapshot. */
function assertCount({ name, reply, trimmed }, { entries }) {
  if (trimmed) {
    assert.equal(reply.code, "OFFSET_TRIMMED", name)
    for (const stateName of [/edger/, /count/]) assert.match(reply.error, stateName, name)
  } else {
    assert.equal(reply.state, entries.filter(({ end }) => end <= Number(reply.offset)).length, name)
  }
}

function assertSnapshots(snapshots, history) {
  for (const snapshot of snapshots) history.assertFold("a snapshot", snapshot.version, snapshot)
  assert.match(snapshots.map(({ version }) => version).join(""), /^1+2+$/)
}

function assertFollowed(name, states, history) {
  assert.equal(states.error, undefined, `${name}: ${states.error}`)
  for (const loaded of states) history.assertFold(`the follower of ${name}`, 2, loaded)
  const offsets = states.map(({ offset }) => offset)
  assert.deepEqual(offsets, [...new Set(offsets)].sort())
  assert.equal(Number(offsets.at(-1)), history.tail)
}
