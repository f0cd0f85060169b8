import assert from "node:assert/strict"
import { range, sleep, until } from "./context.mjs"
import { afterServer, drop, pass, refuse } from "./proxy.mjs"

const shown = (events) => events.map((event) => event.text ?? event.reason ?? event.type).join()

/** An answer whose model is silent after one token. */
async function silentAnswer({ client, stream, stored }, options) {
  const [call, path] = [await client(options), await stream()]
  const answer = call("answer", { path, tokens: ["a"], silent: true })
  await until(async () => (await stored(path)).length === 2)
  return { call, path, answer }
}

/** The default of the packages. A heartbeat comes at most 4 s after a token. */
const SILENCE_MS = 10_000

async function finishInterrupted({ client, bucket }, limit_ms = SILENCE_MS) {
  await (await client())("finish_interrupted", { bucket, prefix: "", limit_ms })
}

async function deadAnswer({ stream, append }, name) {
  const path = await stream(name)
  await append(path, { type: "start" })
  return path
}

const listed = async ({ stored, bucket }) => (await stored(`/${bucket}/streams`)).streams
const hasHeartbeat = async (context) =>
  (await listed(context)).some(({ stream_id }) => stream_id.endsWith(".hw-alive"))

export default {
  async "an answer is complete through lost responses"({ client, proxy, stream, stored }) {
    const [call, path] = [await client(), await stream()]
    let posts = 0
    proxy.rule = ({ line }) => (/^POST/.test(line) && posts++ % 2 === 0 ? afterServer(drop) : null)
    assert.equal(await call("answer", { path, tokens: ["a", "b"] }), "complete")
    assert.equal(shown(await stored(path)), "start,a,b,complete")
  },

  async "a stop by another client ends an answer whose model is silent"(context) {
    const { path, answer } = await silentAnswer(context)
    await (await context.client())("stop_answer", { path })
    assert.equal(await answer, "stopped")
    assert.equal(shown(await context.stored(path)), "start,a,stopped")
  },

  async "cancelling ends an answer whose model is silent"(context) {
    const { path, answer } = await silentAnswer(context)
    await answer.cancel()
    await until(async () => shown(await context.stored(path)) === "start,a,stopped")
  },

  async "an answer that is cancelled during an outage returns, and gets its end later"(context) {
    const { proxy, stored } = context
    const { path, answer } = await silentAnswer(context, { retry_for_ms: 3_600_000 })
    const { rule } = proxy
    proxy.always(/./, refuse(502))
    const cancelledAt = Date.now()
    await answer.cancel()
    // The client goes on retrying after the two seconds for which a cancellation may wait.
    await until(() => proxy.requests.at(-1).time > cancelledAt + 2500)
    proxy.rule = rule
    await until(async () => shown(await stored(path)) === "start,a,stopped")
  },

  async "a second writer of an answer is refused"(context) {
    const { call, path } = await silentAnswer(context)
    await assert.rejects(call("answer", { path, tokens: ["b"] }), { code: "OFFSET_MISMATCH" })
  },

  async "only answers without a sign of life are ended as interrupted"(context) {
    const { client, stream, streams, stored, direct, key, bucket } = context
    const [call, [thinking, writing, appendOnly]] = [await client(), await streams(3)]
    const limited = await client({ token: (await key(`${bucket}:append`)).token })
    await direct("PUT", `${thinking}/attrs`, { title: "mine" })
    const answers = [
      call("answer", { path: thinking, tokens: [], silent: true }),
      call("answer", { path: writing, tokens: range(600).map(String), pause_ms: 200 }),
      limited("answer", { path: appendOnly, tokens: [], silent: true }),
    ]
    for (const path of [thinking, writing, appendOnly]) {
      await until(async () => (await stored(path)).length > 0)
    }
    const [dead, killed, unused] = [
      await deadAnswer(context),
      await deadAnswer(context),
      await stream(),
    ]
    await direct("PUT", `${killed}.hw-alive`, undefined, { "stream-attrs": '{"heartbeat":1}' })

    await finishInterrupted(context)
    const shownAt = async (path) => shown(await stored(path))
    assert.equal(await shownAt(dead), "start,interrupted")
    assert.equal(await shownAt(killed), "start,interrupted")
    assert.equal(await shownAt(unused), "")
    assert.equal(await shownAt(thinking), "start")
    assert.deepEqual(await stored(`${thinking}/attrs`), { title: "mine" })
    assert.match(await shownAt(writing), /^start[\d,]+$/)
    assert.match(await shownAt(appendOnly), /^start,+$/)

    await direct("DELETE", `${killed}.hw-alive`)
    for (const answer of answers) await answer.cancel()
    await until(async () => !(await hasHeartbeat(context)))
  },

  async "an outage does not make a living writer look dead"(context) {
    const { proxy, stored } = context
    const { path } = await silentAnswer(context)
    const [dead, { rule }] = [await deadAnswer(context), proxy]
    // The outage begins behind the first listing, and outlasts the time of silence.
    const finished = finishInterrupted(context)
    await until(() => proxy.matching(/\/streams\?/).length > 0)
    proxy.always(/./, refuse(429))
    await sleep(SILENCE_MS)
    proxy.rule = rule
    await finished
    assert.equal(shown(await stored(path)), "start,a")
    assert.equal(shown(await stored(dead)), "start,interrupted")
  },

  async "a writer whose tokens are refused with 429 does not look dead"(context) {
    const { client, stream, stored, proxy } = context
    const [call, path] = [await client(), await stream()]
    call("answer", { path, tokens: range(600).map(String), pause_ms: 200 })
    await until(async () => (await stored(path)).length > 0)
    const { rule } = proxy
    proxy.always(/^POST/, refuse(429))
    await finishInterrupted(context)
    proxy.rule = rule
    assert.match(shown(await stored(path)), /^start[\d,]*$/)
  },

  async "a write just before the end wins, and its answer is checked again"(context) {
    const { proxy, append, direct, stored } = context
    const [late, replaced] = [await deadAnswer(context), await deadAnswer(context, "replaced")]
    let changed
    proxy.always(/^POST/, async (exchange) => {
      changed ??= Promise.all([
        append(late, { type: "token", text: "a" }),
        direct("DELETE", replaced).then(() => deadAnswer(context, "replaced")),
      ])
      await changed
      await pass(exchange)
    })
    await finishInterrupted(context, 0)
    // The writer of the token has died since, which a later check finds.
    await until(async () => shown(await stored(late)) === "start,a,interrupted")
    assert.equal(shown(await stored(replaced)), "start")
  },

  async "many dead answers share one wait and few requests"(context) {
    const { direct, bucket, proxy } = context
    const start = { messages: [{ type: "start" }], create: true }
    const appends = range(600).map((name) => ({ stream: `a-${name}`, ...start }))
    await direct("POST", `/-/append/${bucket}`, { appends })
    await finishInterrupted(context, 1000)
    const closed = (await listed(context)).filter(({ status }) => status === "Closed")
    assert.equal(closed.length, 600)
    assert.ok(proxy.matching(/^GET/).length < 20)
  },

  async "draining waits for running answers"({ client, stream, stored, bucket }) {
    const [call, path] = [await client(), await stream()]
    call("answer", { path, tokens: ["a", "b", "c"], pause_ms: 300 })
    await until(async () => (await stored(path)).length > 0)
    await call("drain_answers", { bucket, limit_ms: 3_600_000 })
    assert.equal(shown(await stored(path)), "start,a,b,c,complete")
  },

  async "draining ends an answer as interrupted after its limit"(context) {
    const { call, path, answer } = await silentAnswer(context)
    await call("drain_answers", { bucket: context.bucket, limit_ms: 100 })
    await answer
    await until(async () => shown(await context.stored(path)) === "start,a,interrupted")
  },
}
