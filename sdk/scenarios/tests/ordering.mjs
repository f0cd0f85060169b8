// Appends that are not awaited. A blocking client has none, since each of its calls waits.

import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { base64, PATIENT, ROOT_KEY, range, TEXT, until } from "./context.mjs"
import { afterServer, drop, hang, heldUntil, pass, refuse } from "./proxy.mjs"

const POST = /^POST/
const SHARED = /^POST \/-\/append/
const STORED = null
const WRONG_OFFSET = "9999".padStart(20, "0")
/** The client calls its token function for each caller, and the calls return in any order. */
const TOKEN_FUNCTION = { token: undefined, per_caller: "slow token" }

/** The offset behind this ASCII text. */
const offsetOf = (text) => `${text.length}`.padStart(20, "0")

const plain = (number) => ({ messages: [number] })
const keyed = (number) => ({ messages: [number], key: `key-${number}` })
const mixed = (number) => (number % 3 ? plain(number) : keyed(number))

/** Shows `watch` the results of a shared request, before the client gets them. */
const withResults =
  (watch) =>
  async ({ response, forward }) => {
    const upstream = await forward()
    const body = await buffer(upstream)
    const isJson = upstream.statusCode === 200 && body.length > 0
    if (isJson) await watch(JSON.parse(body).results)
    response.writeHead(upstream.statusCode, upstream.headers).end(body)
  }

async function tenThousand(context, callOf, options) {
  const { bucket, client, direct, proxy, server } = context
  const { token } = await context.key(`${bucket}:append,create`)
  // The time for retries counts from the call, and on a busy machine the last calls wait for long.
  const call = await client({ token, retry_for_ms: 600_000, ...options })
  const path = await context.stream()
  const hasKeys = callOf !== plain
  // Joined calls count once, so only appends with keys can be refused in the middle of a request.
  let isLimited = hasKeys
  if (isLimited) await direct("PUT", `/-/limits/${bucket}`, { max_request_rate: 100 })
  const liftLimit = withResults(async (results) => {
    if (results[0].status !== 200 || results.at(-1).status !== 429) return
    await direct("PUT", `/-/limits/${bucket}`, {})
    isLimited = false
  })
  const crash = afterServer((exchange) => server.crash(() => drop(exchange)))
  const faults = [afterServer(drop), pass, refuse(429), pass, crash, pass, pass, afterServer(drop)]
  proxy.rule = ({ line }) => (isLimited ? (SHARED.test(line) ? liftLimit : pass) : faults.shift())

  const calls = [...range(10_000).map(callOf), { close: true }]
  const results = await call("append_each", { path, calls, caller: token })
  assert.deepEqual(new Set(results), new Set([STORED]))
  assert.deepEqual(faults, [])
  const stored = []
  for (let offset = "-1", isAtEnd = false; !isAtEnd; ) {
    const { headers, body } = await direct("GET", `${path}?offset=${offset}`)
    stored.push(...body)
    offset = headers.get("stream-next-offset")
    isAtEnd = headers.has("stream-up-to-date")
  }
  assert.deepEqual(stored, range(10_000))
}

const THROUGH_FAULTS = "keep their order through lost responses, 429 and kill -9"

