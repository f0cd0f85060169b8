// Live readers that begin with the last message share their first request.

import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { drop, hang, openProxy } from "../../scenarios/tests/proxy.mjs"
import { recreate } from "./state-support.mjs"
import { BINARY, newPath, range, SURFACES, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const SHARED_START = /^POST \/-\/read[^?]*\??$/

const create = async (path, messages, options) =>
  (await client.stream(path, options).create()).append(messages)

async function created(count, surface) {
  const paths = range(count).map(() => newPath(surface))
  await Promise.all(paths.map((path, number) => create(path, ["old", number])))
  return paths
}

/** Follows the streams from their last messages, and collects what each reader gets. */
function follow(t, streams, options) {
  return streams.map((stream) => {
    const reader = { batches: [], messages: [] }
    const read = async () => {
      for await (const batch of stream.follow({ last: 1, signal: t.signal, ...options })) {
        reader.batches.push(batch)
        reader.messages.push(...batch.messages)
      }
    }
    return Object.assign(reader, { end: read().catch((error) => error) })
  })
}

async function sidebar(t, paths, { prepare, token, clientOptions, ...options } = {}) {
  const proxy = await openProxy(t, server.url)
  prepare?.(proxy)
  const page = new Headwater(proxy.url, token, clientOptions)
  const streams = paths.map((path) => page.stream(path))
  const readers = follow(t, streams, options)
  await until(() => readers.every(({ batches }) => batches.length > 0))
  return { proxy, page, readers }
}

const messagesOf = (readers) => readers.map(({ messages }) => messages)

for (const surface of SURFACES) {
  test(`${surface}: sixty readers open with two requests, and miss nothing`, async (t) => {
    const paths = await created(60, surface)
    const { proxy, readers } = await sidebar(t, paths, {
      token: async () => "token",
      clientOptions: { cacheToken: true },
    })
    await client.stream(paths[7]).append(["new"])
    await until(() => readers[7].messages.length > 1)
    const expected = range(60).map((number) => (number === 7 ? [7, "new"] : [number]))
    assert.deepEqual(messagesOf(readers), expected)
    const records = readers[7].batches.map(({ record }) => record)
    assert.deepEqual(records, [1, 2])
    assert.equal(proxy.requests.length, 2)
  })
}

test("each reader gets the batch of a single one, even from an empty or closed stream", async (t) => {
  const [open, closed, trimmed] = await created(3)
  const empty = newPath()
  await client.stream(empty).create()
  await client.stream(closed).close()
  const { offset } = await client.stream(trimmed).head()
  await client.stream(trimmed).publishSnapshot(offset, "state")
  await client.stream(trimmed).retain(offset)
  const paths = [open, closed, trimmed, empty]
  const { proxy, readers } = await sidebar(t, paths)
  assert.equal(proxy.matching(/^GET/).length, 0)
  for (const [index, path] of paths.entries()) {
    const alone = await sidebar(t, [path])
    assert.deepEqual(readers[index].batches[0], alone.readers[0].batches[0])
    assert.equal(alone.proxy.matching(SHARED_START).length, 0)
  }
  assert.equal(await readers[1].end, undefined)
})

test("two readers of one stream get their own messages", async (t) => {
  const path = newPath()
  await create(path, [{ text: "a" }])
  const [[first], [second]] = messagesOf((await sidebar(t, [path, path])).readers)
  assert.deepEqual(first, second)
  assert.notEqual(first, second)
})

test("streams that do not exist yet need no request of their own", async (t) => {
  const paths = [...(await created(1)), newPath(), newPath()]
  const { proxy, readers } = await sidebar(t, paths, { waitForCreation: true })
  assert.equal(proxy.matching(/^GET/).length, 0)
  await create(paths[2], ["first"])
  await until(() => readers[2].messages.length > 0)
  assert.deepEqual(messagesOf(readers), [[0], [], ["first"]])
})

test("each reader has its own error", async (t) => {
  const [fine, replaced, later] = (await created(3)).map((path) => client.stream(path))
  const pinned = replaced.withIncarnation((await replaced.head()).incarnation)
  await recreate(replaced, [9])
  const bytes = newPath()
  await create(bytes, [Uint8Array.of(1)], BINARY)
  const failing = [pinned, client.stream(newPath()), client.stream(bytes)]
  const readers = follow(t, [fine, later, ...failing, client.stream(bytes, BINARY)])
  const errors = await Promise.all(readers.slice(2).map(({ end }) => end))
  assert.deepEqual(
    errors.map(({ code }) => code),
    ["STREAM_REPLACED", "STREAM_NOT_FOUND", "RECORDS_NEED_JSON", "RECORDS_NEED_JSON"],
  )
  await recreate(later, ["other", "stream", "with", "more"])
  assert.match((await readers[1].end).code, /^STREAM_(REPLACED|NOT_FOUND)$/)
  assert.deepEqual(messagesOf(readers.slice(0, 2)), [[0], [2]])
})

test("last messages that do not fit into one response are in the first batches too", async (t) => {
  const paths = await created(8)
  const long = "x".repeat(60_000)
  await Promise.all(paths.map((path) => client.stream(path).append([long])))
  const { readers } = await sidebar(t, paths)
  for (const { batches } of readers) assert.deepEqual(batches[0].messages, [long])
})

/** What a server without `tail-N` on this route responds. */
function refuseOffset({ response }) {
  response.writeHead(400, { "content-type": "application/problem+json" })
  response.end(JSON.stringify({ status: 400, code: "INVALID_OFFSET", detail: "got tail-1" }))
}

for (const [name, fault, attempts] of [
  ["is refused", refuseOffset, 1],
  ["is never answered", hang, 1],
  ["is lost", drop, 2],
]) {
  test(`if the shared request ${name}, readers send their own, and then share`, async (t) => {
    const paths = await created(3)
    const states = []
    const prepare = (proxy) => proxy.always(SHARED_START, fault)
    const onState = (state) => states.push(state)
    const { proxy, page, readers } = await sidebar(t, paths, { prepare, onState })
    await until(() => proxy.matching(/^POST \/-\/read.*live=sse/).length > 0)
    assert.deepEqual(messagesOf(readers), [[0], [1], [2]])
    assert.deepEqual(states, ["live", "live", "live"])
    const later = follow(t, [page.stream(paths[0]), page.stream(paths[1])])
    await until(() => later.every(({ messages }) => messages.length > 0))
    assert.equal(proxy.matching(SHARED_START).length, attempts)
  })
}

test("a reader that leaves disturbs no other, and the last one ends the request", async (t) => {
  const proxy = await openProxy(t, server.url)
  proxy.inject(SHARED_START, hang)
  const page = new Headwater(proxy.url)
  const streams = (await created(3)).map((path) => page.stream(path))
  const all = new AbortController()
  const abandoned = follow(t, streams, { signal: all.signal })
  await until(() => proxy.requests.length > 0)
  all.abort()
  for (const { end } of abandoned) assert.equal(await end, undefined)
  await until(() => !proxy.requests[0].isOpen)

  const one = new AbortController()
  const [left] = follow(t, streams.slice(0, 1), { signal: one.signal })
  const others = follow(t, streams.slice(1))
  one.abort()
  await until(() => others.every(({ messages }) => messages.length > 0))
  assert.deepEqual(messagesOf([left, ...others]), [[], [1], [2]])
  assert.equal(proxy.matching(/^GET/).length, 0)
})

test("readers with times, or with multiplex: false, send their own requests", async (t) => {
  for (const options of [{ times: true }, { clientOptions: { multiplex: false } }]) {
    const { proxy } = await sidebar(t, await created(2), options)
    assert.equal(proxy.matching(SHARED_START).length, 0)
  }
})

test("in a backend, each user's reader begins with that user's token", async (t) => {
  const proxy = await openProxy(t, server.url)
  const user = new AsyncLocalStorage()
  const backend = new Headwater(proxy.url, () => user.getStore(), { cacheToken: false })
  const start = (path, number) => user.run(`user-${number}`, follow, t, [backend.stream(path)])
  const readers = (await created(2)).flatMap(start)
  await until(() => readers.every(({ messages }) => messages.length > 0))
  const tokens = proxy.matching(/^GET/).map(({ headers }) => headers.authorization)
  assert.deepEqual(tokens.sort(), ["Bearer user-0", "Bearer user-1"])
})
