// Calls of one task always join. The shared scenarios have the rules that hold in all packages.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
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
  assert.deepEqual(JSON.parse(await posts()[0].body), calls.flat())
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
  assert.deepEqual(await stored(), [1, 2])
})

test("a proxy's refusal separates the calls only if they cannot be stored", async (t) => {
  const { proxy, stream, stored } = await behindProxy(t)
  const refusals = [refuse(413)]
  proxy.inject(/^POST/, ...refusals)
  await Promise.all(appendEach(stream, [1, 2]))
  proxy.inject(/^POST/, afterServer(drop), ...refusals)
  await Promise.all(appendEach(stream, [3, 4]).map((call) => assert.rejects(call, { status: 413 })))
  assert.deepEqual(await stored(), [1, 2, 3, 4])
})

test("the offsets of another server are passed on as they are", async (t) => {
  const { proxy, stream } = await behindProxy(t)
  const headers = { "stream-next-offset": "0000_0042", "producer-seq": "0" }
  proxy.inject(/^POST/, ({ response }) => response.writeHead(200, headers).end())
  assert.deepEqual(await Promise.all(appendEach(stream, [1, 2])), ["0000_0042", "0000_0042"])
})

test("a client that cannot tell its callers apart joins no calls", async (t) => {
  const { proxy, path, posts } = await behindProxy(t)
  for (const token of [null, () => null]) {
    await Promise.all(appendEach(new Headwater(proxy.url, token, { fetch }).stream(path), [1, 2]))
  }
  assert.equal(posts().length, 4)
})

test("the order holds across handles, pins and conditions on records", async (t) => {
  const { proxy, path, stream, stored } = await behindProxy(t)
  proxy.inject(/^POST/, refuse(503), afterServer(drop))
  const other = proxy.client.stream(`/ds/${path.replace(/^\//, "")}`)
  await Promise.all([
    stream.append([0]),
    other.append([1]),
    stream.withIncarnation().append([2]),
    other.append([3], { expectRecord: 3 }),
    stream.append([4]),
    other.close(5),
  ])
  assert.deepEqual(await stored(), range(6))
})

test("the next call repeats the request of a cancelled one, and is stored once", async (t) => {
  const { proxy, stream, stored } = await behindProxy(t)
  for (const key of [undefined, "key"]) {
    const first = new AbortController()
    proxy.inject(
      /^POST/,
      afterServer(() => first.abort()),
    )
    const cancelled = assert.rejects(stream.append([1], first), { name: "AbortError" })
    await Promise.all([cancelled, stream.append([2], { key }), stream.append([3])])
  }
  assert.deepEqual(await stored(), [1, 2, 3, 1, 2, 3])
})

test("a close with a short time limit does not wait out the retries before it", async (t) => {
  const { proxy, stream } = await behindProxy(t, { retryForMs: Infinity })
  proxy.always(/^POST/, refuse(503))
  const controller = new AbortController()
  const append = assert.rejects(stream.append([1], controller), { name: "AbortError" })
  await assert.rejects(stream.close(undefined, { retryForMs: 50 }), { status: 503 })
  controller.abort()
  await append
})

test("a retry renews the token of the calls that wait", async (t) => {
  const { proxy, path, posts, stored } = await behindProxy(t)
  let token = "old"
  proxy.inject(/^POST/, (exchange) => {
    token = "new"
    refuse(503)(exchange)
  })
  await Promise.all(appendEach(new Headwater(proxy.url, () => token).stream(path), range(5)))
  const [first, ...later] = posts().map(({ headers }) => headers.authorization)
  assert.deepEqual([first, ...new Set(later)], ["Bearer old", "Bearer new"])
  assert.deepEqual(await stored(), range(5))
})

test("an append follows a redirect that begins after direct appends", async (t) => {
  const { proxy, stream, direct, stored } = await behindProxy(t, { retryForMs: 0 })
  for (const number of [1, 2]) await stream.append([number])
  proxy.always(/^POST/, refuse(307, { location: direct.url }))
  for (const number of [3, 4]) await stream.append([number])
  assert.deepEqual(await stored(), [1, 2, 3, 4])
})
