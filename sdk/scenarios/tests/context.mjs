// What a scenario gets: a bucket, a proxy, clients behind it, and direct requests to the server.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { startServer, until } from "../../../tests/support/server.mjs"
import { listen, openProxy, pass } from "./proxy.mjs"

export { setTimeout as sleep } from "node:timers/promises"
export { until }

export const ROOT_KEY = randomUUID()
export const TEXT = { content_type: "text/plain" }
export const BINARY = { content_type: "application/octet-stream" }

/** The options of a client that never gives up on a request which the proxy holds. */
export const PATIENT = { timeout_ms: 3_600_000 }

/** With so many open append requests, a client collects further appends for 250 ms or more. */
export const STALLED_REQUESTS = 24

export const range = (length) => Array.from({ length }, (_, index) => index)
export const base64 = (data) => Buffer.from(data).toString("base64")
export const received = (call) => call.items.flatMap(({ messages }) => messages)

export function newServer() {
  process.env.HEADWATER_ROOT_KEY = ROOT_KEY
  const args = ["serve", "--auth", "--webhook-loopback", "--read-page-size", "64KiB"]
  // Scenarios count requests, so the server must not end a response by itself.
  args.push("--sse-max-duration", "1h")
  // These change plain reads under /v1/stream, and must change nothing for the packages.
  args.push("--whole-reads", "--state-offsets")
  return startServer(process.env.HEADWATER_BINARY, args)
}

/** Waits until a follower has as many messages as `expected`, and compares them. */
export async function receives(call, expected) {
  await until(() => received(call).length >= expected.length || call.isDone())
  if (call.isDone()) await call
  assert.deepEqual(received(call), expected)
}

export async function newContext(t, driver, server) {
  const bucket = `b-${randomUUID()}`
  const calls = []
  const releases = []
  t.after(() => Promise.all(releases.map((release) => release())))
  t.after(() => Promise.all(calls.map((call) => call.cancel())))
  const proxy = await openProxy(t, server.url)

  /** A request to the server that passes neither the client nor the proxy. */
  async function direct(method, path, body, headers = {}) {
    const response = await fetch(server.url + path, {
      method,
      headers: {
        authorization: `Bearer ${ROOT_KEY}`,
        "content-type": "application/json",
        ...headers,
      },
      body: body === undefined ? undefined : JSON.stringify(body),
    })
    const text = await response.text()
    assert.ok(response.ok, `${method} ${path}: ${text}`)
    const isJson = text && response.headers.get("content-type")?.includes("json")
    return { headers: response.headers, body: isJson ? JSON.parse(text) : text }
  }

  async function exists(path) {
    const headers = { authorization: `Bearer ${ROOT_KEY}` }
    const response = await fetch(server.url + path, { headers })
    assert.ok([200, 404].includes(response.status), await response.text())
    return response.ok
  }

  /** Returns `call(op, members)`. */
  async function client(options = {}) {
    const name = randomUUID()
    const token = options.token_url ? undefined : ROOT_KEY
    await driver.call({ op: "client", client: name, url: proxy.url, token, ...options })
    return (op, members) => {
      calls.push(driver.call({ op, client: name, ...members }))
      return calls.at(-1)
    }
  }

  async function stream(name = randomUUID(), headers = {}) {
    await direct("PUT", `/${bucket}/${name}`, undefined, headers)
    return `/${bucket}/${name}`
  }

  /** A client after its first response. TypeScript long-polls if that one is SSE and takes 1 s. */
  async function connectedClient(options) {
    const call = await client(options)
    await call("read", { path: await stream() })
    return call
  }

  /**
   * Opens append requests one by one, which the proxy holds until the scenario ends and does not
   * list. By default, two more can follow before appends share, however slowly they start.
   * Each is for a stream of its own, which need not exist, beside `path`. The client is `PATIENT`.
   * Returns when each was called, and when it arrived.
   */
  async function stall(call, path, count = STALLED_REQUESTS - 2) {
    const times = []
    for (const number of range(count)) {
      const calledAt = performance.now()
      const arrived = new Promise((resolve) => proxy.inject(/^POST/, resolve))
      const appended = call("append", { path: `${path}-${number}`, messages: [0] })
      const exchange = await arrived
      times.push({ calledAt, arrivedAt: performance.now() })
      proxy.requests.pop()
      releases.push(() => Promise.allSettled([pass(exchange), appended]))
    }
    return times
  }

  /** Each of `responses` answers one request, and then each request gets a new key. */
  async function tokenEndpoint(...responses) {
    const endpoint = { calls: 0, keys: [] }
    endpoint.token_url = await listen(t, async (_, response) => {
      endpoint.calls++
      const respond = responses.shift()
      if (respond) return respond({ response })
      endpoint.keys.push(await key(`${bucket}:read,append`))
      response.end(endpoint.keys.at(-1).token)
    })
    return endpoint
  }

  const key = async (scope) => (await direct("POST", "/-/keys", { scopes: [scope] })).body
  await direct("PUT", `/${bucket}`)
  return {
    t,
    server,
    bucket,
    proxy,
    direct,
    exists,
    client,
    connectedClient,
    stall,
    stream,
    key,
    tokenEndpoint,
    streams: (count) => Promise.all(range(count).map(() => stream())),
    revoke: ({ key_id }) => direct("DELETE", `/-/keys/${key_id}`),
    append: (path, ...messages) => direct("POST", path, messages),
    close: (path) => direct("POST", path, undefined, { "stream-closed": "true" }),
    stored: async (path) => (await direct("GET", path)).body,
    /** Waits until a client has an SSE connection. */
    isStreaming: () => until(() => proxy.matching(/live=sse/).some(({ isOpen }) => isOpen)),
  }
}
