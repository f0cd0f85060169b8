import assert from "node:assert/strict"
import { test } from "node:test"
import { hideHeader, LIST, openStream, SUM } from "./state-support.mjs"
import { messagesOf, range, setUp } from "./support.mjs"

const { server } = await setUp()
const BALANCE = { ...SUM, name: "balance" }
const COUNT = { name: "count", version: 1, initial: 0, fold: (count) => count + 1 }
const EACH = { snapshotEvery: 1 }
const load = async (stream, ...args) => (await stream.state(...args).load()).state
const offsetOf = (number) => String(number).padStart(20, "0")
const textsOf = ({ mock }) => mock.calls.map((call) => String(call.arguments[0]))

/** The parameters of its content type, and its content. */
async function snapshotOf({ url }) {
  const response = await fetch(`${url}/snapshot`)
  const text = await response.text()
  const label = response.headers.get("content-type").replace("application/json; ", "")
  return response.ok ? `${label} ${text}` : undefined
}

async function storeSnapshot({ url }, offset, label, body) {
  const headers = { "content-type": `application/json; ${label}` }
  assert.ok((await fetch(`${url}/snapshot/${offset}`, { method: "PUT", headers, body })).ok)
}

const discardHistory = async (stream) => stream.retain((await stream.head()).snapshotOffset)

test("a second state neither reads nor replaces the first one's snapshot", async (t) => {
  const { stream } = await openStream(server)
  const onError = t.mock.fn()
  const early = stream.state(COUNT, { ...EACH, onError })
  await early.load()
  await stream.state(BALANCE, EACH).update(() => [500, 500])
  const late = stream.state({ ...COUNT, version: 2, migrate: { 1: Number } }, { ...EACH, onError })
  for (const [index, handle] of [early, late, early, late].entries()) {
    assert.equal((await handle.update(() => [0])).state, 3 + index)
  }
  assert.equal(await snapshotOf(stream), "state-version=1; state-name=balance 1000")
  assert.equal(onError.mock.callCount(), 2)
  assert.equal(await load(await stream.fork("/demo/fork"), COUNT), 6)
  await discardHistory(stream)
  await assert.rejects(load(stream, COUNT), {
    code: "OFFSET_TRIMMED",
    message: /"balance".*"count"/,
  })
})

test("a stored snapshot without a name loads under any name, and is then replaced", async () => {
  const { stream, other, network } = await openStream(server)
  await storeSnapshot(other, await other.append([5, 5]), "state-version=1", "10")
  assert.equal(await load(stream, COUNT), 2)
  await discardHistory(other)
  assert.equal(await load(other, BALANCE), 10)
  hideHeader(network, "stream-retained-offset")
  await stream.state(BALANCE, { snapshots: true }).update(() => [1])
  assert.equal(await snapshotOf(other), "state-version=1; state-name=balance 11")
})

test("any name lets a handle publish and read its snapshots", async (t) => {
  for (const name of ['Ä "b"; state-version=9\n', "\ud83d", "ü".repeat(999)]) {
    const { stream } = await openStream(server)
    await stream.state({ ...SUM, name }, EACH).update(() => [5])
    const fold = t.mock.fn()
    assert.deepEqual([await load(stream, { ...SUM, name, fold }), fold.mock.callCount()], [5, 0])
  }
})

test("the result of a state says where it comes from", async () => {
  const { stream } = await openStream(server)
  const { offset, incarnation } = await stream.head()
  const path = decodeURIComponent(new URL(stream.url).pathname.slice(1))
  const origin = { stream: path, name: "balance", version: 1 }
  assert.deepEqual(await stream.state(BALANCE).load(), { state: 0, offset, incarnation, origin })
})

test("the built-in name of a class is not the name of its state", async () => {
  const { stream } = await openStream(server)
  const { name: _, ...members } = SUM
  assert.throws(() => stream.state(Object.assign(class Cart {}, members)), /needs a name/)
})

const positives = (all, number) => (number > 0 ? { ...all, [number]: true } : undefined)

test("a fold that returns nothing fails the call, and such an event is not stored", async () => {
  for (const initial of [{}, undefined]) {
    const { stream } = await openStream(server)
    const definition = { name: "all", version: 1, initial, fold: positives }
    const lost = { name: "TypeError", message: /returned nothing/ }
    await assert.rejects(
      stream.state(definition).update(() => [1, 0, 2]),
      lost,
    )
    assert.deepEqual(await messagesOf(stream.read()), [])
    await stream.append([1, 0, 2])
    const message = /returned nothing.* the event at offset 0+2 of demo\//
    await assert.rejects(stream.state(definition, EACH).load(), { message })
    await assert.rejects(stream.state(definition).update(assert.fail), { message })
    assert.equal(await snapshotOf(stream), undefined)
  }
})

test("a state may stay undefined until its first event, and may become null", async () => {
  const { stream } = await openStream(server)
  await stream.append([0, 1])
  assert.deepEqual(await load(stream, { ...SUM, initial: undefined, fold: positives }), { 1: true })
  assert.equal(await load(stream, { ...SUM, fold: () => null }), null)
})

const failingAtZero = (error) => ({
  ...BALANCE,
  fold(sum, amount) {
    if (amount === 0) throw error
    return sum + amount
  },
})

