import assert from "node:assert/strict"
import { test } from "node:test"
import { runInNewContext } from "node:vm"
import { answerWith, hideHeader, LIST, openStream } from "./state-support.mjs"
import { range, SURFACES, setUp, until } from "./support.mjs"

const { server } = await setUp()
const COUNT = { name: "count", version: 1, initial: 0, fold: (count) => count + 1 }
const ON = { snapshots: true }
/** One such event makes the first snapshot due. */
const large = () => ["x".repeat(8 << 10)]
const small = () => ["x"]
const publishes = ({ requests }) => requests.filter((request) => request === "PUT snapshot").length

async function snapshotOf({ url }) {
  const response = await fetch(`${url}${url.includes("/v1/stream/") ? "/~" : ""}/snapshot`)
  const version = /^application\/json; state-version=(\d+); state-name=\w+$/.exec(
    response.headers.get("content-type"),
  )
  const text = await response.text()
  if (!response.ok) return undefined
  return version ? `v${version[1]} ${text}` : text
}

for (const surface of SURFACES) {
  test(`${surface}: a job publishes what it has folded, and the next begins there`, async (t) => {
    const { stream, other, network } = await openStream(server, { surface })
    await stream.state(COUNT, ON).update(small)
    await stream.state(COUNT).update(large)
    assert.equal(await snapshotOf(other), undefined)
    network.intercept = (request, send) =>
      request === "PUT snapshot" ? other.append(small()).then(send) : send()
    await stream.state(COUNT, ON).update(small)
    assert.equal(await snapshotOf(other), "v1 3")
    const fold = t.mock.fn(COUNT.fold)
    assert.equal((await other.state({ ...COUNT, fold }).load()).state, 4)
    assert.equal(fold.mock.callCount(), 1)
    assert.equal(Number((await other.head()).retainedOffset) > 0, surface === "/ds/demo")
  })

  test(`${surface}: older code that loses a race leaves the newer snapshot`, async (t) => {
    const { stream, other, network } = await openStream(server, { surface })
    const onError = t.mock.fn()
    const older = stream.state(COUNT, { ...ON, onError })
    const newer = other.state({ ...COUNT, version: 2 }, ON)
    network.intercept = (request, send) =>
      request === "PUT snapshot" ? newer.load().then(send) : send()
    for (const _ of range(3)) await older.update(large)
    assert.equal(await snapshotOf(other), "v2 1")
    assert.deepEqual([publishes(network), onError.mock.callCount()], [1, 0])
  })
}

test("a growing state is published less and less often", async () => {
  const { stream, network } = await openStream(server)
  const handle = stream.state(LIST, ON)
  for (const _ of range(20)) await handle.update(large)
  assert.equal(publishes(network), 4)
})

test("a higher version repairs a bad snapshot with the next event", async () => {
  const { stream } = await openStream(server)
  await stream.state({ ...COUNT, initial: 100 }, ON).update(large)
  const repaired = stream.state({ ...COUNT, version: 2 }, ON)
  assert.equal((await repaired.load()).state, 1)
  await repaired.update(small)
  assert.equal(await snapshotOf(stream), "v2 2")
})

test("without the history, another version needs a migration", async () => {
  const { stream } = await openStream(server, { surface: "/ds/demo" })
  await stream.publishSnapshot(await stream.append(small()), { count: 1 })
  const second = { ...COUNT, version: 2 }
  const message = /version 0.*version 2: add migrate\[0\]/
  await assert.rejects(stream.state(second).load(), { code: "OFFSET_TRIMMED", message })
  await stream.state({ ...second, migrate: { 0: ({ count }) => count } }, ON).update(small)
  assert.equal(await snapshotOf(stream), "v2 2")
  await assert.rejects(stream.state(COUNT).load(), /run the newer code/)
})

test("a follower that has declined a snapshot continues behind a trim", async () => {
  const { stream, other } = await openStream(server)
  await other.publishSnapshot(await other.append(small()), "unknown")
  const following = stream.state(COUNT).follow()
  assert.equal((await following.next()).value.state, 1)
  await other.retain((await other.state(COUNT, ON).update(large)).offset)
  assert.equal((await following.next()).value.state, 2)
  await following.return()
})

test("a snapshot and a trim just after a declined snapshot are no error", async () => {
  const { stream, other, network } = await openStream(server)
  await other.publishSnapshot(await other.append(small()), "unknown")
  network.intercept = async (request, send) => {
    if (request === "GET") await other.retain((await other.state(COUNT, ON).update(small)).offset)
    return send()
  }
  assert.equal((await stream.state(COUNT).load()).state, 2)
})

test("events that a rule has discarded give an error, until a kept state is published", async () => {
  const { stream, other } = await openStream(server)
  const kept = stream.state(COUNT, ON)
  await kept.update(() => [1, 2, 3])
  await other.setRetentionRule("max-messages=1")
  await until(async () => (await other.head()).snapshotIsPlaceholder)
  await assert.rejects(other.state(COUNT).load(), { code: "OFFSET_TRIMMED" })
  await kept.update(large)
  await kept.load()
  assert.equal((await other.state(COUNT).load()).state, 4)
})

for (const surface of SURFACES) {
  test(`${surface}: a rule waits for the first snapshot, from before the first event`, async () => {
    const { stream, other, network } = await openStream(server, { surface })
    await other.setRetentionRule("max-messages=1")
    const handle = stream.state(COUNT, ON)
    await handle.update(() => [1, 2, 3])
    assert.equal(network.requests.at(-1), "POST")
    const head = () => fetch(stream.url, { method: "HEAD" })
    await until(async () => (await head()).headers.get("stream-retention-waits-for") === "snapshot")
    assert.deepEqual((await other.read().next()).value.messages, [1, 2, 3])
    assert.equal((await other.state(COUNT).load()).state, 3)
    await handle.update(large)
    assert.equal(await snapshotOf(other), "v1 4")
  })
}

