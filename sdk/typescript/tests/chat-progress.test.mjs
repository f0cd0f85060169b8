// Chunks that replace each other: their rate, and the snapshot of their answer.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { test } from "node:test"
import { Chat } from "@ai-sdk/react"
import { drainAnswers, Headwater } from "headwater-client"
import { ChatStore, HeadwaterChatTransport } from "headwater-client/ai"
import { toStoredChat } from "../dist/ai/events.js"
import { PARTS, POST, QUESTION } from "./chat-chunks.mjs"
import { messagesOf, range, setUp, until } from "./support.mjs"

process.env.HEADWATER_ROOT_KEY = randomUUID()
const { server } = await setUp("--auth")
const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)

const ONE_INTERVAL = { throttleMs: 3_600_000 }
const FILE = "x".repeat(20_000)
const json = (value) => JSON.parse(JSON.stringify(value))
const input = (toolCallId) => ({
  type: "tool-input-available",
  toolCallId,
  toolName: "run",
  input: 0,
})
const progress = (output, toolCallId = "a") => ({
  type: "tool-output-available",
  toolCallId,
  output,
  preliminary: true,
})
const OUTPUTS = [input("a"), ...range(5).map((step) => progress(step))]
const DRAFTS = [
  { type: "text-start", id: "0" },
  input("a"),
  ...range(20).flatMap((step) => [
    { type: "data-draft", id: "d", data: FILE + step },
    { type: "data-draft", id: "d", data: FILE, transient: true },
    { type: "data-note", data: step },
    { type: "text-delta", id: "0", delta: `${step} ` },
    progress(FILE + step),
  ]),
  { type: "finish-step" },
]

async function respond(generate, options, actions = "read,create,append,delete,publish") {
  const { token } = await root.keys.create({ scopes: [`demo:${actions}`] })
  const bucket = new Headwater(server.url, token).bucket("demo")
  const chat = { id: randomUUID(), bucket, errors: [] }
  const onError = (error) => chat.errors.push(error.message)
  const chats = new ChatStore(bucket, { ...options, authorize: () => true, onError })
  const { answer } = await (await chats.respond(chat.id, [QUESTION], generate, POST)).json()
  const stream = bucket.stream(`answer-${chat.id}.${answer.id}`)
  const events = () => messagesOf(stream.read())
  const values = async () =>
    (await events()).flatMap(({ chunk }) => chunk?.output ?? chunk?.data ?? [])
  return { ...chat, chats, stream, events, values, ended: () => drainAnswers(bucket) }
}

async function storedValues(chunks, options) {
  const chat = await respond(() => chunks, options)
  await chat.ended()
  return chat.values()
}

const silentAfter = (chunks) =>
  async function* (signal) {
    yield* chunks
    if (!signal.aborted) await once(signal, "abort")
  }

test("each call keeps its first and last preliminary output, before its final one", async () => {
  const both = range(5).flatMap((step) => [progress(`a${step}`), progress(`b${step}`, "b")])
  const chunks = [input("a"), input("b"), ...both, { ...progress("end"), preliminary: false }]
  assert.deepEqual(await storedValues(chunks, ONE_INTERVAL), ["a0", "b0", "a4", "end", "b4"])
  assert.deepEqual(await storedValues(OUTPUTS, { throttleMs: 0 }), range(5))
  assert.throws(() => new ChatStore(root.bucket("demo"), { throttleMs: -1 }), RangeError)
})

test("data parts are throttled only by the option, and only if they replace each other", async () => {
  const chunks = PARTS.data("d", 5)
  const options = { ...ONE_INTERVAL, throttleData: true }
  assert.deepEqual(await storedValues(chunks, ONE_INTERVAL), range(5))
  assert.deepEqual(await storedValues(chunks, options), [0, 4])
  for (const members of [{ transient: true }, { id: undefined }]) {
    const others = chunks.map((chunk) => ({ ...chunk, ...members }))
    assert.deepEqual(await storedValues(others, options), range(5))
  }
})

