import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { test } from "node:test"
import { DurableStream, IdempotentProducer } from "@durable-streams/client"
import { ANY_REQUEST, breakAfter, refuse } from "../../scenarios/tests/proxy.mjs"
import {
  all,
  FAULTS,
  messagesOf,
  newPath,
  proxyWithClient,
  range,
  setUp,
  until,
} from "./support.mjs"

const { server, client } = await setUp("--sse-max-duration", "1s")

async function proxied(t, options) {
  const proxy = await proxyWithClient(t, server, options)
  const path = newPath()
  return { proxy, direct: await client.stream(path).create(), stream: proxy.client.stream(path) }
}

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`an append is stored once if its response ${name}`, async (t) => {
    const { proxy, stream, direct } = await proxied(t, { timeoutMs: 1000 })
    proxy.inject(ANY_REQUEST, fault)
    await stream.append([1], { expectOffset: "-1" })
    proxy.inject(ANY_REQUEST, fault)
    await stream.close(2)
    assert.deepEqual(await messagesOf(direct.read()), [1, 2])
    assert.equal(new Set(proxy.requests.map(({ headers }) => headers["producer-id"])).size, 1)
  })
}

test("a page or a bootstrap can break off anywhere", async (t) => {
  const { proxy, stream } = await proxied(t)
  await stream.publishSnapshot(await stream.append([0]), Uint8Array.of(7, 7))
  await stream.append([10, 20])
  for (const bytes of range(18)) {
    proxy.inject(ANY_REQUEST, breakAfter(bytes), breakAfter(1))
    const batches = await all(stream.bootstrap())
    const received = batches.flatMap(({ snapshot = [], messages }) => [...snapshot, ...messages])
    assert.deepEqual(received, [7, 7, 10, 20])
  }
})

test("a page that breaks off behind a proxy without keep-alive loses no message", async (t) => {
  const { proxy, stream } = await proxied(t)
  await stream.append([10, 20])
  for (const bytes of range(12)) {
    const cut = breakAfter(bytes, (headers) => {
      delete headers["content-length"]
      headers.connection = "close"
    })
    proxy.inject(ANY_REQUEST, cut)
    assert.deepEqual(await messagesOf(stream.read()), [10, 20])
    proxy.inject(ANY_REQUEST, cut)
    assert.ok((await all(proxy.client.bucket("demo").list())).length > 0)
    if (bytes < 11) continue
    proxy.inject(ANY_REQUEST, cut)
    const changes = proxy.client.bucket("demo").changes()
    assert.equal((await changes.next()).value.complete, true)
    await changes.return()
  }
})

test("a bootstrap yields messages before its response has ended", async (t) => {
  const { proxy, stream } = await proxied(t)
  await stream.append([1, 2])
  proxy.inject(ANY_REQUEST, async ({ response, forward }) => {
    const upstream = await forward()
    const body = await buffer(upstream)
    response.writeHead(200, upstream.headers).write(body.subarray(0, -1))
  })
  const batches = stream.bootstrap()
  assert.deepEqual((await batches.next()).value.messages, [1])
  await batches.return()
  await until(() => proxy.requests.at(-1).socket.destroyed)
})

test("follow ends on abort, even if the body ignores it", { timeout: 30_000 }, async (t) => {
  const stop = new AbortController()
  const body = new ReadableStream({ pull: () => stop.abort() }, { highWaterMark: 0 })
  t.mock.method(globalThis, "fetch", async () => new Response(body))
  assert.deepEqual(await all(client.stream(newPath()).follow(stop)), [])
})

test("retries end after retryForMs, or when Retry-After is beyond it", async (t) => {
  const { proxy, stream } = await proxied(t, { retryForMs: 200 })
  proxy.inject(ANY_REQUEST, refuse(429, { "retry-after": "3600" }))
  await assert.rejects(stream.head(), { status: 429 })
  await server.crash(() => assert.rejects(stream.head(), { status: 0, code: "UNREACHABLE" }))
})

