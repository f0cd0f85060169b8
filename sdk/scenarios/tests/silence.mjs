// A node that falls silent, and a server that is only slow. Each case takes seconds, so the cases
// of a scenario run side by side, each with its own client and proxy.

import assert from "node:assert/strict"
import { once } from "node:events"
import { base64, ROOT_KEY, range, receives, sleep, TEXT, until } from "./context.mjs"
import { ANY_REQUEST, delayed, hang, heldUntil, openProxy, pass, through } from "./proxy.mjs"

const SHORT_WAIT_MS = 7000
const WHOLE_TIMEOUT_MS = 40_000
const SLOW_MS = SHORT_WAIT_MS + 1000
const POST = /^POST/
/** This operation has no short wait, so its delay does not make the client patient. */
const NEUTRAL = "list"
const OWN_HTTP_CLIENT = { token: undefined, per_caller: "http" }
const isBlocking = ["python", "rust"].includes(process.env.CLIENT)

/** Runs all cases to their ends, and fails with the names of those that have failed. */
async function sideBySide(context, cases, run) {
  const { t, server, bucket, client, streams } = context
  const failures = []
  const runCase = async ([name, each]) => {
    const proxy = await openProxy(t, server.url)
    const send = await client({ url: proxy.url, ...each.options })
    const path = await context.stream(undefined, {
      "content-type": each.type?.content_type ?? "application/json",
    })
    const [other] = await streams(1)
    const call = (op, members) =>
      send(op, { path, bucket, caller: ROOT_KEY, ...each.type, ...members })
    await run(each, { proxy, call, path, other }).catch((error) => {
      failures.push(`${name}: ${error.stack}`)
    })
  }
  await Promise.all(Object.entries(cases).map(runCase))
  assert.deepEqual(failures, [])
}

/** A busy machine can delay any request until the client rightly takes the server for slow. */
const wasBusy = (calledAt, arrivedAt) => arrivedAt - calledAt > SHORT_WAIT_MS - 1000

/**
 * Opens several connections, which fall silent at the first request of `begin` that matches. Checks
 * that the call goes on after the short wait. Returns the requests that the silent node holds.
 */
async function leavesSilentNode({ proxy, call }, pattern, begin) {
  const connections = range(4)
  const together = heldUntil(() => proxy.requests.length >= connections.length)
  proxy.inject(ANY_REQUEST, ...connections.map(() => together))
  await Promise.all(connections.map(() => call(NEUTRAL)))
  const held = []
  const hold = (exchange) => void held.push({ arrivedAt: performance.now(), ...exchange })
  let lost
  proxy.rule = ({ line, socket }) => {
    if (pattern.test(line)) lost ??= new Set(proxy.requests.map(({ socket }) => socket))
    return lost?.has(socket) ? hold : pass
  }
  const calledAt = performance.now()
  await begin()
  const waitedMs = performance.now() - calledAt
  if (!wasBusy(calledAt, held[0].arrivedAt)) {
    assert.ok(waitedMs > SHORT_WAIT_MS - 100 && waitedMs < WHOLE_TIMEOUT_MS, `${waitedMs} ms`)
    assert.equal(held.length, 1)
  }
  return held
}

const append = ({ call }) => call("append", { messages: [1] })
const appendEach = (keyOf) => (it) =>
  it.call("append_each", { calls: range(5).map((n) => ({ messages: [n], key: keyOf(n) })) })
