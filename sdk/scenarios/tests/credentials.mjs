import assert from "node:assert/strict"
import { range, receives, sleep, until } from "./context.mjs"
import { drop, hang, listen, refuse } from "./proxy.mjs"

const send = (status, text) => (exchange) => exchange.response.writeHead(status).end(text)

const FAILURES = {
  "cannot be reached": drop,
  "never answers": hang,
  "makes the function throw": refuse(500),
  "returns a proxy's page": send(502, "<html>\n<h1>Bad Gateway</h1>\n</html>"),
  "returns a proxy's text": send(502, "Bad Gateway"),
}

const forEachFailure = Object.entries(FAILURES).map(([name, fault]) => [
  `a follower and an append go on if the token endpoint ${name}`,
  async ({ client, stream, tokenEndpoint, revoke, isStreaming }) => {
    const repeats = fault === hang ? [fault] : [fault, fault, fault, fault]
    const endpoint = await tokenEndpoint(undefined, ...repeats)
    const call = await client({ token_url: endpoint.token_url, timeout_ms: 3000 })
    const path = await stream()
    const follower = call("follow", { path })
    await isStreaming()
    await revoke(endpoint.keys[0])
    await call("append", { path, messages: [1] })
    await receives(follower, [1])
  },
])

export default {
  ...Object.fromEntries(forEachFailure),

  async "an empty token is no credential"({ client, proxy, stream }) {
    const call = await client({ token: "" })
    await assert.rejects(call("read", { path: await stream() }), { code: "UNAUTHORIZED" })
    assert.equal(proxy.requests[0].headers.authorization, undefined)
  },

  async "concurrent requests share one call for a token"(context) {
    const { client, streams, tokenEndpoint, revoke } = context
    const endpoint = await tokenEndpoint()
    const [call, paths] = [await client({ token_url: endpoint.token_url }), await streams(20)]
    await Promise.all(paths.map((path) => call("read", { path })))
    assert.equal(endpoint.calls, 1)
    await revoke(endpoint.keys[0])
    await Promise.all(paths.map((path) => call("read", { path })))
    assert.equal(endpoint.calls, 2)
  },

  async "a request and a follower fail if each new token is refused"({ t, client, stream }) {
    let calls = 0
    const token_url = await listen(t, (_, response) => response.end(`wrong-${++calls}`))
    const [call, path] = [await client({ token_url }), await stream()]
    await assert.rejects(call("read", { path }), { status: 401 })
    assert.equal(calls, 1)
    await assert.rejects(call("follow", { path }), { status: 401 })
    assert.equal(calls, 4)
  },

  async "a follower goes on if one new token is refused"(context) {
    const { client, stream, tokenEndpoint, append } = context
    const { token_url } = await tokenEndpoint(send(200, "expired"))
    const path = await stream()
    await append(path, 1)
    await receives((await client({ token_url }))("follow", { path }), [1])
  },

  async "a follower fails when its key is revoked"(context) {
    const { client, stream, key, bucket, revoke, isStreaming } = context
    const reader = await key(`${bucket}:read`)
    const follower = (await client({ token: reader.token }))("follow", { path: await stream() })
    await isStreaming()
    await revoke(reader)
    await assert.rejects(follower, { status: 401 })
  },

  async "a follower with a signed link streams"({ client, proxy, stream, direct, append }) {
    const path = await stream()
    const { token } = (await direct("POST", "/-/links", { path })).body
    const follower = (await client({ token }))("follow", { path })
    for (const number of range(10)) await append(path, number).then(() => sleep(30))
    await receives(follower, range(10))
    assert.ok(proxy.requests.length <= 3)
  },

  async "each request has the client's headers"({ client, proxy, stream, isStreaming }) {
    const [call, path] = [await client({ headers: { "x-tenant": "7" } }), await stream()]
    call("follow", { path })
    await isStreaming()
    await Promise.all(range(10).map((number) => call("append", { path, messages: [number] })))
    await until(() => proxy.requests.length >= 3)
    assert.ok(proxy.requests.every(({ headers }) => headers["x-tenant"] === "7"))
  },
}
