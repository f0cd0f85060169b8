import assert from "node:assert/strict"
import { range, receives, sleep, until } from "./context.mjs"
import { afterServer, drop, hang, optionsFor, refuse } from "./proxy.mjs"

const FAULTS = {
  "is lost": drop,
  "never comes": hang,
  "is a proxy's 408": refuse(408),
  "is a proxy's 500": refuse(500),
  "is a proxy's 502": refuse(502),
  "is a proxy's 522": refuse(522),
}

function moved({ response }) {
  const problem = { status: 421, code: "BUCKET_MOVED", detail: "moved", effect: "not-applied" }
  response.writeHead(421, { "content-type": "application/problem+json" })
  response.end(JSON.stringify(problem))
}

const forEachFault = Object.entries(FAULTS).flatMap(([name, fault]) => [
  [
    `an append is stored once if its response ${name}`,
    async ({ client, proxy, stream, stored }) => {
      const [call, path] = [await client(optionsFor(fault)), await stream()]
      const unused = proxy.inject(/^POST/, afterServer(fault))
      await call("append", { path, messages: [1], expect_offset: "-1" })
      assert.deepEqual([await stored(path), unused], [[1], []])
    },
  ],
  [
    `a follower gets each message once if a response ${name}`,
    async ({ client, proxy, stream, append }) => {
      const [call, path] = [await client(optionsFor(fault)), await stream()]
      await append(path, 1)
      proxy.inject(/^GET/, fault)
      const unused = proxy.inject(/live=/, fault)
      const follower = call("follow", { path })
      await until(() => unused.length === 0)
      await append(path, 2)
      await receives(follower, [1, 2])
    },
  ],
])

const forEachOutage = Object.entries({ 404: refuse(404), 502: refuse(502), resets: drop }).map(
  ([name, fault]) => [
    `a follower outlasts the limit on retries while a proxy answers with ${name}`,
    async ({ client, proxy, stream, append, isStreaming }) => {
      const [call, path] = [await client({ retry_for_ms: 100 }), await stream()]
      const follower = call("follow", { path })
      await isStreaming()
      const unused = proxy.inject(/./, fault, fault, fault, fault, fault)
      proxy.disconnect()
      await until(() => unused.length === 0 || follower.isDone())
      await append(path, 1)
      await receives(follower, [1])
    },
  ],
)

export default {
  ...Object.fromEntries([...forEachFault, ...forEachOutage]),

  async "writers and followers of many streams are exact through kill -9"(context) {
    const { client, streams, server, stored } = context
    const [call, paths] = [await client(), await streams(20)]
    const followers = paths.map((path) => call("follow", { path }))
    const writers = paths.map((path) => call("write", { path, messages: range(60), pause_ms: 20 }))
    await until(async () => (await stored(paths[0])).length >= 10)
    await server.crash()
    await Promise.all(writers)
    for (const path of paths) assert.deepEqual(await stored(path), range(60))
    for (const follower of followers) await receives(follower, range(60))
  },

  async "a refusal is not retried"({ client, proxy, stream, bucket, close }) {
    const [call, path] = [await client(), await stream()]
    const missing = call("read", { path: `/${bucket}/missing` })
    await assert.rejects(missing, { status: 404, code: "STREAM_NOT_FOUND" })
    await assert.rejects(call("follow", { path: `/${bucket}/missing` }), { status: 404 })
    await close(path)
    await assert.rejects(call("append", { path, messages: [1] }), { code: "STREAM_CLOSED" })
    assert.equal(proxy.requests.length, 3)
  },

  async "an append and a follower wait for the route to a moved bucket"(context) {
    const { client, proxy, stream, stored } = context
    const call = await client()
    const path = await stream()
    const unused = [/^POST/, /^GET/].map((method) =>
      proxy.inject(method, refuse(503), moved, moved),
    )
    const follower = call("follow", { path })
    await call("append", { path, messages: [1] })
    await receives(follower, [1])
    assert.deepEqual([await stored(path), unused.flat()], [[1], []])
  },

  async "a request fails if its route stays at the old cluster"({ client, proxy, stream }) {
    const call = await client({ retry_for_ms: 300 })
    proxy.always(/./, moved)
    const append = call("append", { path: await stream(), messages: [1] })
    await assert.rejects(append, { status: 421, code: "BUCKET_MOVED" })
  },

  async "the error of a client without any response has the origin"({ client, proxy, bucket }) {
    const call = await client({ retry_for_ms: 0 })
    proxy.always(/./, drop)
    const read = call("read", { path: `/${bucket}/a` })
    await assert.rejects(read, ({ detail }) => detail.includes(`no response from ${proxy.url})`))
  },

  async "a follower fails at a wrong URL"({ client, proxy, stream }) {
    proxy.always(/./, refuse(404))
    await assert.rejects((await client())("follow", { path: await stream() }), { status: 404 })
  },

  async "a retry waits for Retry-After"({ client, proxy, stream }) {
    const [call, path] = [await client(), await stream()]
    proxy.inject(/./, refuse(429, { "retry-after": "2" }))
    await call("read", { path })
    const [first, second] = proxy.requests
    assert.ok(second.time - first.time >= 1900)
  },

  async "retries have delays, and end with the last failure"({ client, proxy, stream }) {
    const [call, path] = [await client({ retry_for_ms: 6000 }), await stream()]
    proxy.always(/./, refuse(503))
    await assert.rejects(call("append", { path, messages: [1] }), { status: 503 })
    assert.ok(proxy.requests.length >= 2 && proxy.requests.length <= 10)
  },

  async "a request fails at once if Retry-After is beyond its limit"({ client, proxy, stream }) {
    const [call, path] = [await client({ retry_for_ms: 20_000 }), await stream()]
    proxy.inject(/./, refuse(429, { "retry-after": "3600" }))
    await assert.rejects(call("read", { path }), { status: 429 })
  },

  async "a follower has delays if each connection ends at once"({ client, proxy, stream }) {
    const [call, path] = [await client(), await stream()]
    proxy.always(/live=sse/, ({ response }) =>
      response.writeHead(200, { "content-type": "text/event-stream" }).end(),
    )
    call("follow", { path })
    await until(() => proxy.matching(/live=sse/).length > 0)
    const start = Date.now()
    await sleep(1000)
    assert.ok(proxy.requests.length <= 8 + (Date.now() - start) / 1000)
  },
}