test("a handle asks for the rule only if a proxy hides it, once for each incarnation", async () => {
  const { stream, other, network } = await openStream(server)
  await stream.state(COUNT, ON).update(small)
  assert.deepEqual(network.requests.splice(0), ["GET bootstrap", "POST"])
  hideHeader(network, "stream-retention")
  await other.setRetentionRule("delete-after=1d")
  const handle = stream.state(COUNT, ON)
  for (const _ of range(2)) await handle.update(small)
  assert.deepEqual(network.requests, ["GET bootstrap", "GET info", "POST", "POST"])
  await other.delete()
  await other.create({ retentionRule: "max-age=1d" })
  await handle.load()
  assert.equal(await snapshotOf(other), "")
})

test("a failure to make a rule wait is reported, and retried unless it is a refusal", async () => {
  const { stream, network } = await openStream(server)
  await stream.setRetentionRule("max-age=1d")
  const statuses = []
  const handle = stream.state(COUNT, { ...ON, onError: ({ status }) => statuses.push(status) })
  for (const status of [503, 403, 403]) {
    answerWith(network, "PUT snapshot", status)
    await handle.load()
  }
  assert.deepEqual(statuses, [503, 403])
})

test("an update appends nothing until it has made a rule wait", async () => {
  for (const options of [{}, { ...ON, onError() {} }]) {
    const { stream, other, network } = await openStream(server, { retryForMs: 0 })
    await other.setRetentionRule("max-age=1d")
    const handle = stream.state(COUNT, options)
    for (const status of [403, 403, 503]) {
      answerWith(network, "PUT snapshot", status)
      await handle.load()
      await assert.rejects(handle.update(small), { status })
    }
    assert.ok(!network.requests.includes("POST"))
    network.intercept = (_, send) => send()
    assert.equal((await handle.update(small)).state, 1)
    assert.equal(await snapshotOf(other), "")
  }
})

test("a snapshot whose version a proxy hides is neither used nor replaced blindly", async () => {
  const { stream, other, network } = await openStream(server)
  await other.state({ ...COUNT, version: 2, initial: 100 }, ON).update(large)
  hideHeader(network, "stream-snapshot-content-type")
  assert.equal((await stream.state(COUNT, ON).update(large)).state, 2)
  assert.equal(await snapshotOf(other), "v2 101")
})

test("a failed publish is a warning, and waits for more events", async (t) => {
  const { stream, network } = await openStream(server)
  const warn = t.mock.method(console, "warn", () => {})
  const handle = stream.state(COUNT, ON)
  answerWith(network, "PUT snapshot", 503)
  for (const decide of [large, small, small, large]) await handle.update(decide)
  assert.deepEqual([publishes(network), warn.mock.callCount()], [2, 2])
})

test("a state is published only if it survives its encoding", async () => {
  const { stream } = await openStream(server)
  await stream.append(large())
  const errors = []
  const load = (definition) =>
    stream
      .state(
        { ...COUNT, fold: (state) => state, ...definition },
        { ...ON, onError: (error) => errors.push(error) },
      )
      .load()
  const values = [new Map(), new Set([1]), new Date(), NaN, undefined, 1n, new (class Cart {})()]
  for (const value of values) await load({ initial: { items: [value] } })
  const byName = { encode: Object.fromEntries, decode: (json) => new Map(Object.entries(json)) }
  await load({ ...byName, initial: new Map([[1, "a number as key"]]) })
  assert.equal(errors.length, values.length + 1)
  assert.match(errors[0].message, /^state\.items\.0 does not survive/)
  assert.equal(await snapshotOf(stream), undefined)
  const initial = new Map([["tea", 2]])
  await load({ ...byName, initial })
  assert.deepEqual((await load({ ...byName, initial: new Map() })).state, initial)
})

test("an undefined member counts as missing", async (t) => {
  const { stream } = await openStream(server)
  const noted = { ...COUNT, initial: {}, fold: (_state, event) => ({ note: event.note }) }
  const decode = (json) => ({ note: "a default", ...json })
  const onError = t.mock.fn()
  await stream.state({ ...noted, decode }, { ...ON, onError }).update(large)
  assert.equal(onError.mock.callCount(), 1)
  await stream.state(noted, ON).load()
  assert.equal(await snapshotOf(stream), "v1 {}")
})

test("publishSnapshot keeps the content of a value, or says that it cannot", async () => {
  const { stream } = await openStream(server)
  const publish = async (state) => {
    await stream.publishSnapshot(await stream.append(small()), state)
    return snapshotOf(stream)
  }
  const set = new Set(["tea"])
  for (const state of [new Map([[1, 2]]), set, set.values(), new Blob(["a"]), Promise.resolve(1)]) {
    await assert.rejects(publish(state), TypeError)
  }
  const { buffer } = new TextEncoder().encode("tea")
  for (const [state, stored] of [
    [buffer, "tea"],
    [new DataView(buffer, 1), "ea"],
    [Buffer.from("tea"), "tea"],
    [runInNewContext("new Uint8Array([97])"), "a"],
    [new Float32Array([1]), '{"0":1}'],
    [new Map(), "{}"],
    [Object.assign(new Set([1]), { toJSON: () => [1] }), "[1]"],
  ]) {
    assert.equal(await publish(state), stored)
  }
  await assert.rejects(publish({ items: set }), { name: "TypeError", message: /Set/ })
})