test("the last output is stored while the tool is silent", async () => {
  const chat = await respond(silentAfter(OUTPUTS))
  await until(async () => (await chat.values()).at(-1) === 4)
  await drainAnswers(chat.bucket, { timeoutMs: 0 })
})

test("the last output is stored after a failure, and in a deploy", async () => {
  function* failing() {
    yield* OUTPUTS
    throw new Error("overloaded")
  }
  assert.deepEqual(await storedValues(failing(), ONE_INTERVAL), [0, 4])
  const chat = await respond(silentAfter(OUTPUTS), ONE_INTERVAL)
  await until(async () => (await chat.values()).length > 0)
  await drainAnswers(chat.bucket, { timeoutMs: 0 })
  await messagesOf(chat.stream.follow())
  assert.deepEqual(await chat.values(), [0, 4])
})

test("a model that fills the writer's queue waits", async () => {
  const data = "x".repeat(1 << 20)
  const chunks = [...Array(33).fill({ type: "data-draft", id: "d", data }), ...PARTS.text("0", 1)]
  const chat = await respond(() => chunks)
  await drainAnswers(chat.bucket, { timeoutMs: Infinity })
  assert.deepEqual(chat.errors, [])
  assert.equal((await chat.chats.load(chat.id))[1].parts[1].state, "done")
})

async function assertOpensFromSnapshot(t, { id, chats, stream, events }) {
  await until(async () => (await stream.head()).snapshotOffset)
  const expected = json((await toStoredChat(await events(), [])).messages)
  const { value } = await stream.bootstrap().next()
  assert.ok(value.snapshot.length < 1.2 * JSON.stringify(expected).length)
  // A reader of the chunks would fail now.
  await root.stream(new URL(stream.url).pathname).retain(value.offset)
  const fetch = (url, init) => chats.handle(new Request(url, init))
  const transport = new HeadwaterChatTransport({ api: "http://127.0.0.1/chat", fetch })
  const page = new Chat({ id, transport })
  await new Promise((onLoaded, onError) => t.after(transport.sync(page, { onLoaded, onError })))
  assert.deepEqual(json([page.messages, await chats.load(id)]), [expected, expected])
}

test("a complete answer opens at the size of its messages", async (t) => {
  await assertOpensFromSnapshot(t, await respond(() => DRAFTS))
})

test("a stopped answer opens at the size of its messages", async (t) => {
  const chat = await respond(silentAfter(DRAFTS))
  await until(async () => (await chat.events()).some(({ chunk }) => chunk?.type === "finish-step"))
  await chat.chats.stop(chat.id)
  await assertOpensFromSnapshot(t, chat)
})

test("the answer of a dead backend opens at the size of its messages", async (t) => {
  const bucket = root.bucket("demo")
  const answer = "0".repeat(24)
  const stream = await bucket.stream(`answer-dead.${answer}`).create()
  const chunks = DRAFTS.map((chunk) => ({ type: "chunk", chunk }))
  const offset = await stream.append([{ type: "start", messages: [QUESTION] }, ...chunks])
  await (await bucket.stream("chat-dead").create()).append([{ answer }])
  const chats = new ChatStore(bucket, { authorize: () => true })
  const url = `http://127.0.0.1/?id=dead&answer=${answer}&silentAt=${offset}`
  await chats.handle(new Request(url, { method: "DELETE" }))
  const events = () => messagesOf(stream.read())
  await assertOpensFromSnapshot(t, { id: "dead", chats, stream, events })
})

test("a key without `publish` gets a warning, and another snapshot is ignored", async (t) => {
  const warn = t.mock.method(console, "warn", () => {})
  const chat = await respond(() => DRAFTS, {}, "read,create,append,delete")
  await chat.ended()
  assert.deepEqual([chat.errors, warn.mock.callCount()], [[], 1])
  const { offset } = await chat.stream.head()
  await root.stream(new URL(chat.stream.url).pathname).publishSnapshot(offset, "summary")
  assert.equal((await chat.chats.load(chat.id))[1].parts[1].output, `${FILE}19`)
})
