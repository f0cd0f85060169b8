import assert from "node:assert/strict"
import { base64, range, TEXT } from "./context.mjs"
import { afterServer, drop, pass, refuse } from "./proxy.mjs"

const KINDS = {
  JSON: { type: "application/json", options: {}, encode: (word) => word },
  text: { type: "text/plain", options: TEXT, encode: base64 },
}

/** A stream with one earlier message. `stop` appends as another writer. */
async function setUp({ client, stream, direct }, { type, options, encode }, clientOptions) {
  const headers = { "content-type": type }
  const path = await stream(undefined, headers)
  const stop = () => direct("POST", path, "stop", headers)
  await stop()
  const call = await client(clientOptions)
  return {
    path,
    stop,
    write: (words, members) =>
      call("write", { path, ...options, messages: words.map(encode), ...members }),
    /** Where the stream's only message with this word ends. */
    async endOf(word) {
      const { body } = await direct("GET", path)
      const isJson = Array.isArray(body)
      const stored = isJson ? JSON.stringify(body).slice(1) : body
      const message = isJson ? `"${word}"` : word
      assert.equal(stored.split(message).length, 2)
      const end = stored.indexOf(message) + message.length + Number(isJson)
      return String(end).padStart(20, "0")
    },
  }
}

const words = (count) => range(count).map((number) => `<${number}>`)

/** The server stores the append, another writer follows, and the response is lost. */
const lostBefore = (stop) => afterServer((exchange) => stop().then(() => drop(exchange)))

/** Applies `fault` to the first attempt of the append that has `word`. */
function onAppendOf(proxy, word, fault) {
  const { rule } = proxy
  const used = []
  proxy.rule = (seen) => {
    if (!seen.line.startsWith("POST") || used.length > 0) return rule(seen)
    return async (exchange) => {
      if (!(await seen.body).includes(word)) return pass(exchange)
      used.push(seen)
      await fault(exchange)
    }
  }
  return used
}

const forEachKind = Object.entries(KINDS).flatMap(([name, kind]) => [
  ...[1, 3].flatMap((count) =>
    [undefined, "agent"].map((producer) => [
      `the offset of ${count} retried ${name} messages of ${producer ?? "any"} producer is their end`,
      async (context) => {
        const { write, stop, endOf } = await setUp(context, kind)
        const messages = words(count)
        const used = onAppendOf(context.proxy, messages.at(-1), lostBefore(stop))
        const { offset } = await write(messages, { producer })
        assert.equal(used.length, 1)
        assert.equal(offset, await endOf(messages.at(-1)))
      },
    ]),
  ),
  [
    `the offset is behind another writer's ${name} message between two own ones`,
    async (context) => {
      const { write, stop, endOf } = await setUp(context, kind)
      onAppendOf(context.proxy, "<1>", (exchange) => stop().then(() => pass(exchange)))
      const { offset } = await write(words(2), { pause_ms: 50 })
      assert.equal(offset, await endOf("<1>"))
    },
  ],
  [
    `a writer that cannot read has no offset behind a retried ${name} message`,
    async (context) => {
      const { token } = await context.key(`${context.bucket}:append`)
      const { write, stop, endOf } = await setUp(context, kind, { token })
      assert.equal((await write(["<a>"])).offset, await endOf("<a>"))
      context.proxy.inject(/^POST/, lostBefore(stop))
      assert.equal((await write(["<b>"])).offset, null)
    },
  ],
  ...[
    [1, 1],
    [3, 1],
    [1, 3],
  ].map(([before, count]) => [
    `${count} ${name} messages fail if a writer has sent ${before} with their epoch`,
    async (context) => {
      const { write, endOf } = await setUp(context, kind)
      const named = { producer: "sensor", epoch: 7 }
      await write(words(before), named)
      const messages = words(count).map((word) => `new ${word}`)
      await assert.rejects(write(messages, named), { code: "PRODUCER_FENCED", detail: /epoch/ })
      assert.equal((await write(["<a>"], { ...named, epoch: 8 })).offset, await endOf("<a>"))
    },
  ]),
  [
    `a named writer stores ${name} messages once if a proxy sends each request twice`,
    async (context) => {
      const { write, endOf } = await setUp(context, kind)
      context.proxy.always(/^POST/, afterServer(pass))
      await write(words(3), { producer: "sensor", epoch: 7, pause_ms: 20 })
      for (const word of words(3)) await endOf(word)
    },
  ],
])

export default {
  ...Object.fromEntries(forEachKind),

  async "a used epoch is noticed although another writer appends meanwhile"(context) {
    const { write, stop } = await setUp(context, KINDS.JSON)
    const named = { producer: "sensor", epoch: 7 }
    await write(["<a>"], named)
    context.proxy.inject(/^POST/, (exchange) => stop().then(() => pass(exchange)))
    await assert.rejects(write(["<b>"], named), { code: "PRODUCER_FENCED" })
  },

  async "a flush without messages has no offset"(context) {
    const { write } = await setUp(context, KINDS.JSON)
    assert.equal((await write([])).offset, null)
  },

  async "retried text has no offset if other writers were before and behind it"(context) {
    const { write, stop } = await setUp(context, KINDS.text)
    context.proxy.inject(/^POST/, (exchange) => stop().then(() => lostBefore(stop)(exchange)))
    assert.equal((await write(["<a>"])).offset, null)
  },

  async "the search for an offset is retried"(context) {
    const { write, stop, endOf } = await setUp(context, KINDS.JSON)
    context.proxy.inject(/^POST/, lostBefore(stop))
    const unused = context.proxy.inject(/^GET/, refuse(503))
    assert.equal((await write(["<a>"])).offset, await endOf("<a>"))
    assert.deepEqual(unused, [])
  },

  async "an offset is not taken from a stream that was created again"(context) {
    const { proxy, direct } = context
    const { path, write, stop } = await setUp(context, KINDS.JSON)
    const incarnation = (await direct("HEAD", path)).headers.get("stream-incarnation")
    proxy.inject(/^POST/, afterServer(drop))
    proxy.inject(/^GET/, async (exchange) => {
      await direct("DELETE", path)
      await direct("PUT", path, ["a", "b"])
      await stop()
      await pass(exchange)
    })
    assert.deepEqual(await write(["<a>"]), { offset: null, incarnation })
  },
}