/** tests/runtimes has the tabs that get a lock. */
const WITHOUT_LOCK = {
  "has no secure context": undefined,
  "is refused a lock": { request: () => Promise.reject(new DOMException("", "SecurityError")) },
  "finds all locks taken": { request: async (_name, _options, use) => use(null) },
}

for (const [name, locks] of Object.entries(WITHOUT_LOCK)) {
  test(`a hidden tab that ${name} holds no connection, and still gets messages`, async (t) => {
    const { proxy, stream, direct } = await proxied(t)
    const original = Object.getOwnPropertyDescriptor(globalThis, "navigator")
    Object.defineProperty(globalThis, "navigator", { value: { locks }, configurable: true })
    globalThis.document = new EventTarget()
    t.after(() => {
      delete globalThis.document
      delete globalThis.navigator
      if (original) Object.defineProperty(globalThis, "navigator", original)
    })
    const read = messagesOf(stream.follow())
    const liveReads = () => proxy.requests.filter(({ url }) => url.includes("live="))
    await until(() => liveReads().length > 0)
    document.hidden = true
    document.dispatchEvent(new Event("visibilitychange"))
    await until(() => liveReads().at(-1).socket.destroyed)
    const { length } = liveReads()
    await direct.close(1)
    assert.deepEqual(await read, [1])
    assert.equal(liveReads().length, length)
  })
}

test("in a backend, no request may come from a framework's cache", async (t) => {
  const modes = new Set()
  const observed = (url, init) => {
    modes.add(`${init.method ?? "GET"} ${init.cache}`)
    return fetch(url, init)
  }
  const { stream } = await proxied(t, { fetch: observed })
  await stream.append([1])
  await messagesOf(stream.read())
  assert.deepEqual([...modes], ["POST no-store", "GET no-store"])
})

// The guides name these faults. If one of these tests fails after an upgrade, correct the guides.
const official = ({ url }) => new DurableStream({ url, contentType: "application/json" })

test("the official append stores twice if its response is lost", async (t) => {
  const { proxy, stream } = await proxied(t)
  proxy.inject(ANY_REQUEST, FAULTS["is lost"])
  await official(stream).append("1")
  assert.deepEqual(await messagesOf(stream.read()), [1, 1])
})

test("the official producer drops a batch while the server is down", async () => {
  const stream = await client.stream(newPath()).create()
  const producer = new IdempotentProducer(official(stream), "one")
  await server.crash(async () => {
    producer.append("1")
    await producer.flush()
  })
  await producer.flush()
  assert.deepEqual(await messagesOf(stream.read()), [])
})

test("the official SSE reader ends if its response breaks off", { timeout: 60_000 }, async (t) => {
  const { proxy, stream } = await proxied(t)
  const reader = await official(stream).stream({ live: "sse", signal: t.signal })
  // With `Connection: close`, Node.js takes a cut for a regular end.
  const cut = breakAfter(1, (headers) => delete headers.connection)
  proxy.inject(ANY_REQUEST, cut)
  reader.subscribeJson(() => {})
  await assert.rejects(reader.closed)
})

test("request follows the redirect again if a publish has replaced its snapshot", async (t) => {
  const proxy = await proxyWithClient(t, server)
  const stream = await client.stream("/demo/replaced-snapshot").create()
  const publish = async (text) => {
    const offset = await stream.append([text])
    await stream.publishSnapshot(offset, new TextEncoder().encode(text))
  }
  const path = "/demo/replaced-snapshot/snapshot"
  await assert.rejects(proxy.client.request(path), { code: "SNAPSHOT_NOT_FOUND" })
  assert.equal(proxy.requests.length, 1)
  await publish("older")
  proxy.inject(ANY_REQUEST, async ({ response, forward }) => {
    const redirect = await forward()
    await publish("newer")
    response.writeHead(redirect.statusCode, redirect.headers).end()
  })
  assert.equal(await (await proxy.client.request(path)).text(), "newer")
})
