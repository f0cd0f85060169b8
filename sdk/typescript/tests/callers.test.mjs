// A client whose credential differs by call. sdk/scenarios runs two customers against the server.

import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { test } from "node:test"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Headwater } from "headwater-client"
import { range } from "./support.mjs"

const NOWHERE = "http://127.0.0.1:1"
const caller = new AsyncLocalStorage()
const stored = () => new Response(null, { status: 204, headers: { "stream-next-offset": "2" } })

// The first such request loads the code that limits them, which takes more than a turn.
await new Headwater(NOWHERE, null, { fetch: async () => stored() }).stream("demo/a").append([1])

/** A client whose requests stay open until a test calls their `respond`. */
function heldClient(t, token, options) {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval"] })
  const requests = []
  const fetch = (url, { headers }) =>
    new Promise((respond) => requests.push({ url, headers, caller: caller.getStore(), respond }))
  const client = new Headwater(NOWHERE, token, { fetch, retryForMs: 0, ...options })
  const append = (id, options) =>
    caller.run(`${id}`, () => client.stream(`demo/${id}`).append([1], options))
  return { client, requests, append }
}

test("32 requests are open, and a long queue keeps each caller's context", async (t) => {
  const { requests, append } = heldClient(t, () => caller.getStore(), { cacheToken: false })
  const appends = range(320).map((id) => append(id))
  for (const _ of range(10)) {
    await nextTurn()
    t.mock.timers.tick(30_000)
    assert.equal(requests.length, 32)
    for (const { url, headers, caller, respond } of requests.splice(0)) {
      assert.equal(url.pathname, `/demo/${caller}`)
      assert.equal(headers.get("authorization"), `Bearer ${caller}`)
      respond(stored())
    }
  }
  await Promise.all(appends)
})

test("a stalled bucket fails its queue at one timeout, and delays no read or other bucket", async (t) => {
  const { client, requests, append } = heldClient(t)
  const calls = range(200).map((id) => append(id))
  calls.push(client.stream("demo/a").head(), client.stream("other/a").append([1]))
  await nextTurn()
  assert.equal(requests.length, 34)
  t.mock.timers.tick(41_000)
  await Promise.all(calls.map((call) => assert.rejects(call, { code: "UNREACHABLE" })))
})

test("cancelled calls send nothing more, and free their places", async (t) => {
  const { requests, append } = heldClient(t)
  for (const round of [1, 2]) {
    const controller = new AbortController()
    const appends = range(100).map((id) => append(id, { signal: controller.signal }))
    await nextTurn()
    controller.abort()
    await Promise.all(appends.map((call) => assert.rejects(call, { name: "AbortError" })))
    assert.equal(requests.length, 32 * round)
  }
})

test("token functions that are slow, or that use the client, keep no request waiting", async (t) => {
  const token = () => {
    const id = caller.getStore()
    return id.startsWith("service") ? "key" : append(`service-${id}`).then(() => "jwt")
  }
  const { requests, append } = heldClient(t, token, { cacheToken: false })
  for (const id of range(100)) void append(id)
  await nextTurn()
  assert.equal(requests.length, 32)
})

test("the backlog of one user does not delay another", async (t) => {
  const { client, requests, append } = heldClient(t, () => caller.getStore(), { cacheToken: false })
  for (const id of range(100))
    void caller.run("busy", () => client.stream(`demo/${id}`).append([1]))
  void append("other")
  await nextTurn()
  for (const { respond } of requests.splice(0).slice(0, 3)) respond(stored())
  await nextTurn()
  assert.deepEqual(
    requests.map(({ caller }) => caller),
    ["busy", "other", "busy"],
  )
})

test("a fetch that may replace the token gets the appends of two tasks separately", async (t) => {
  const { requests, append } = heldClient(t, "key")
  const shared = Promise.all([append("a"), append("b")])
  await nextTurn()
  const results = range(2).map(() => ({ stream: "a", status: 200, next_offset: "2" }))
  requests.pop().respond(Response.json({ results }))
  await shared
  await nextTurn()
  for (const id of ["a", "b"]) setImmediate(append, id)
  await nextTurn()
  assert.deepEqual(
    requests.map(({ caller }) => caller),
    ["a", "b"],
  )
})

const XMLHttpRequest = class {}
const SETUPS = {
  "a backend": { expected: 2 },
  "a backend with a token": { token: "key", expected: 1 },
  "a backend with multiplex": { options: { multiplex: true }, expected: 1 },
  "a backend with a polyfill": { globals: { XMLHttpRequest }, expected: 2 },
  "a backend with an empty token": { token: "", expected: 2 },
  "a backend with jsdom and a token function": {
    token: () => "jwt",
    globals: { XMLHttpRequest, document: {} },
    expected: 2,
  },
  "a backend with a token function": { token: () => "jwt", expected: 2 },
  "a backend with a cached token": {
    token: () => "jwt",
    options: { cacheToken: true },
    expected: 1,
  },
  "a browser": { globals: { XMLHttpRequest, document: {} }, expected: 1 },
}
for (const [name, { token, options, globals = {}, expected }] of Object.entries(SETUPS)) {
  test(`requests for two appends through the own fetch of ${name}: ${expected}`, async (t) => {
    Object.assign(globalThis, globals)
    t.after(() => Object.keys(globals).map((key) => delete globalThis[key]))
    const { requests, append } = heldClient(t, token, options)
    for (const id of range(2)) void append(id)
    await nextTurn()
    assert.equal(requests.length, expected)
  })
}

test("an uncached token function is called again only after a failure of the network", async () => {
  const errors = [new TypeError("fetch failed"), new Error("sign in first")]
  const token = () => Promise.reject(errors.shift())
  const client = new Headwater(NOWHERE, token)
  await assert.rejects(client.stream("demo/a").head(), /sign in first/)
})

test("a getter among the headers keeps the appends of callers apart", async (t) => {
  const fetch = t.mock.method(globalThis, "fetch", async () => stored())
  const headers = {
    get authorization() {
      return caller.getStore()
    },
  }
  const stream = new Headwater(NOWHERE, null, { headers }).stream("demo/a")
  await Promise.all(["ada", "bob"].map((name) => caller.run(name, () => stream.append([1]))))
  const sent = fetch.mock.calls.map((call) => call.arguments[1].headers.get("authorization"))
  assert.deepEqual(sent, ["ada", "bob"])
})
