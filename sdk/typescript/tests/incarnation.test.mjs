import assert from "node:assert/strict"
import { test } from "node:test"
import { Conflict, openSharedLog, writeAnswer } from "headwater-client"
import { ANY_REQUEST, afterServer, breakAfter, drop, pass } from "../../scenarios/tests/proxy.mjs"
import { command, SUM } from "./state-support.mjs"
import {
  all,
  messagesOf,
  newPath,
  proxyWithClient,
  SURFACES,
  setUp,
  until,
  watched,
} from "./support.mjs"

const { server, client } = await setUp()
const REPLACED = { status: 409, code: "STREAM_REPLACED" }

async function recreate(stream, messages = [7]) {
  await stream.delete()
  await stream.create()
  if (messages.length > 0) await stream.append(messages)
  return messages
}

async function twoHandles(t) {
  const [path, proxy] = [newPath(), await proxyWithClient(t, server)]
  return [await client.stream(path).create(), proxy.client.stream(path), proxy]
}

for (const surface of SURFACES) {
  test(`${surface}: operations fail after a re-creation, and the handle works`, async () => {
    const stream = await client.stream(newPath(surface)).create()
    const [writer, live] = [stream.writer(), stream.follow()]
    writer.append(1)
    await writer.flush()
    const { offset, incarnation } = (await live.next()).value
    assert.equal((await stream.head()).incarnation, incarnation)
    await assert.rejects(
      command(stream.withIncarnation(), SUM, () => recreate(stream)),
      REPLACED,
    )
    writer.append(2)
    const saved = stream.withIncarnation(incarnation)
    const reads = [live.next(), all(saved.read({ offset })), all(saved.bootstrap()), saved.head()]
    const writes = [writer.flush(), saved.publishSnapshot(offset, 1), saved.close(), saved.delete()]
    await Promise.all([...reads, ...writes].map((result) => assert.rejects(result, REPLACED)))
    assert.deepEqual(await command(stream, SUM, (total) => [total]), [7])
  })
}

test("a bootstrap that breaks off does not continue in a new stream", async (t) => {
  const [direct, stream, proxy] = await twoHandles(t)
  await direct.append([1, 2])
  const recreateAndBreak = breakAfter(9, () => recreate(direct, [7, 8]))
  proxy.inject(ANY_REQUEST, recreateAndBreak)
  await assert.rejects(all(stream.bootstrap()), REPLACED)
})

test("a writer does not repeat its first append on a new stream", async (t) => {
  const [direct, stream, proxy] = await twoHandles(t)
  const recreateAndDrop = afterServer((exchange) => recreate(direct).then(() => drop(exchange)))
  // The response to HEAD passes.
  proxy.inject(ANY_REQUEST, pass, recreateAndDrop)
  const writer = stream.writer()
  writer.append(1)
  await assert.rejects(writer.flush(), REPLACED)
  assert.deepEqual(await messagesOf(direct.read()), [7])
})

test("an answer does not continue in a new stream", async () => {
  const stream = await client.stream(newPath()).create()
  async function* model() {
    yield String(await recreate(stream))
  }
  await assert.rejects(writeAnswer(stream, model()), REPLACED)
  assert.deepEqual(await messagesOf(stream.read()), [7])
})

test("a shared log that was offline neither reads nor writes a new stream", async (t) => {
  const [direct, stream, proxy] = await twoHandles(t)
  const state = []
  const replica = {
    apply: (updates) => state.push(...updates),
    makeSnapshot: () => Uint8Array.of(1),
  }
  const { log, events } = watched(t, (options) => openSharedLog(stream, { ...options, ...replica }))
  await until(() => proxy.requests.some(({ url }) => url.includes("live=")))
  assert.equal(log.incarnation, (await direct.head()).incarnation)
  // The proxy ends the response after the next event, which must not be the opening one.
  await direct.append([0])
  await until(() => state.length === 1)
  proxy.blocks = () => true
  await direct.append([1])
  await until(() => log.status === "retrying")
  log.send(2)
  await recreate(direct, [7, 8])
  proxy.blocks = () => false
  await assert.rejects(log.publish(), REPLACED)
  await until(() => events.includes("STREAM_REPLACED"))
  assert.deepEqual(
    [state, await messagesOf(direct.bootstrap())],
    [
      [0, 1],
      [7, 8],
    ],
  )
})