const WRITES = {
  "an append": { write: append, stores: [1] },
  "an append of the application's HTTP client": {
    options: OWN_HTTP_CLIENT,
    write: append,
    stores: [1],
  },
  "an append with a key": {
    write: ({ call }) => call("append", { messages: [1], key: "k" }),
    stores: [1],
  },
  "a writer": { write: ({ call }) => call("write", { messages: [1, 2] }), stores: [1, 2] },
  "a writer of text with its own producer": {
    type: TEXT,
    write: ({ call }) =>
      call("write", { messages: ["a", "b"].map(base64), producer: "p", epoch: 0 }),
    stores: "ab",
  },
  "an update": { write: ({ call }) => call("state_update", { messages: [1] }), stores: [1] },
  "an update of two streams": {
    write: ({ call, path, other }) =>
      call("state_update_all", { paths: [path, other], events: [[1], [2]] }),
    stores: [1],
  },
  "an update of two streams with a key": {
    write: ({ call, path, other }) =>
      call("state_update_all", { paths: [other, path], events: [[2], [1]], key: "k" }),
    stores: [1],
  },
  ...(!isBlocking && {
    "joined appends": { write: appendEach(() => undefined), stores: range(5) },
    "appends that share a request": {
      write: appendEach((n) => (n % 2 ? `k${n}` : undefined)),
      stores: range(5),
    },
  }),
}

const READS = Object.fromEntries(["read", "head", "attrs", "bootstrap"].map((op) => [op, { op }]))

/** These call `onBegin` when the response has begun, or the proxy starts to delay it. */
const slowResponse = (onBegin) => (exchange) => {
  onBegin()
  return delayed(SLOW_MS)(exchange)
}
const slowBody = (onBegin) =>
  through(async function* (chunks) {
    onBegin()
    await sleep(SLOW_MS)
    yield* chunks
  })

const SENT_ONCE = {
  "an append of a client with a timeout": {
    options: { timeout_ms: WHOLE_TIMEOUT_MS },
    send: append,
  },
  "an append with brief retries": { options: { retry_for_ms: 39_000 }, send: append },
  "a large append": { send: ({ call }) => call("append", { messages: ["x".repeat(400_000)] }) },
  "a creation": { send: ({ call }) => call("create") },
  "a change of attributes": { send: ({ call }) => call("set_attrs", { attrs: { a: 1 } }) },
  "a close": { send: ({ call }) => call("close") },
  "a deletion": { send: ({ call }) => call("delete") },
  "a read with a slow body": { fault: slowBody, send: ({ call }) => call("read") },
  "a read with a slow body, by the application's HTTP client": {
    options: OWN_HTTP_CLIENT,
    fault: slowBody,
    send: ({ call }) => call("read"),
  },
}

export default {
  async "after a late response, requests have the whole timeout"({
    client,
    bucket,
    proxy,
    stream,
    stored,
  }) {
    const [call, path] = [await client(), await stream()]
    await call(NEUTRAL, { bucket })
    proxy.inject(POST, hang, pass, delayed(SLOW_MS))
    for (const message of [1, 2]) await call("append", { path, messages: [message] })
    assert.deepEqual([await stored(path), proxy.matching(POST).length], [[1, 2], 3])
  },

  "a write leaves a silent node, whose late request stores nothing": (context) =>
    sideBySide(context, WRITES, async ({ write, stores, type }, it) => {
      const held = await leavesSilentNode(it, POST, () => write(it))
      await it.call("append", { messages: [type ? base64("z") : "z"] })
      for (const { forward } of held) await once((await forward()).resume(), "end")
      assert.deepEqual(await context.stored(it.path), stores.concat("z"))
    }),

  "a read leaves a silent node": (context) =>
    sideBySide(context, READS, ({ op }, it) =>
      leavesSilentNode(it, ANY_REQUEST, () => it.call(op)),
    ),

  "other requests wait for a slow server": (context) =>
    sideBySide(context, SENT_ONCE, async ({ send, fault = slowResponse }, it) => {
      await it.call(NEUTRAL)
      const calledAt = performance.now()
      let begunAt
      it.proxy.inject(
        ANY_REQUEST,
        fault(() => {
          begunAt = performance.now()
        }),
      )
      await send(it)
      if (!wasBusy(calledAt, begunAt)) assert.equal(it.proxy.requests.length, 2)
    }),

  async "a long-poll waits for messages"({ client, proxy, stream, append }) {
    const [call, path] = [await client({ multiplex: false }), await stream()]
    const follower = call("follow", { path })
    await until(() => proxy.matching(/live=/).length > 0)
    await sleep(SLOW_MS)
    assert.equal(proxy.matching(/live=/).length, 1)
    await append(path, 1)
    await receives(follower, [1])
  },
}
