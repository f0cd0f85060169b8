// What a client says while it has never had a response.

import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:net"
import { test } from "node:test"
import { Headwater } from "headwater-client"

const SERVER = "http://127.0.0.1:4437"

function warningsOf(t) {
  const warnings = []
  t.mock.method(console, "warn", (text) => warnings.push(text))
  return warnings
}

/** A `fetch` that throws each error once, and then succeeds. */
const failing = (errors) => async () => {
  if (errors.length > 0) throw errors.shift()
  return Response.json({ scopes: [] })
}

test("a client warns once with the origin and the innermost cause, and its error has both", async (t) => {
  const listener = createServer((socket) => socket.once("data", () => socket.resetAndDestroy()))
  await once(listener.listen(0, "127.0.0.1"), "listening")
  t.after(() => listener.close())
  const origin = `http://127.0.0.1:${listener.address().port}`
  const warnings = warningsOf(t)
  const client = new Headwater(`${origin}/secret`, "hwl_secret", { retryForMs: 0 })
  const head = () => client.stream("/demo/a").head()
  const error = await head().catch((error) => error)
  assert.deepEqual([error.code, error.cause.name, warnings], ["UNREACHABLE", "TypeError", []])
  await Promise.allSettled([head(), head()])
  assert.equal(warnings.length, 1)
  for (const text of [error.message, warnings[0]]) {
    assert.ok(text.includes(origin) && text.includes("ECONNRESET"), text)
    assert.doesNotMatch(text, /secret/)
  }
})

test("the warning has the cause for a host's first address, and no signed link", async (t) => {
  const warnings = warningsOf(t)
  const cause = new AggregateError([new Error("connect ECONNREFUSED ::1:4437")])
  const error = new TypeError(`request to ${SERVER}/-/me?token=hwl_secret failed`, { cause })
  await new Headwater(SERVER, null, { fetch: failing([error, error, error]) }).request("/-/me")
  assert.equal(warnings.length, 1)
  assert.match(warnings[0], /ECONNREFUSED ::1/)
  assert.doesNotMatch(warnings[0], /secret|-\/me/)
})

test("a client warns if its first request hangs", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] })
  const warnings = warningsOf(t)
  const fetch = () => {
    t.mock.timers.tick(5000)
    return failing([])()
  }
  const client = new Headwater(SERVER, null, { fetch })
  await client.request("/-/me")
  await client.request("/-/me")
  assert.equal(warnings.length, 1)
  assert.match(warnings[0], /no response from http:\/\/127.0.0.1:4437 .* for 5 s/)
})

test("a first claim that waits for work causes no warning", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] })
  const warnings = warningsOf(t)
  const fetch = async () => {
    t.mock.timers.tick(5000)
    const headers = { "content-type": "application/problem+json" }
    return Response.json({ code: "SUBSCRIPTION_NOT_FOUND" }, { status: 404, headers })
  }
  const pool = new Headwater(SERVER, null, { fetch }).bucket("demo").subscription("jobs")
  await assert.rejects(pool.work(assert.fail), { code: "SUBSCRIPTION_NOT_FOUND" })
  assert.deepEqual(warnings, [])
})

test("a failed token function and an outage after a response cause no warning", async (t) => {
  const warnings = warningsOf(t)
  const offline = new TypeError("fetch failed")
  const errors = []
  const tokenErrors = [offline, offline]
  const token = () => failing(tokenErrors)().then(() => "token")
  const client = new Headwater(SERVER, token, { fetch: failing(errors), cacheToken: true })
  await client.request("/-/me")
  errors.push(offline, offline)
  await client.request("/-/me")
  assert.deepEqual([warnings, errors, tokenErrors], [[], [], []])
})
