import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { test } from "node:test"
import { Headwater, HeadwaterError } from "headwater-client"
import { answerWith, hideHeader, loseNextAnswer, openStream, SUM } from "./state-support.mjs"
import { messagesOf, newPath, range, SURFACES, setUp, until } from "./support.mjs"

const ROOT_KEY = "a root key that is long enough for the server".replaceAll(" ", "-")
const MISSING = { code: "STREAM_NOT_FOUND" }
const { server, client } = await setUp()
process.env.HEADWATER_ROOT_KEY = ROOT_KEY
const guarded = (await setUp("--auth")).server

const deposit = () => [1]
const refuse = () => {
  throw new Error("no funds")
}

for (const surface of SURFACES) {
  test(`${surface}: the first accepted update creates the stream, even after a delete`, async (t) => {
    const stream = client.stream(newPath(surface))
    const handle = stream.state(SUM, { create: { attrs: { owner: "ada" } } })
    await assert.rejects(stream.state(SUM).update(deposit), MISSING)
    for (const _ of range(2)) {
      await assert.rejects(handle.update(refuse, { key: "k" }), /no funds/)
      assert.equal((await handle.update(() => [])).state, 0)
      await assert.rejects(handle.load(), MISSING)
      assert.equal((await handle.update((sum) => [sum + 5], { key: "k" })).state, 5)
      assert.deepEqual(await stream.attrs(), { owner: "ada" })
      await stream.delete()
    }
    const decide = t.mock.fn(deposit)
    await stream.state(SUM, { create: true }).update(decide)
    assert.equal(decide.mock.callCount(), 1)
  })
}

test("concurrent creators decide on each other's events, and hold back a rule", async () => {
  const stream = client.stream(newPath())
  const options = { create: { retentionRule: "max-age=1h" }, snapshots: true }
  await Promise.all(
    range(8).map(() => stream.state(SUM, options).update((sum) => (sum ? [] : [1]))),
  )
  assert.deepEqual(await messagesOf(stream.read()), [1])
  assert.match((await stream.head()).snapshotOffset, /^0+$/)
})

test("an update that belongs to a deleted stream creates no new one", async () => {
  const { stream, other, network } = await openStream(server)
  const pinned = stream.withIncarnation().state(SUM, { create: true })
  await pinned.load()
  loseNextAnswer(network, () => other.delete())
  await assert.rejects(stream.state(SUM, { create: true }).update(deposit), MISSING)
  await assert.rejects(pinned.update(deposit), MISSING)
})

async function withStoredKey(options) {
  const { stream, network } = await openStream(server, options)
  const handle = stream.state(SUM)
  await handle.update(deposit, { key: 7 })
  return { network, repeat: (key = 7) => handle.update(refuse, { key }) }
}

test("behind a proxy without /producers, the bootstrap finds a stored key", async () => {
  const { network, repeat } = await withStoredKey({ retryForMs: 0 })
  for (const status of [200, 403, 404, 502]) {
    answerWith(network, "GET producers", status)
    assert.equal((await repeat()).duplicate, true)
    for (const key of ["other", null]) await assert.rejects(repeat(key), /no funds/)
  }
})

test("an outage of both lookups is an error, although reads work", async () => {
  const { network, repeat } = await withStoredKey({ retryForMs: 800 })
  network.intercept = (request, send) =>
    request === "GET" ? send() : new Response("", { status: 502 })
  await assert.rejects(repeat(), { status: 502 })
})

test("if a proxy lets neither lookup through, a refused command fails", async () => {
  const { network, repeat } = await withStoredKey()
  hideHeader(network, "producer-expected-seq")
  const hiding = network.intercept
  for (const status of [403, 404, 500]) {
    network.intercept = (request, send) =>
      request === "GET producers" ? new Response("", { status }) : hiding(request, send)
    await assert.rejects(repeat(), { status, message: /may be a duplicate/ })
  }
})

test("a stored key is a duplicate although the protecting snapshot is refused", async () => {
  const root = new Headwater(guarded.url, ROOT_KEY)
  const { token } = await root.keys.create({ scopes: ["demo:read,append"] })
  const path = newPath()
  const stream = await root.stream(path).create({ retentionRule: "max-messages=9" })
  await stream.append([5], { key: "first" })
  const handle = new Headwater(guarded.url, token).stream(path).state(SUM)
  const { duplicate, events } = await handle.update(deposit, { key: "first" })
  assert.deepEqual([duplicate, events], [true, [5]])
  await assert.rejects(handle.update(deposit, { key: "second" }), /allow the action publish/)
})

