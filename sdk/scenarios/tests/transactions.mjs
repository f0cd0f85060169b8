// Commands of state handles on several streams, and their conflicts.

import assert from "node:assert/strict"
import { range, until } from "./context.mjs"
import { afterServer, drop, pass, refuse } from "./proxy.mjs"

const ATOMIC = /^POST \/-\/append/
const READ = /^GET (?!.*\/producers)/
const TRANSFER = [[-1], [1]]

const isClientError = ({ status, code }) => !status && !code

/** Two empty streams, and `transfer(members)`, which is a command on both. */
async function twoStreams({ client, streams, stored }) {
  const call = await client()
  const paths = await streams(2)
  return {
    call,
    paths,
    transfer: (members) => call("state_update_all", { paths, events: TRANSFER, ...members }),
    both: () => Promise.all(paths.map(stored)),
  }
}

/** A fault that lets something else happen first. */
const after = (step) => async (exchange) => {
  await step()
  await pass(exchange)
}

/** The server stores the request, then `step` runs, and the response is lost. */
const lostAfter = (step) => afterServer((exchange) => step().then(() => drop(exchange)))

export default {
  async "a command on kept states is one request, which shares them with update"(context) {
    const { call, paths, transfer, both } = await twoStreams(context)
    assert.deepEqual(await transfer(), { duplicate: false, states: TRANSFER, events: TRANSFER })
    context.proxy.requests.length = 0
    await call("state_update", { path: paths[1], messages: [2] })
    const { states } = await transfer({ events: [["a", ["b"]], ["ü"]] })
    assert.deepEqual(states, [
      [-1, "a", ["b"]],
      [1, 2, "ü"],
    ])
    assert.deepEqual(await both(), states)
    assert.equal(context.proxy.requests.length, 2)
  },

  async "a change of either stream makes the command decide again"(context) {
    for (const changed of [0, 1]) {
      const { paths, transfer, both } = await twoStreams(context)
      const change = () => context.append(paths[changed], "other")
      context.proxy.inject(ATOMIC, after(change))
      const running = transfer()
      await running
      const seen = paths.map((_, index) => (index === changed ? ["other"] : []))
      assert.deepEqual(running.items, [[[], []], seen])
      assert.deepEqual(await both(), [
        [...seen[0], -1],
        [...seen[1], 1],
      ])
    }
  },

  async "events for only some streams are an error, and none are a refusal"(context) {
    const { transfer, both } = await twoStreams(context)
    await assert.rejects(transfer({ events: [[1], []] }), isClientError)
    await assert.rejects(transfer({ events: [[], [1]], key: "k" }), isClientError)
    const refused = { duplicate: false, states: [[], []], events: [[], []] }
    assert.deepEqual(await transfer({ events: [[], []] }), refused)
    assert.deepEqual(await transfer({ limit: 0, key: "k" }), refused)
    assert.deepEqual(await both(), [[], []])
    assert.deepEqual(context.proxy.matching(/^POST \/(?!-\/read)/), [])
  },

  async "streams that do not fit together are an error before any request"(context) {
    const { paths, transfer } = await twoStreams(context)
    const [path] = paths
    for (const other of [path, `/ds${path}`, "/another-bucket/a", "/v1/stream/a"]) {
      await assert.rejects(transfer({ paths: [path, other] }), isClientError)
    }
    await assert.rejects(transfer({ paths: [], events: [] }), isClientError)
    assert.deepEqual(context.proxy.requests, [])
  },

  async "a repetition is a duplicate, whatever decide says now"(context) {
    const { paths, transfer, both } = await twoStreams(context)
    await transfer({ key: "für 1" })
    await context.append(paths[1], "other")
    const duplicate = { duplicate: true, states: [[-1], [1, "other"]], events: [[-1], []] }
    for (const now of [{}, { events: [[5], [6]] }, { limit: 1 }, { events: [[5], []] }]) {
      assert.deepEqual(await transfer({ key: "für 1", ...now }), duplicate)
    }
    await context.close(paths[1])
    assert.deepEqual(await transfer({ key: "für 1" }), duplicate)
    await assert.rejects(transfer({ key: "für 2" }), { code: "STREAM_CLOSED" })
    assert.deepEqual(await both(), duplicate.states)
  },

  async "a repetition is a duplicate although the second stream is never quiet"(context) {
    const { paths, transfer } = await twoStreams(context)
    await transfer({ key: "k" })
    const change = () => context.append(paths[1], "other")
    context.proxy.always(ATOMIC, after(change))
    const repeated = transfer({ key: "k" })
    assert.equal((await repeated).duplicate, true)
    assert.ok(repeated.items.length <= 10)
  },

  async "only the first stream keeps the key, so two payers can use one"(context) {
    const { paths, transfer } = await twoStreams(context)
    const [ada, shop] = paths
    const bob = await context.stream()
    const pay = async (payer) => (await transfer({ paths: [payer, shop], key: "k" })).duplicate
    assert.deepEqual([await pay(ada), await pay(bob)], [false, false])
    assert.deepEqual([await pay(ada), await pay(bob)], [true, true])
    assert.deepEqual(await Promise.all([ada, bob, shop].map(context.stored)), [[-1], [-1], [1, 1]])
    const refund = await transfer({ paths: [shop, ada], key: "k" })
    assert.equal(refund.duplicate, false)
    const alone = await transfer({ paths: [ada], events: [[7]], key: "k" })
    assert.deepEqual(alone, { duplicate: true, states: [[-1, 1]], events: [[-1]] })
  },

  async "after a lost response, a command is stored once"(context) {
    for (const key of [undefined, "k"]) {
      for (const changed of [[], [0], [1], [0, 1]]) {
        const { paths, transfer, both } = await twoStreams(context)
        const change = () => Promise.all(changed.map((index) => context.append(paths[index], 0)))
        const unused = context.proxy.inject(ATOMIC, refuse(503), lostAfter(change))
        const { duplicate, states, events } = await transfer({ key })
        const expected = TRANSFER.map((own, index) => (changed.includes(index) ? [...own, 0] : own))
        assert.deepEqual([unused, await both(), states], [[], expected, expected])
        assert.deepEqual([duplicate, events], key ? [true, [[-1], []]] : [false, TRANSFER])
      }
    }
  },

  async "a command whose request was lost decides again after a conflict"(context) {
    for (const key of [undefined, "k"]) {
      const { paths, transfer, both } = await twoStreams(context)
      const change = () => context.append(paths[1], 0)
      context.proxy.inject(ATOMIC, refuse(502), after(change))
      assert.equal((await transfer({ key })).duplicate, false)
      assert.deepEqual(await both(), [[-1], [0, 1]])
    }
  },

  async "a command goes to a re-created stream, unless the old one may have it"(context) {
    const { paths, transfer, both } = await twoStreams(context)
    const recreate = () =>
      context.direct("DELETE", paths[0]).then(() => context.direct("PUT", paths[0]))
    await transfer()
    await recreate()
    assert.deepEqual((await transfer()).states, [[-1], [1, 1]])
    context.proxy.inject(ATOMIC, lostAfter(recreate))
    await assert.rejects(transfer(), { code: "STREAM_REPLACED" })
    assert.deepEqual(await both(), [[], [1, 1, 1]])
  },

  async "only an accepted command creates its missing streams"(context) {
    const { bucket, client, direct, exists, stored, stream } = context
    const paths = [await stream(), `/${bucket}/new-1`, `/${bucket}/new-2`]
    const members = { paths, events: [[1], [2], [3]] }
    const plain = await client()
    await assert.rejects(plain("state_update_all", members), { code: "STREAM_NOT_FOUND" })
    const call = await client()
    const creating = (more) => call("state_update_all", { ...members, create: true, ...more })
    assert.deepEqual((await creating({ limit: 0, key: "k" })).states, [[], [], []])
    await assert.rejects(creating({ events: [[1], [2], []] }), isClientError)
    assert.deepEqual(await Promise.all(paths.map(exists)), [true, false, false])
    await creating()
    await direct("DELETE", paths[1])
    await creating()
    assert.deepEqual(await Promise.all(paths.map(stored)), [[1, 1], [2], [3, 3]])
  },

  async "a refusal is checked against the streams, but busy ones do not delay it"(context) {
    const { call, paths, transfer } = await twoStreams(context)
    await transfer()
    await context.append(paths[1], 0)
    const refused = transfer({ limit: 1 })
    await refused
    assert.deepEqual(refused.items, [TRANSFER, [[-1], [1, 0]]])
    const change = () => context.append(paths[1], 0)
    context.proxy.always(READ, after(change))
    context.proxy.always(/^POST \/-\/read/, after(change))
    const busy = call("state_update_all", { paths, events: TRANSFER, limit: 1 })
    assert.deepEqual((await busy).events, [[], []])
    assert.equal(busy.items.length, 3)
  },

  async "commands that name the streams in any order all end"(context) {
    const { client, streams, stored } = context
    const calls = [await client(), await client()]
    const paths = await streams(3)
    const commands = range(24).map((id) => {
      const from = id % 3
      const to = (from + 1 + (Math.floor(id / 3) % 2)) % 3
      const members = { paths: [paths[from], paths[to]], events: [[id], [id]] }
      return { id, members, running: calls[Math.floor(id / 12)]("state_update_all", members) }
    })
    await Promise.all(commands.map(({ running }) => running))
    for (const path of paths) {
      const own = commands.filter(({ members }) => members.paths.includes(path))
      const events = await stored(path)
      assert.equal(events.length, own.length)
      for (const { id, members, running } of own) {
        const seen = running.items.at(-1)[members.paths.indexOf(path)]
        assert.deepEqual(events.slice(0, seen.length + 1), [...seen, id])
      }
    }
  },

  async "a cancelled command frees its handles"(context) {
    const { paths, transfer, both } = await twoStreams(context)
    const unused = context.proxy.inject(ATOMIC, () => {})
    const held = transfer()
    await until(() => unused.length === 0)
    const waiting = transfer({ paths: paths.toReversed() })
    await held.cancel()
    await waiting
    assert.deepEqual(await both(), [[1], [-1]])
  },

  async "a caller needs its own rights on each stream"(context) {
    const { bucket, client, direct, stored, stream } = context
    const call = await client({ token: undefined, per_caller: "token" })
    const paths = [await stream("ada"), await stream("shop")]
    async function transferWith(actions) {
      const scopes = [`${bucket}/ada:read,append`, `${bucket}/shop:${actions}`]
      const caller = (await direct("POST", "/-/keys", { scopes })).body.token
      return { running: call("state_update_all", { paths, events: TRANSFER, caller }) }
    }
    await (await transferWith("read,append")).running
    const blind = await transferWith("append")
    await assert.rejects(blind.running, { status: 403 })
    assert.deepEqual(blind.running.items, [])
    await assert.rejects((await transferWith("read")).running, { status: 403 })
    assert.deepEqual(await Promise.all(paths.map(stored)), TRANSFER)
  },

  async "an update outlasts more than a hundred conflicts"({ client, proxy, stream, append }) {
    const call = await client()
    const path = await stream()
    const rivals = range(110).map((number) => after(() => append(path, number)))
    proxy.inject(/^POST \/(?!-\/read)/, ...rivals)
    const state = await call("state_update", { path, messages: ["own"] })
    assert.deepEqual(state, [...range(110), "own"])
  },
}
