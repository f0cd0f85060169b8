// A bad argument fails its own call only. The test runner fails on any uncaught exception.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { messagesOf, newPath, setUp } from "./support.mjs"

const { server } = await setUp()
const SUM = { name: "sum", version: 1, initial: 0, fold: (sum, amount) => sum + amount }
const HALF_EMOJI = "\u{1f600}".slice(0, 1)
const VALUES = [
  7,
  7n,
  NaN,
  null,
  true,
  {},
  Object.create(null),
  Symbol(),
  "",
  "a\nü",
  HALF_EMOJI,
  "x".repeat(2000),
]

const newClient = () => new Headwater(server.url, "key", { retryForMs: 0 })

function write(stream, options) {
  const writer = stream.writer(options)
  writer.append(1)
  return writer.close()
}

const CALLS = {
  key: (stream, key) => stream.append([1], { key }),
  messages: (stream, message) => stream.append([message]),
  expectOffset: (stream, expectOffset) => stream.append([1], { expectOffset }),
  expectRecord: (stream, expectRecord) => stream.append([1], { expectRecord }),
  signal: (stream, signal) => stream.append([1], { signal }),
  incarnation: (stream, value) => stream.withIncarnation(value).append([1]),
  "an update's key": (stream, key) => stream.state(SUM).update(() => [1], { key }),
  "an update's signal": (stream, signal) => stream.state(SUM).update(() => [1], { signal }),
  "a load's signal": (stream, signal) => stream.state(SUM).load({ signal }),
  "a load's stream": (_, id, client) => client.bucket("demo").stream(id).state(SUM).load(),
  "a writer's producerId": (stream, producerId) => write(stream, { producerId }),
  "a writer's epoch": (stream, epoch) => write(stream, { producerId: "one", epoch }),
  "a writer's signal": (stream, signal) => write(stream, { signal }),
}

for (const [name, call] of Object.entries(CALLS)) {
  test(`no value of ${name} fails another call`, async () => {
    const [path, otherPath] = [newPath(), newPath()]
    for (const each of [path, otherPath]) await newClient().stream(each).create()
    for (const value of VALUES) {
      const client = newClient()
      const other = client.stream(otherPath)
      const attempt = async () => call(client.stream(path), value, client)
      await attempt().catch(() => {})
      await Promise.all([attempt().catch(() => {}), other.append([1]), other.state(SUM).load()])
    }
    assert.equal((await newClient().stream(otherPath).state(SUM).load()).state, VALUES.length)
  })
}

test("a number is the same key as its digits, null is none, and other keys are refused", async () => {
  const stream = await newClient().stream(newPath()).create()
  for (const key of [7, "7", 7n, null, null]) await stream.append([`${key}`], { key })
  for (const key of [NaN, {}, HALF_EMOJI]) {
    await assert.rejects(stream.append([0], { key }), { name: "TypeError", message: /key/ })
  }
  assert.deepEqual(await messagesOf(stream.read()), ["7", "null", "null"])
})

test("a missing name is refused, and a number or an id object is its text", () => {
  const client = newClient()
  const bucket = client.bucket("demo")
  const namers = [
    (name) => client.bucket(name),
    (name) => client.subscription(name),
    (name) => bucket.stream(name),
    (name) => bucket.subscription(name),
    bucket.states(SUM),
  ]
  for (const open of namers) {
    for (const name of [undefined, null, NaN, {}, Promise.resolve("a"), false]) {
      assert.throws(() => open(name), TypeError)
    }
  }
  for (const name of [7, "7", { toString: () => "7" }]) {
    assert.equal(bucket.stream(name).url, `${server.url}/demo/7`)
  }
})

test("options that would be ignored are refused", () => {
  const token = () => "key"
  for (const headers of [token, { authorization: token }, new Headers({ a: "1" })]) {
    assert.throws(() => new Headwater(server.url, null, { headers }), /token function/)
  }
})

test("a delete whose condition has no value deletes nothing", async () => {
  const stream = await newClient().stream(newPath()).create()
  for (const expectOffset of [undefined, null]) {
    await assert.rejects(stream.delete({ expectOffset }), TypeError)
    await assert.rejects(stream.withIncarnation(expectOffset).delete(), TypeError)
    await assert.rejects(stream.retain(expectOffset), /an offset must be a string/)
  }
  await stream.withIncarnation(undefined).delete({ expectOffset: (await stream.head()).offset })
  await (await stream.create()).withIncarnation().delete()
  await assert.rejects(stream.head(), { status: 404 })
})

test("a value whose content JSON drops is refused, unless it is an error or empty", async () => {
  const stream = await newClient().stream(newPath()).create()
  const set = new Set([1])
  const lost = { name: "TypeError", message: /JSON drops the content/ }
  const form = new FormData()
  form.set("a", "1")
  const collections = [set, new Map([[1, 2]]), new Headers({ a: "1" }), form, new Blob(["a"])]
  const others = [
    set.values(),
    (function* () {})(),
    /a/,
    new Response("a"),
    { toJSON: () => [set] },
  ]
  for (const value of [...collections, ...others]) {
    const message = { items: [value] }
    await assert.rejects(stream.append([message]), lost)
    await assert.rejects(stream.setAttrs(message), lost)
    await assert.rejects(stream.create({ attrs: message }), lost)
    assert.throws(() => stream.writer().append(message), lost)
  }
  const kept = [{}, new Map(), new Error("no"), Object.assign(new Set([1]), { toJSON: () => 1 })]
  await stream.append([kept, [[], new Headers(), new DOMException("no"), Object(2)]])
  assert.deepEqual(await messagesOf(stream.read()), [
    [{}, {}, {}, 1],
    [[], {}, {}, 2],
  ])
})