test("the error of a fold keeps its type, and names the stored event", async () => {
  const { stream } = await openStream(server)
  await stream.state(BALANCE, EACH).update(() => [10])
  const error = new RangeError("zero")
  const definition = failingAtZero(error)
  const kept = stream.state(definition)
  await assert.rejects(
    kept.update(() => [0]),
    { message: "zero" },
  )
  const following = kept.follow()
  await following.next()
  await stream.append([200, 0, 1])
  for (const call of [
    () => following.next(),
    () => kept.update(() => [1]),
    () => load(stream, definition),
    () => load(stream, { ...definition, version: 2 }),
  ]) {
    assert.equal(await call().catch((thrown) => thrown), error)
    assert.match(error.message, /^zero \(fold failed on the event at offset 0+7 of demo\/[^(]+\)$/)
    assert.ok(error.stack.startsWith(`RangeError: ${error.message}\n`))
  }
})

test("if the thrown value cannot name the event, a warning does", async (t) => {
  const warn = t.mock.method(console, "warn", () => {})
  const { stream } = await openStream(server)
  const headers = { "content-type": "application/json" }
  await fetch(stream.url, { method: "POST", headers, body: "[1.0,0]" })
  for (const [index, error] of ["zero", Object.freeze(new Error("zero"))].entries()) {
    assert.equal(await load(stream, failingAtZero(error)).catch((thrown) => thrown), error)
    assert.match(textsOf(warn)[index], /event 2 after offset 0+ of demo\//)
  }
})

test("with a function as `initial`, a reset shares nothing between streams", async () => {
  const initial = () => ({ cart: { items: [] } })
  const fold = (state, item) =>
    item === "clear" ? { cart: { ...initial().cart } } : state.cart.items.push(item) && state
  for (const item of ["tea", "milk"]) {
    const { stream } = await openStream(server)
    await stream.append(["salt", "clear", item])
    assert.deepEqual(await load(stream, { ...SUM, initial, fold }), { cart: { items: [item] } })
  }
})

test("each decide that can reach the state gets a copy", async () => {
  const { stream } = await openStream(server)
  const handle = stream.state(LIST)
  const change = (items = []) => items.push("changed") && []
  for (const decide of [change, change.bind(), async (...args) => change(...args)]) {
    assert.deepEqual((await handle.update(decide)).state, [])
  }
})

const merge = (state, event) => ({ ...state, ...event })

test("an immutable state is neither copied nor visited", async () => {
  const { stream, other } = await openStream(server)
  const { proxy: untouchable, revoke } = Proxy.revocable({}, {})
  revoke()
  const handle = stream.state({
    ...SUM,
    immutable: true,
    initial: { untouchable },
    fold: merge,
  })
  const following = handle.follow()
  await following.next()
  await other.append([{ a: 1 }])
  const results = [
    (await following.next()).value,
    await handle.update(() => [{}]),
    await handle.load(),
  ]
  await following.return()
  for (const { state } of results) assert.ok(state.untouchable === untouchable && state.a === 1)
})

test("an update copies a large state for its result only if the caller reads it", async () => {
  let copies = 0
  class Counted {
    clone() {
      copies++
      return new Counted()
    }
  }
  const { stream } = await openStream(server)
  const initial = { counted: new Counted(), items: range(1000).map(() => ({})) }
  const handle = stream.state({ ...SUM, initial, fold: Object.assign })
  await handle.load()
  copies = 0
  const first = await handle.update(() => [{ visits: 1 }])
  assert.equal(copies, 1)
  const second = await handle.update(() => [{ visits: 2 }])
  assert.deepEqual({ ...first }.state, { ...initial, visits: 1 })
  second.state.items.pop()
  assert.deepEqual(
    [second, await handle.load()].map(({ state }) => state.items.length),
    [999, 1000],
  )
  first.state = null
  assert.equal(first.state, null)
})

test("the copy of a large dictionary has all its members", async () => {
  const { stream } = await openStream(server)
  for (const unusual of ["__proto__", Symbol()]) {
    const initial = Object.fromEntries([...range(200), unusual].map((id) => [id, { id }]))
    initial.self = initial
    const state = await load(stream, { ...SUM, initial, fold: merge })
    assert.deepEqual(state, initial)
    assert.ok(state[0] !== initial[0] && state.self === state)
  }
})

test("snapshotEvery counts the events of all writers, even for new handles", async () => {
  for (const isKept of [true, false]) {
    const { stream, other } = await openStream(server)
    const open = () => stream.state(COUNT, { snapshotEvery: 4 })
    const kept = open()
    const offsets = []
    for (const _ of range(4)) {
      await other.append([1])
      await (isKept ? kept : open()).update(() => [1])
      offsets.push((await other.head()).snapshotOffset)
    }
    assert.deepEqual(offsets, [null, ...[8, 8, 16].map(offsetOf)])
  }
})

test("snapshotEvery is a positive number, and yields to `snapshots: false`", async () => {
  const { stream } = await openStream(server)
  for (const snapshotEvery of [0, 1.5, "3", NaN]) {
    assert.throws(() => stream.state(COUNT, { snapshotEvery }), TypeError)
  }
  await stream.state(COUNT, { ...EACH, snapshots: false }).update(() => [1])
  assert.equal(await snapshotOf(stream), undefined)
})

test("a running handle does not undo a repaired snapshot", async () => {
  const { stream, other } = await openStream(server)
  const running = stream.state(LIST, EACH)
  await running.update(() => ["secret"])
  const offset = await other.append(["a"])
  await storeSnapshot(other, offset, "state-version=1; state-name=list", '["a"]')
  for (const item of "bcd") await running.update(() => [item])
  assert.equal(await snapshotOf(other), 'state-version=1; state-name=list ["a","b","c","d"]')
})
