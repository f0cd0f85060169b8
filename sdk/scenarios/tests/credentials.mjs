import assert from "node:assert/strict"
import { PATIENT, range, received, receives, STALLED_REQUESTS, until } from "./context.mjs"
import { drop, hang, listen, optionsFor, refuse } from "./proxy.mjs"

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
    const call = await client({ token_url: endpoint.token_url, ...optionsFor(fault) })
    const path = await stream()
    const follower = call("follow", { path })
    await isStreaming()
    await revoke(endpoint.keys[0])
    await call("append", { path, messages: [1] })
    await receives(follower, [1])
  },
])

/** A client whose token function returns the key of `session.user`. Ada is signed in. */
async function signedIn({ t, client, key, bucket, stream }, options = {}) {
  const user = async (name) => ({
    token: (await key(`${bucket}/${name}.*:read,append`)).token,
    path: await stream(`${name}.chat`),
  })
  const ada = await user("ada")
  const bob = await user("bob")
  const session = { user: ada, calls: 0, beforeAnswer() {} }
  const token_url = await listen(t, async (_, response) => {
    session.calls++
    const { token } = session.user
    await session.beforeAnswer()
    response.writeHead(token ? 200 : 500).end(token)
  })
  return { ada, bob, session, call: await client({ token_url, ...options }) }
}

const forEachLiveRead = Object.entries({ SSE: true, "long-polls": false }).map(
  ([name, multiplex]) => [
    `forgetting the token reconnects a follower with ${name}`,
    async (context) => {
      const { proxy, append } = context
      const { ada, bob, session, call } = await signedIn(context, { multiplex })
      const follower = call("follow", { path: ada.path })
      await until(() => proxy.matching(/live=/).length > 0)
      await call("forget_token")
      await until(() => session.calls === 2 && proxy.matching(/live=/).length > 1)
      await append(ada.path, 1)
      await receives(follower, [1])
      session.user = bob
      await call("forget_token")
      await append(ada.path, 2)
      await assert.rejects(follower, { status: 403 })
      assert.deepEqual(received(follower), [1])
    },
  ],
)

const forEachLongCall = Object.entries({
  follower: async (call, path, { append }) => {
    await append(path, 1)
    await receives(call("follow", { path }), [1])
  },
  writer: async (call, path, { stored }) => {
    await call("write", { path, messages: [1] })
    assert.deepEqual(await stored(path), [1])
  },
}).map(([name, run]) => [
  `by default, a ${name} outlasts a failing token function and an expired token`,
  async (context) => {
    // Rust caches the token by default, and a writer ends if the server refuses a new one.
    const isRenewed = name === "follower" || !process.env.CLIENT.startsWith("rust")
    const expired = isRenewed ? send(200, "hw_expired") : undefined
    const { token_url } = await context.tokenEndpoint(refuse(500), expired)
    const call = await context.client({ token_url, default_cache: true })
    await run(call, await context.stream(), context)
  },
])

export default {
  ...Object.fromEntries(forEachLongCall),
  ...Object.fromEntries(forEachFailure),
  ...Object.fromEntries(forEachLiveRead),

  async "after a 403, a request is repeated with the next user's token"(context) {
    const { ada, bob, session, call } = await signedIn(context)
    await call("read", { path: ada.path })
    session.user = bob
    await call("read", { path: bob.path })
    await assert.rejects(call("append", { path: ada.path, messages: [1] }), { status: 403 })
  },

  async "appends that share a request are repeated with the next user's token"(context) {
    const { proxy, stored } = context
    const { ada, bob, session, call } = await signedIn(context, PATIENT)
    await call("read", { path: ada.path })
    session.user = bob
    // The first appends go alone, and must not be the ones that find the new token.
    await context.stall(call, ada.path, STALLED_REQUESTS)
    const append = (number) =>
      call("append", { path: bob.path, messages: [number], key: `key-${number}` })
    await Promise.all(range(10).map(append))
    assert.deepEqual((await stored(bob.path)).sort(), range(10))
    assert.ok(proxy.matching(/^POST \/-\/append/).length > 0)
  },

  async "a 403 causes one call a second, and no repetition with the same token"(context) {
    const { ada, bob, session, call } = await signedIn(context)
    await call("read", { path: ada.path })
    const start = performance.now()
    const refused = () => assert.rejects(call("read", { path: bob.path }), { status: 403 })
    for (const _ of range(2)) await Promise.all(range(5).map(refused))
    const seconds = (performance.now() - start) / 1000
    assert.ok(session.calls >= 2 && session.calls <= 2 + seconds, `${session.calls} calls`)
    assert.equal(context.proxy.matching(/bob\.chat/).length, 10)
  },

  async "rights that follow each other within a second can all be used"(context) {
    const { ada, bob, session, call } = await signedIn(context)
    await call("read", { path: ada.path })
    await assert.rejects(call("read", { path: bob.path }), { status: 403 })
    session.user = bob
    await call("append", { path: bob.path, messages: [1] })
    await context.append(ada.path, 2)
    session.user = ada
    await receives(call("follow", { path: ada.path }), [2])
  },

  async "a right that is granted during a call for a token can be used"(context) {
    const { proxy, stream, key, bucket } = context
    const { ada, bob, session, call } = await signedIn(context)
    const second = await stream("second")
    const both = await key(`${bucket}:read`)
    await call("read", { path: ada.path })
    session.user = bob
    session.beforeAnswer = () => until(() => proxy.matching(/second/).length > 0)
    const first = call("read", { path: bob.path })
    await until(() => session.calls === 2)
    session.user = both
    await Promise.all([first, call("read", { path: second })])
  },

  async "the token stays if its function fails after a 403"(context) {
    const { ada, bob, session, call } = await signedIn(context)
    await call("read", { path: ada.path })
    session.user = {}
    await assert.rejects(call("read", { path: bob.path }), { status: 403 })
    await call("read", { path: ada.path })
  },

  async "forgetting the token discards the result of a running call"(context) {
    const { ada, bob, session, call } = await signedIn(context)
    let answer
    const isAnswered = new Promise((resolve) => {
      answer = resolve
    })
    session.beforeAnswer = () => isAnswered
    const read = call("read", { path: ada.path })
    await until(() => session.calls === 1)
    session.user = bob
    await call("forget_token")
    answer()
    await assert.rejects(read, { status: 403 })
    await assert.rejects(call("read", { path: ada.path }), { status: 403 })
  },

  async "forgetting the token reconnects the change feed"(context) {
    const { connectedClient, bucket, tokenEndpoint, proxy, isStreaming } = context
    const endpoint = await tokenEndpoint()
    const call = await connectedClient({ token_url: endpoint.token_url })
    call("changes", { bucket })
    await isStreaming()
    const [old] = proxy.matching(/live=sse/)
    await call("forget_token")
    await until(() => !old.isOpen && proxy.matching(/live=sse/).length > 1)
    const { authorization } = proxy.requests.at(-1).headers
    assert.equal(authorization, `Bearer ${endpoint.keys[1].token}`)
  },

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
    for (const number of range(10)) {
      await append(path, number)
      await receives(follower, range(number + 1))
    }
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