const scenarios = {
  [`10,000 appends ${THROUGH_FAULTS}`]: (context) => tenThousand(context, plain),
  [`10,000 appends with keys ${THROUGH_FAULTS}`]: (context) => tenThousand(context, keyed),
  [`10,000 appends with a token function ${THROUGH_FAULTS}`]: (context) =>
    tenThousand(context, plain, TOKEN_FUNCTION),
  [`10,000 appends with some keys and a token function ${THROUGH_FAULTS}`]: (context) =>
    tenThousand(context, mixed, TOKEN_FUNCTION),

  async "text and large messages keep their order, also without the shared route"(context) {
    const { client, proxy, stream, direct } = context
    const words = range(12).map((number) => (number === 5 ? "x".repeat(300_000) : `${number} `))
    const calls = words.map((word) => ({ messages: [base64(word)] }))
    for (const way of ["shared", "multiplex off", "refused"]) {
      const call = await client(way === "multiplex off" ? { multiplex: false } : {})
      const path = await stream(undefined, { "content-type": "text/plain" })
      if (way === "refused") proxy.always(SHARED, refuse(404))
      proxy.inject(POST, refuse(503), afterServer(drop))
      await call("append_each", { path, calls, ...TEXT })
      let text = ""
      for (const _ of words) text += (await direct("GET", `${path}?offset=${offsetOf(text)}`)).body
      assert.equal(text, words.join(""), way)
    }
  },

  async "with multiplex off, plain appends are joined on the stream's own URL"(context) {
    const { client, proxy, stream, stored } = context
    const [call, path] = [await client({ multiplex: false }), await stream()]
    const calls = range(100).map((number) => (number === 50 ? keyed(number) : plain(number)))
    await call("append_each", { path, calls })
    assert.deepEqual(await stored(path), range(100))
    assert.equal(proxy.matching(SHARED).length, 0)
    assert.ok(proxy.requests.length < 50, `${proxy.requests.length} requests`)
  },

  async "a call that fails for good fails alone, and the others keep their order"(context) {
    const { client, proxy, stream, stored } = context
    const call = await client()
    proxy.rule = (seen) => async (exchange) =>
      ((await seen.body).includes("too large") ? refuse(413) : pass)(exchange)
    const BAD_CALLS = [
      [{ messages: ["too large"] }, 413],
      [{ messages: [-1], expect_offset: WRONG_OFFSET }, 409],
    ]
    for (const callOf of [plain, mixed]) {
      for (const [bad, status] of BAD_CALLS) {
        const [path, calls] = [await stream(), range(40).map(callOf).toSpliced(13, 0, bad)]
        const results = await call("append_each", { path, calls })
        assert.deepEqual(results, Array(40).fill(STORED).toSpliced(13, 0, status))
        assert.deepEqual(await stored(path), range(40))
      }
    }
  },

  async "a condition sees the earlier calls, and a close refuses only the later ones"(context) {
    const { client, proxy, stream, stored } = context
    const [call, path] = [await client(), await stream()]
    proxy.inject(POST, afterServer(drop), pass, afterServer(drop))
    const conditional = { messages: [2], expect_offset: offsetOf("0,1,") }
    const calls = [plain(0), plain(1), conditional, plain(3), { close: true }, plain(4)]
    assert.deepEqual(await call("append_each", { path, calls }), [...Array(5).fill(STORED), 409])
    assert.deepEqual(await stored(path), range(4))
  },

  async "a key that is refused for now is not stored after later calls"(context) {
    const { client, proxy, stream, stored, direct } = context
    const [call, path] = [await client(), await stream()]
    // The server does this to a new key if the stream has too many.
    const refusal = { status: 429, code: "PRODUCER_LIMIT", detail: "", retry_after: 0 }
    const accepted = { status: 200, next_offset: offsetOf("0,2,") }
    proxy.inject(SHARED, async ({ response }) => {
      await direct("POST", path, [2])
      const results = [refusal, accepted]
      response.writeHead(200, { "content-type": "application/json" })
      response.end(JSON.stringify({ results }))
    })
    // The first call has a request of its own, and the others wait for it together.
    const calls = [{ messages: ["x".repeat(300_000)], key: "large" }, keyed(1), plain(2)]
    assert.deepEqual(await call("append_each", { path, calls }), [STORED, 429, STORED])
    assert.deepEqual(await stored(`${path}?offset=${offsetOf(`"${"x".repeat(300_000)}",`)}`), [2])
  },

  async "in an outage, the time of a waiting call counts from the call"(context) {
    const { client, proxy, stream } = context
    const call = await client({ multiplex: false, retry_for_ms: 500, timeout_ms: 1000 })
    const path = await stream()
    proxy.always(POST, hang)
    const results = await call("append_each", { path, calls: range(30).map(keyed) })
    assert.deepEqual(results, Array(30).fill(0))
    assert.ok(proxy.requests.length < 5, `${proxy.requests.length} requests`)
  },

  async "without retries, a failed call leaves the later ones their attempt"(context) {
    const { client, proxy, stream, stored } = context
    const [call, path] = [await client({ multiplex: false, retry_for_ms: 0 }), await stream()]
    proxy.inject(POST, refuse(503))
    const results = await call("append_each", { path, calls: range(3).map(keyed) })
    assert.deepEqual(results, [503, STORED, STORED])
    assert.deepEqual(await stored(path), [1, 2])
  },

  async "each user's calls keep their order and rights, and wait for no other user"(context) {
    const { bucket, client, proxy, stream, stored, key } = context
    const [call, path] = [await client({ ...TOKEN_FUNCTION, ...PATIENT }), await stream()]
    const [editor, viewer] = [await key(`${bucket}:append`), await key(`${bucket}:read`)]
    let hasEnded = false
    const unused = proxy.inject(POST, (exchange) => heldUntil(() => hasEnded)(exchange))
    const held = call("append", { path, messages: ["held"], caller: ROOT_KEY })
    await until(() => unused.length === 0)
    const calls = range(40).flatMap((number) =>
      [editor, viewer].map(({ token }) => ({ ...mixed(number), caller: token })),
    )
    const results = await call("append_each", { path, calls })
    hasEnded = true
    await held
    assert.deepEqual(results, Array(40).fill([STORED, 403]).flat())
    assert.deepEqual(await stored(path), [...range(40), "held"])
  },

  async "a waiting append holds up no writer, state update or other stream"(context) {
    const { client, proxy, streams, stored } = context
    const [call, [path, other]] = [await client(PATIENT), await streams(2)]
    const unused = proxy.inject(POST, hang)
    call("append", { path, messages: ["lost"] })
    await until(() => unused.length === 0)
    await call("write", { path, messages: [1] })
    await call("state_update", { path, messages: [2] })
    await call("append", { path: other, messages: [3] })
    assert.deepEqual(await stored(path), [1, 2])
  },
}

export default ["python", "rust"].includes(process.env.CLIENT) ? {} : scenarios