for (const messages of [[], [7], [7, 8], [7, 8, 9]]) {
  test(`a projection gets all ${messages.length} messages of a re-created stream`, async () => {
    const bucket = await client.bucket(`again-${messages.length}`).create()
    const stream = await bucket.stream("a").create()
    await stream.append([1, 2])
    const running = bucket.follow()
    const { offset, incarnation, replaced } = (await running.next()).value
    assert.equal(replaced, false)
    await recreate(stream, messages)
    const projections = [running, bucket.follow({ positions: { a: { offset, incarnation } } })]
    if (messages.length < 2) projections.push(bucket.follow({ positions: { a: offset } }))
    for (const projection of projections) {
      const { value } = await projection.next()
      assert.deepEqual([value.replaced, value.messages], [true, messages])
    }
    await stream.append([0])
    const { value } = await running.next()
    assert.deepEqual([value.replaced, value.messages], [false, [0]])
  })
}

test("a projection survives a deletion between pages, and reports a later stream", async () => {
  const bucket = await client.bucket("paged").create()
  const [one, other] = [await bucket.stream("a").create(), await bucket.stream("b").create()]
  await one.append(["x".repeat(60_000), "y".repeat(60_000)])
  const projection = bucket.follow()
  assert.equal((await projection.next()).value.upToDate, false)
  await one.delete()
  await other.append([1])
  assert.equal((await projection.next()).value.id, "b")
  await recreate(one)
  assert.equal((await projection.next()).value.replaced, true)
})

test("a handle with an incarnation does not fork a later stream", async () => {
  const stream = await client.stream(newPath()).create()
  const pinned = stream.withIncarnation((await stream.head()).incarnation)
  await recreate(stream)
  await assert.rejects(pinned.fork(newPath()), REPLACED)
})

test("only an incarnation protects a new stream of equal length from a conditional delete", async () => {
  const stream = await client.stream(newPath()).create()
  const expectOffset = await stream.append([1])
  const saved = stream.withIncarnation((await stream.head()).incarnation)
  await assert.rejects(saved.delete({ expectOffset: "-1" }), Conflict)
  await recreate(stream)
  await assert.rejects(saved.delete({ expectOffset }), REPLACED)
  assert.equal((await stream.head()).offset, expectOffset)
  await stream.delete({ expectOffset })
  await assert.rejects(stream.head(), { status: 404 })
  await saved.delete({ expectOffset })
})

test("the option incarnation ties a read to the stream of its offset", async () => {
  const stream = await client.stream(newPath()).create()
  await stream.append([1])
  const { offset, incarnation } = await stream.head()
  await stream.append([2])
  assert.deepEqual(await messagesOf(stream.read({ offset, incarnation })), [2])
  await recreate(stream, [7, 8, 9])
  const current = stream.withIncarnation((await stream.head()).incarnation)
  for (const handle of [stream, current]) {
    for (const start of [{ offset }, { last: 1, before: 2 }]) {
      await assert.rejects(all(handle.read({ ...start, incarnation })), REPLACED)
    }
    await assert.rejects(handle.follow({ offset, incarnation }).next(), REPLACED)
  }
})

test("an offset beyond the end fails a read, unless that has the stream's incarnation", async () => {
  const stream = await client.stream(newPath()).create()
  const offset = "1000".padStart(20, "0")
  const learning = stream.withIncarnation()
  for (const handle of [stream, learning, learning]) {
    await assert.rejects(all(handle.read({ offset })), REPLACED)
  }
  const { incarnation } = await stream.head()
  assert.deepEqual(await messagesOf(stream.read({ offset, incarnation })), [])
})
