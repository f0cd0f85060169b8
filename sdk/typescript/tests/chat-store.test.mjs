// `ChatStore` without a page.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { readUIMessageStream, streamText } from "ai"
import { MockLanguageModelV3 } from "ai/test"
import { drainAnswers, Headwater } from "headwater-client"
import { answerState, ChatStore } from "headwater-client/ai"
import { shown } from "./chat-backend.mjs"
import { PARTS, POST, QUESTION, storeOldChat } from "./chat-chunks.mjs"
import { below, SEED } from "./random.mjs"
import { all, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const authorize = () => true
const idsOf = (messages) => messages.map(({ id }) => id)
const json = (value) => JSON.parse(JSON.stringify(value))

async function respond(generate) {
  const name = randomUUID()
  const bucket = client.bucket(name)
  await bucket.create()
  const answer = { name, bucket }
  const chats = new ChatStore(bucket, {
    authorize,
    waitUntil: (promise) => Object.assign(answer, { promise }),
  })
  await chats.respond("chat", [QUESTION], generate, POST)
  const hasText = () => until(async () => shown(await chats.load("chat"))[1])
  return Object.assign(answer, { chats, hasText })
}

async function* words(count = Infinity) {
  yield { type: "text-start", id: "0" }
  for (let word = 0; word < count; word++) {
    yield await sleep(10, { type: "text-delta", id: "0", delta: "a" })
  }
  yield { type: "text-end", id: "0" }
}

for (const passesSignal of [true, false]) {
  test(`waitUntil covers onFinish after a stop (the model has the signal: ${passesSignal})`, async () => {
    let isSaved = false
    const onFinish = async () => {
      isSaved = await sleep(passesSignal ? 1500 : 50, true)
    }
    const doStream = async () => ({ stream: ReadableStream.from(words(400)) })
    const model = new MockLanguageModelV3({ doStream })
    const { chats, promise, hasText } = await respond((signal) =>
      streamText({
        model,
        prompt: "?",
        abortSignal: passesSignal ? signal : undefined,
      }).toUIMessageStream({ onFinish }),
    )
    await hasText()
    await chats.stop("chat")
    await promise
    assert.ok(isSaved)
  })
}

test("a question that fills the bucket leaves no answer that keeps it full", async () => {
  const { name, bucket, chats, promise } = await respond(() => words(1))
  await promise
  const body = JSON.stringify({ max_bytes: 20_000 })
  await fetch(`${server.url}/-/limits/${name}`, { method: "PUT", body })
  const stored = await chats.load("chat")
  const ask = (text) => {
    const question = { id: "next", role: "user", parts: [{ type: "text", text }] }
    return chats.respond("chat", [...stored, question], () => words(1), POST)
  }
  await assert.rejects(ask("x".repeat(30_000)), { code: "BUCKET_BYTES_LIMIT" })
  assert.equal((await all(bucket.list({ prefix: "answer-" }))).length, 1)
  assert.equal((await ask("short")).status, 200)
  await drainAnswers(bucket)
})

test("waitUntil covers the end of a stopped generator", async () => {
  let isSaved = false
  const { chats, promise, hasText } = await respond(async function* () {
    try {
      yield* words()
    } finally {
      isSaved = await sleep(200, true)
    }
  })
  await hasText()
  await chats.stop("chat")
  await promise
  assert.ok(isSaved)
})

test("drainAnswers lets an answer end, and interrupts it after the limit", async () => {
  const [short, endless] = [await respond(() => words(50)), await respond(() => words())]
  await drainAnswers(short.bucket)
  assert.deepEqual(shown(await short.chats.load("chat")), ["Hi", "a".repeat(50)])
  await endless.hasText()
  await drainAnswers(endless.bucket, { timeoutMs: 0 })
  await until(async () => answerState((await endless.chats.load("chat"))[1]) === "interrupted")
})

/** Steps whose parts alternate. Their ids repeat in later steps, and in a continuation. */
function randomChunks(continued) {
  const chunks = [{ type: "start", messageId: "m" }]
  for (const { toolCallId } of continued?.parts ?? []) {
    if (toolCallId) chunks.push({ type: "tool-output-available", toolCallId, output: "approved" })
  }
  for (const _ of range(1 + below(3))) {
    const kinds = Object.values(PARTS)
    const parts = range(1 + below(12)).map((n) => kinds[below(kinds.length)](`${n}`, 1 + below(4)))
    chunks.push({ type: "start-step" })
    for (let left = parts; left.length > 0; left = left.filter(({ length }) => length > 0)) {
      chunks.push(left[below(left.length)].shift())
    }
    chunks.push({ type: "finish-step" })
  }
  return chunks.slice(0, 3 + below(2 * chunks.length))
}

test(`a chat of version 0.2.0 loads as the AI SDK builds it (SEED=${SEED})`, async () => {
  for (const _ of range(30)) {
    let continued
    for (const reason of ["stopped", "complete"]) {
      const chunks = randomChunks(continued)
      const load = await storeOldChat(client, [QUESTION, continued].filter(Boolean), chunks, reason)
      const stream = ReadableStream.from(structuredClone(chunks))
      const built = json((await all(readUIMessageStream({ message: continued, stream }))).at(-1))
      while (built.parts.at(-1)?.type === "step-start") built.parts.pop()
      continued = built.parts.length > 0 ? built : undefined
      assert.deepEqual(json(await load()), [QUESTION, continued].filter(Boolean))
    }
  }
})

test("a change renews the TTL of the answer, which has the messages", async () => {
  const requests = []
  const recording = (url, init) =>
    requests.push(`${init.method ?? "GET"} ${url.pathname}`) && fetch(url, init)
  const bucket = new Headwater(server.url, null, { fetch: recording }).bucket("demo")
  const [chats, id] = [new ChatStore(bucket, { authorize, ttlSeconds: 3600 }), randomUUID()]
  const { answer } = await (await chats.respond(id, [QUESTION], () => words(1), POST)).json()
  await drainAnswers(bucket)
  const init = { method: "PATCH", body: '[{"type":"remove","id":"q"}]' }
  assert.equal((await chats.handle(new Request(`http://backend?id=${id}`, init))).status, 204)
  assert.ok(requests.includes(`GET ${new URL(answer.url).pathname}`))
})

test("authorize may read the body of a PATCH", async () => {
  const reading = async (request) => Array.isArray(await request.json())
  const chats = new ChatStore(client.bucket("demo"), { authorize: reading })
  const id = randomUUID()
  const body = JSON.stringify([{ type: "insert", id: QUESTION.id, message: QUESTION }])
  const request = new Request(`http://127.0.0.1/?id=${id}`, { method: "PATCH", body })
  assert.equal((await chats.handle(request)).status, 204)
  assert.deepEqual(idsOf(await chats.load(id)), [QUESTION.id])
})

test("the announcement of a second tab does not let stale tool results undo a removal", async () => {
  const bucket = client.bucket(randomUUID())
  await bucket.create()
  const chats = new ChatStore(bucket, { authorize })
  const call = (query, init) => chats.handle(new Request(`http://backend/?id=chat${query}`, init))
  const save = (changes) => call("", { method: "PATCH", body: JSON.stringify(changes) })
  const messages = [QUESTION, { ...QUESTION, id: "r" }, { id: "a", role: "assistant", parts: [] }]
  await save(messages.map((message) => ({ type: "insert", id: message.id, message })))
  await call("&announce=a/0")
  await save([{ type: "remove", id: "q" }])
  await call("&announce=a/0")
  const respond = (sent) => chats.respond("chat", sent, async function* () {}, POST)
  assert.equal((await respond(messages)).status, 200)
  await drainAnswers(bucket)
  assert.deepEqual(idsOf(await chats.load("chat")), ["r"])
  assert.equal((await (await respond(messages)).json()).answer.isShared, true)
})

test("a regeneration of the first question does not drop a turn after its announcement", async () => {
  const { bucket, chats } = await respond(async function* () {})
  await drainAnswers(bucket)
  await chats.handle(new Request("http://backend/?id=chat&announce=q/"))
  const ask = (messages) => chats.respond("chat", messages, async function* () {}, POST)
  assert.equal((await ask([QUESTION, { ...QUESTION, id: "r" }])).status, 200)
  assert.equal((await ask([QUESTION])).status, 409)
  await drainAnswers(bucket)
})

test("the second attempt of a question does not let the first undo a removal", async () => {
  const { bucket, chats } = await respond(async function* () {})
  await drainAnswers(bucket)
  const call = (query, init) => chats.handle(new Request(`http://backend/?id=chat${query}`, init))
  await call("&announce=r/")
  await call("", { method: "PATCH", body: JSON.stringify([{ type: "remove", id: "q" }]) })
  await call("&announce=r/")
  const ask = (messages) => chats.respond("chat", messages, async function* () {}, POST)
  assert.equal((await ask([QUESTION, { ...QUESTION, id: "r" }])).status, 200)
  await drainAnswers(bucket)
  assert.deepEqual(idsOf(await chats.load("chat")), ["r"])
})

test("the second attempt of a question does not let the first drop a turn", async () => {
  const { bucket, chats } = await respond(async function* () {})
  const announce = () => chats.handle(new Request("http://backend/?id=chat&announce=r/&first=q"))
  async function ask(...ids) {
    const messages = ids.map((id) => ({ ...QUESTION, id }))
    const { status } = await chats.respond("chat", messages, async function* () {}, POST)
    await drainAnswers(bucket)
    return status
  }
  await drainAnswers(bucket)
  await announce()
  assert.equal(await ask("q", "other"), 200)
  await announce()
  assert.deepEqual([await ask("q", "r"), await ask("q", "other", "r")], [409, 200])
})

for (const [name, steps] of Object.entries({
  "the first question of a chat": ["pending q", "ask q r"],
  "a later question": ["ask p", "announce q", "ask p q r"],
  "a question whose second attempt has come first": [
    "ask p",
    "announce q",
    "announce q",
    "ask p q",
    "ask p q r",
  ],
})) {
  test(`a late POST hides no turn: ${name}`, async (t) => {
    const bucket = client.bucket("demo")
    const chats = new ChatStore(bucket, { authorize })
    const id = randomUUID()
    async function ask(ids) {
      const messages = ids.map((id) => ({ ...QUESTION, id }))
      const { status } = await chats.respond(id, messages, () => [], POST)
      await drainAnswers(bucket)
      return status
    }
    for (const step of steps) {
      const [verb, ...ids] = step.split(" ")
      if (verb === "ask") assert.equal(await ask(ids), 200)
      else await chats.handle(new Request(`http://backend/?id=${id}&${verb}=${ids[0]}/`))
    }
    const stored = idsOf(await chats.load(id))
    assert.equal(await ask(stored.slice(0, -1)), 409)
    assert.deepEqual(idsOf(await chats.load(id)), stored)

    // The same list is a regeneration once no announced POST can be under way.
    const later = Date.now() + 120_000
    t.mock.method(Date, "now", () => later)
    assert.equal(await ask(stored.slice(0, -1)), 200)
  })
}

test("an unannounced question does not hide the next one, which overtakes it", async () => {
  const { bucket, chats } = await respond(async function* () {})
  await drainAnswers(bucket)
  const questions = (...ids) => ids.map((id) => ({ ...QUESTION, id }))
  const late = await chats.respond(
    "chat",
    questions("q", "r"),
    async () => {
      await chats.respond("chat", questions("q", "r", "s"), () => [], POST)
      return []
    },
    POST,
  )
  await drainAnswers(bucket)
  assert.equal(late.status, 409)
  assert.deepEqual(idsOf(await chats.load("chat")), ["q", "r", "s"])
})

test("a GET has the beginning of a new answer, unless that is long", async () => {
  const { bucket, chats, promise } = await respond(() => [])
  await promise
  const locate = async (query) =>
    (await (await chats.handle(new Request(`http://backend/?id=chat${query}`))).json()).answer
  async function startAfter(text) {
    const known = await locate("")
    const question = { id: randomUUID(), role: "user", parts: [{ type: "text", text }] }
    await chats.respond("chat", [question], () => [], POST)
    await drainAnswers(bucket)
    return (await locate(`&known=${known.id}`)).start
  }
  const [index, question] = (await startAfter("short")).messages
  assert.deepEqual([index, shown([question])], [0, ["short"]])
  assert.equal(await startAfter("a".repeat(2_000_000)), undefined)
})

test("history has what lists and changes have hidden, until the chat is deleted", async () => {
  const { bucket, chats } = await respond(() => words(1))
  const question = (id, text = id) => ({ id, role: "user", parts: [{ type: "text", text }] })
  async function ask(messages) {
    assert.equal((await chats.respond("chat", messages, () => words(1), POST)).status, 200)
    await drainAnswers(bucket)
  }
  const askNext = async (id) => ask([...(await chats.load("chat")), question(id)])
  await drainAnswers(bucket)
  await askNext("2")
  const changes = [
    { type: "insert", id: "note", message: question("note") },
    { type: "remove", id: "note" },
  ]
  const init = { method: "PATCH", body: JSON.stringify(changes) }
  await chats.handle(new Request("http://backend/?id=chat", init))
  await ask([question("q", "edited")])
  for (const id of ["3", "4"]) await askNext(id)
  const history = async () => (await chats.history("chat")).map((version) => `${shown(version)}`)
  await until(async () => (await history()).length === 4)
  assert.deepEqual(await history(), [
    "Hi,a,2,a",
    "Hi,a,2,a,note",
    "edited,a,3,a",
    "edited,a,3,a,4,a",
  ])
  await chats.delete("chat")
  assert.deepEqual([await history(), await all(bucket.list())], [[], []])
})

const READS = {
  load: async (chats) => `${shown(await chats.load("chat"))}` === "Hi,a,2,a,3,a",
  history: async (chats) => `${shown((await chats.history("chat")).at(-1))}` === "Hi,a,2,a,3,a",
  GET: async (chats) =>
    (await (await chats.handle(new Request("http://backend/?id=chat"))).json()).answer,
}
for (const [read, findsChat] of Object.entries(READS)) {
  test(`${read} finds a chat whose answer two turns replace meanwhile`, async () => {
    const { name, bucket, chats, promise } = await respond(() => words(1))
    await promise
    async function askTwice() {
      for (const id of ["2", "3"]) {
        const question = { id, role: "user", parts: [{ type: "text", text: id }] }
        await chats.respond("chat", [...(await chats.load("chat")), question], () => words(1), POST)
        await drainAnswers(bucket)
      }
      await until(async () => (await all(bucket.list({ prefix: "answer-" }))).length === 2)
    }
    let asked
    async function overtaken(url, init) {
      if (url.pathname.includes("/answer-")) asked ??= askTwice()
      await asked
      return fetch(url, init)
    }
    const slow = new Headwater(server.url, null, { fetch: overtaken }).bucket(name)
    assert.ok(await findsChat(new ChatStore(slow, { authorize })))
  })
}

test("new parts for a message do not replace what its continuation adds", async () => {
  const { bucket, chats } = await respond(() => words(1))
  await drainAnswers(bucket)
  const [question, answer] = await chats.load("chat")
  await chats.respond(
    "chat",
    [question, answer],
    async function* () {
      const members = { parts: answer.parts, metadata: { liked: true } }
      const body = JSON.stringify([{ type: "update", id: answer.id, members }])
      await chats.handle(new Request("http://backend/?id=chat", { method: "PATCH", body }))
      yield* words(2)
    },
    POST,
  )
  await drainAnswers(bucket)
  const stored = await chats.load("chat")
  assert.deepEqual([shown(stored), stored[1].metadata], [["Hi", "a|aa"], { liked: true }])
})

test("handle admits only the requests for which authorize returns true", async () => {
  const [bucket, id] = [client.bucket("demo"), randomUUID()]
  const requests = ["GET", "PATCH", "DELETE"].map(
    (method) => new Request(`http://backend/?id=${id}&pending=q`, { method }),
  )
  for (const request of requests) {
    await assert.rejects(new ChatStore(bucket).handle(request), /needs the option authorize/)
    for (const verdict of [false, undefined, "true", 1, new Response(null, { status: 401 })]) {
      const chats = new ChatStore(bucket, { authorize: async () => verdict })
      assert.equal((await chats.handle(request)).status, 403)
    }
  }
  await assert.rejects(bucket.stream(`chat-${id}`).head(), { status: 404 })
  const isOwn = async (request, chatId) => request === requests[0] && chatId === id
  assert.equal((await new ChatStore(bucket, { authorize: isOwn }).handle(requests[0])).status, 200)
})

test("respond admits only the requests for which authorize returns true", async () => {
  const { bucket } = await respond(() => words(1))
  await drainAnswers(bucket)
  const before = await all(bucket.list())
  const question = { ...QUESTION, id: "foreign" }
  const generate = () => assert.fail("the model was called")
  const ask = (authorize, request) =>
    new ChatStore(bucket, { authorize }).respond("chat", [question], generate, request)
  for (const verdict of [false, undefined, "true", 1, new Response(null, { status: 401 })]) {
    const response = await ask(async () => verdict, POST)
    assert.deepEqual([response.status, await response.text()], [403, "You may not use this chat."])
  }
  await assert.rejects(
    ask(() => Promise.reject(new Error("no session")), POST),
    /no session/,
  )
  await assert.rejects(ask(authorize), { name: "TypeError", message: /needs the request/ })
  await assert.rejects(ask(undefined, POST), { name: "TypeError", message: /option authorize/ })
  assert.deepEqual(await all(bucket.list()), before)

  const chats = new ChatStore(bucket, {
    authorize: (request, id) => request === POST && id === "chat",
  })
  assert.equal((await chats.respond("chat", [question], () => [], POST)).status, 200)
  await drainAnswers(bucket)
})

test("a store without authorize answers without a request, as in a background job", async () => {
  const bucket = await client.bucket(randomUUID()).create()
  const chats = new ChatStore(bucket)
  assert.equal((await chats.respond("report", [QUESTION], () => words(1))).status, 200)
  await drainAnswers(bucket)
  assert.deepEqual(shown(await chats.load("report")), ["Hi", "a"])
})
