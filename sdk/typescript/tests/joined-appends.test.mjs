// Calls of one task always join. The shared scenarios have the rules that hold in all packages.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater, Unframer } from "headwater-client"
import { afterServer, drop, refuse } from "../../scenarios/tests/proxy.mjs"
import { messagesOf, newPath, proxyWithClient, range, setUp } from "./support.mjs"

const { server, client } = await setUp("--max-append-size", "64KiB")

async function behindProxy(t, options) {
  const proxy = await proxyWithClient(t, server, options)
  const path = newPath()
  const direct = await client.stream(path).create()
  const posts = () => proxy.matching(/^POST/)
  const stored = () => messagesOf(direct.read())
  return { proxy, path, stream: proxy.client.stream(path), direct, posts, stored }
}

const appendEach = (stream, messages) => messages.map((message) => stream.append([message]))

test("joined calls keep their order, and each gets the offset after its messages", async (t) => {
  const { stream, direct, posts } = await behindProxy(t)
  const calls = [["ü", [1, 2]], [{ text: "😀\ud800\n" }], [null, 1e21], ["x".repeat(9000)]]
  const offsets = await Promise.all(calls.map((messages) => stream.append(messages)))
  assert.equal(posts().length, 1)
  const [head] = new Unframer().push(await posts()[0].body)
  assert.equal(JSON.parse(Buffer.from(head)).appends.length, 1)
  assert.deepEqual(await messagesOf(direct.read()), calls.flat())
  for (const [index, offset] of offsets.entries()) {
    assert.deepEqual(await messagesOf(direct.read({ offset })), calls.slice(index + 1).flat())
  }
})

test("a call with a condition is not overtaken by a later one", async (t) => {
  const { stream, stored } = await behindProxy(t)
  const expectOffset = "2".padStart(20, "0")
  await Promise.all([stream.append([1]), stream.append([2], { expectOffset }), stream.append([3])])
  assert.deepEqual(await stored(), [1, 2, 3])
})

test("a cancelled call is left out of the first request and of retries", async (t) => {
  const { proxy, stream, stored } = await behindProxy(t)
  const [early, late] = [new AbortController(), new AbortController()]
  proxy.inject(/^POST/, (exchange) => {
    late.abort()
    refuse(503)(exchange)
  })
  const cancelled = [early, late].map(({ signal }) => stream.append(["cancelled"], { signal }))
  const kept = appendEach(stream, [1, 2])
  early.abort()
  await Promise.all(cancelled.map((call) => assert.rejects(call, { name: "AbortError" })))
  assert.deepEqual((await Promise.all(kept)).map(Number), [2, 4])
  assert.deepEqual(await stored(), [1, 2])
})

test("a later call does not join calls that are all cancelled", async (t) => {
  const { stream, stored } = await behindProxy(t)
  const controller = new AbortController()
  const cancelled = Promise.allSettled(range(3).map((n) => stream.append([n], controller)))
  controller.abort()
  await Promise.all([cancelled, stream.append(["later"])])
  assert.deepEqual(await stored(), ["later"])
})

test("after a lost response, each call gets the tail, which is a valid offset", async (t) => {
  const { proxy, stream, direct, stored } = await behindProxy(t)
  const loseAfterOther = (exchange) => direct.append(["other"]).then(() => drop(exchange))
  proxy.inject(/^POST/, afterServer(loseAfterOther))
  const offsets = await Promise.all(appendEach(stream, [1, 2]))
  assert.deepEqual(offsets, Array(2).fill((await direct.head()).offset))
  assert.deepEqual(await stored(), [1, 2, "other"])
})

test("an oversized message fails alone, even after a retry", async (t) => {
  const { proxy, stream, stored } = await behindProxy(t)
  proxy.inject(/^POST/, refuse(503))
  const [first, large, last] = appendEach(stream, [1, "x".repeat(70_000), 2])
  await Promise.all([first, assert.rejects(large, { status: 413 }), last])
  assert.deepEqual((await stored()).sort(), [1, 2])
})

test("a proxy's refusal separates the calls only if they cannot be stored", async (t) => {
  const { proxy, stream, stored } = await behindProxy(t)
  // The client tries the shared route, and then the URL of the stream.
  const refusals = [refuse(413), refuse(413)]
  proxy.inject(/^POST/, ...refusals)
  await Promise.all(appendEach(stream, [1, 2]))
  proxy.inject(/^POST/, afterServer(drop), ...refusals)
  await Promise.all(appendEach(stream, [3, 4]).map((call) => assert.rejects(call, { status: 413 })))
  assert.deepEqual(await stored(), [1, 2, 3, 4])
})

test("the offsets of another server are passed on as they are", async (t) => {
  const { proxy, stream } = await behindProxy(t)
  const headers = { "stream-next-offset": "0000_0042", "producer-seq": "0" }
  proxy.inject(/^POST/, refuse(404), ({ response }) => response.writeHead(200, headers).end())
  assert.deepEqual(await Promise.all(appendEach(stream, [1, 2])), ["0000_0042", "0000_0042"])
})

test("a client that shares no requests joins no calls", async (t) => {
  const { proxy, path, posts } = await behindProxy(t)
  for (const [token, options] of [[() => null], [null, { multiplex: false }]]) {
    await Promise.all(appendEach(new Headwater(proxy.url, token, options).stream(path), [1, 2]))
  }
  assert.equal(posts().length, 4)
})

test("an append follows a redirect that begins after direct appends", async (t) => {
  const { proxy, stream, direct, stored } = await behindProxy(t, { retryForMs: 0 })
  for (const number of [1, 2]) await stream.append([number])
  proxy.always(/^POST/, refuse(307, { location: direct.url }))
  for (const number of [3, 4]) await stream.append([number])
  assert.deepEqual(await stored(), [1, 2, 3, 4])
})