test("an asynchronous fold or migration is refused", async () => {
  const stream = await client.stream(newPath()).create()
  const update = stream.state({ ...SUM, fold: async (sum) => sum }).update(deposit)
  await assert.rejects(update, { name: "TypeError", message: /fold has returned a promise/ })
  assert.deepEqual(await messagesOf(stream.read()), [])
  await stream.publishSnapshot(await stream.append([1]), 1)
  const load = stream.state({ ...SUM, migrate: { 0: async (sum) => sum } }).load()
  await assert.rejects(load, { name: "TypeError", message: /migrate has returned a promise/ })
})

test("an empty snapshot becomes a state only if migrate decodes it, without history", async () => {
  const stream = await client.stream(newPath()).create()
  const load = () => stream.state({ ...SUM, migrate: { 0: (json) => json } }).load()
  const offset = await stream.append([100])
  await stream.publishSnapshot(offset, new Uint8Array())
  assert.equal((await load()).state, 100)
  await stream.retain(offset)
  await assert.rejects(load(), { code: "OFFSET_TRIMMED", message: /snapshot is empty/ })
  const decoding = stream.state({ ...SUM, migrate: { 0: (bytes) => bytes.length } })
  assert.equal((await decoding.load()).state, 0)
})

test("at a gap, a bootstrap names skipGaps, and a state handle does not", async () => {
  const stream = await client.stream(newPath()).create({ retentionRule: "max-messages=1" })
  await stream.append([1, 2, 3])
  await until(async () => Number((await stream.head()).retainedOffset) > 0)
  await assert.rejects(stream.bootstrap().next(), /OFFSET_TRIMMED.*skipGaps: true/)
  await assert.rejects(stream.state(SUM).load(), /OFFSET_TRIMMED.*covers them \(stream [^)]+\)$/)
})

test("in an outage, waiting updates fail together with the first", async () => {
  const { stream, network } = await openStream(server, { retryForMs: 1000 })
  const handle = stream.state(SUM)
  await handle.load()
  answerWith(network, "POST", 503)
  const attempted = []
  const update = (number) => handle.update(() => [attempted.push(number)])
  await Promise.all(range(20).map((number) => assert.rejects(update(number), { status: 503 })))
  assert.deepEqual(attempted, [0])
  answerWith(network, "nothing")
  assert.equal((await handle.update(deposit)).state, 1)
})

test("neither a long queue nor another update's own failure fails an update", async (t) => {
  const { stream, network } = await openStream(server, { retryForMs: 0 })
  const handle = stream.state(SUM)
  // On a real clock, the one refused append could take a second, and so count as an outage.
  let now = performance.now()
  t.mock.method(performance, "now", () => now)
  async function callOtherService() {
    now += 1100
    throw new HeadwaterError(503, "HTTP_503", "")
  }
  const withStatus = (status) => () => {
    answerWith(network, status ? "POST" : "nothing", status)
    return [1]
  }
  const updates = [callOtherService, deposit, withStatus(503), withStatus()].map((decide) =>
    handle.update(decide),
  )
  const outcomes = (await Promise.allSettled(updates)).map(({ value }) => value?.state)
  assert.deepEqual(outcomes, [undefined, 1, undefined, 2])
})

const caller = new AsyncLocalStorage()
function fetchAsCaller(url, init) {
  const headers = new Headers(init.headers)
  headers.set("authorization", `Bearer ${caller.getStore()}`)
  return fetch(url, { ...init, headers })
}

for (const [way, ...credential] of [
  ["a token function", () => caller.getStore(), { cacheToken: false }],
  ["an own fetch", null, { fetch: fetchAsCaller }],
  ["an own fetch and multiplex", null, { fetch: fetchAsCaller, multiplex: true }],
]) {
  test(`with ${way}, a caller who may not read never sees the state`, async (t) => {
    const root = new Headwater(guarded.url, ROOT_KEY)
    const { token } = await root.keys.create({ scopes: ["demo:append"] })
    const path = newPath()
    await root.stream(path).create()
    const handle = new Headwater(guarded.url, ...credential).stream(path).state(SUM)
    const decide = t.mock.fn(deposit)
    const calls = [
      () => handle.load(),
      () => handle.update(decide, { key: "k" }),
      () => handle.follow().next(),
    ]
    for (const _ of ["new", "kept"]) {
      await Promise.all(
        calls.flatMap((call) => [
          caller.run(ROOT_KEY, () => handle.update(deposit)),
          assert.rejects(caller.run(token, call), { status: 403 }),
        ]),
      )
    }
    assert.equal(decide.mock.callCount(), 0)
    assert.equal((await caller.run(ROOT_KEY, () => handle.load())).state, 6)
  })
}
