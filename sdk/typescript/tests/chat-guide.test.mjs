// The route and the page's hooks of docs/guides/ai-answers.md, with both majors of the AI SDK.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import { describe, test } from "node:test"
import { MockLanguageModelV3 } from "ai/test"
import { drainAnswers, Headwater } from "headwater-client"
import * as headwaterAi from "headwater-client/ai"
import { useChatSync } from "headwater-client/react"
import { createElement, useEffect, useState } from "react"
import { z } from "zod"
import { PARTS, POST, QUESTION } from "./chat-chunks.mjs"
import { line, message } from "./chat-echo.mjs"
import { USE_CHAT } from "./chat-react.mjs"
import { messagesOf, range, setUp, until } from "./support.mjs"

const { createRoot } = await import("react-dom/client")
const { server, client } = await setUp()
process.env.STREAM_URL = server.url
globalThis.AI_SDK_LOG_WARNINGS = false

const SDKS = {
  6: await import("ai"),
  7: await import("../node_modules/ai-sdk-react-4/node_modules/ai/dist/index.js"),
}
const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8")
const REPAIRS = JSON.parse(read("chat-repairs.json"))
const DIFFS = read("../../../docs/guides/ai-answers.md").matchAll(/^```diff\n(.*?)^```$/gms)
const [ROUTE, PAGE] = [...DIFFS].map(([, diff]) => diff.replace(/^-.*\n|^[+ ]/gm, ""))

const run = (code, names) => new Function(...Object.keys(names), code)(...Object.values(names))
const finish = (unified) => ({
  type: "finish",
  finishReason: { unified },
  usage: { inputTokens: {}, outputTokens: {} },
})

/** The model calls `pay` at the first question. That tool runs until it is aborted. */
function openRoute(ai, authorize = () => true) {
  const route = { id: randomUUID(), payments: 0, prompts: [] }
  const model = new MockLanguageModelV3({
    async doStream({ prompt }) {
      route.prompts.push(prompt)
      const call = { type: "tool-call", toolCallId: "1", toolName: "pay", input: "{}" }
      const parts =
        prompt.length === 1 ? [call, finish("tool-calls")] : [...PARTS.text("0", 1), finish("stop")]
      return { stream: ReadableStream.from(parts) }
    },
  })
  async function execute(_, { abortSignal }) {
    route.payments++
    await once(abortSignal, "abort")
    throw abortSignal.reason
  }
  const tools = { pay: ai.tool({ inputSchema: z.object({}), needsApproval: true, execute }) }
  const streamText = (options) => ai.streamText({ ...options, tools })
  const code = ROUTE.replace(/^import .*|^export |: Request|(?<=STREAM_URL)!/gm, "")
  const names = { ...ai, ...headwaterAi, Headwater, authorize, model, streamText }
  return Object.assign(route, run(`${code} return { GET, POST, PATCH, DELETE, chats }`, names))
}

/** The page derives state from its messages in an effect. */
function Chat({ page, names }) {
  const [, hooks] = /function Chat.*?\n(.*?)return \(/s.exec(PAGE)
  const chat = run(`${hooks} return chat`, names)
  const [, setParts] = useState([])
  useEffect(() => setParts(chat.messages.flatMap(({ parts }) => parts)), [chat.messages])
  Object.assign(page, { chat })
  return null
}

async function openPage(t, route, hook, options) {
  const fetch = (url, init) => route[init.method ?? "GET"](new Request(url, init))
  const transport = new headwaterAi.HeadwaterChatTransport({ api: "http://127.0.0.1/chat", fetch })
  const page = {}
  const names = {
    id: route.id,
    transport,
    useChatSync,
    useChat: (given) => hook({ ...given, ...options }),
  }
  const root = createRoot(document.createElement("div"))
  root.render(createElement(Chat, { page, names }))
  t.after(() => root.unmount())
  await until(() => page.chat)
  return page
}

async function assertAnswered(route, question) {
  await drainAnswers(client.bucket("demo"))
  assert.equal(line((await route.chats.load(route.id)).slice(-2)), `${question},x = 1;\n`)
  assert.ok(route.prompts.at(-1).every(({ content }) => content.length > 0))
}

test("the route stores few versions of a data part, and the last one", async () => {
  const { id, chats } = openRoute(SDKS[6])
  const { answer } = await (
    await chats.respond(id, [QUESTION], () => PARTS.data("d", 200), POST)
  ).json()
  const events = await messagesOf(client.stream(`/demo/answer-${id}.${answer.id}`).follow())
  const versions = events.flatMap(({ chunk }) => chunk?.data ?? [])
  assert.ok(versions.length < 100, `${versions.length} versions`)
  assert.equal(versions.at(-1), 199)
})

test("the route refuses a question for another user's chat", async () => {
  const route = openRoute(SDKS[6], (request) => request.headers.get("user") === "ada")
  const body = JSON.stringify({ id: route.id, messages: [QUESTION] })
  const init = { method: "POST", headers: { user: "bob" }, body }
  assert.equal((await route.POST(new Request("http://127.0.0.1/", init))).status, 403)
  assert.deepEqual([route.prompts, await route.chats.load(route.id)], [[], []])
})

const INTERRUPTIONS = {
  "a stop": (page) => page.chat.stop(),
  "a deploy": () => drainAnswers(client.bucket("demo"), { timeoutMs: 0 }),
  "the next question": () => {},
}

for (const [major, ai] of Object.entries(SDKS)) {
  describe(`AI SDK ${major}`, () => {
    for (const { name, parts, repaired } of REPAIRS) {
      test(`a question gets an answer after a stop in ${name}`, async () => {
        const route = openRoute(ai)
        const messages = [QUESTION, { id: "a", role: "assistant", parts }, message("next", "user")]
        const answers = headwaterAi.repairMessages(messages).slice(1, -1)
        assert.deepEqual(answers, repaired.length > 0 ? [{ ...messages[1], parts: repaired }] : [])
        await route.POST(Response.json({ id: route.id, messages }))
        await assertAnswered(route, "next")
        assert.deepEqual((await route.chats.load(route.id))[1].parts, parts)
        assert.equal(route.payments, 0)
      })
    }

    for (const [name, interrupt] of Object.entries(INTERRUPTIONS)) {
      test(`an approved tool runs once if ${name} interrupts it`, async (t) => {
        const route = openRoute(ai)
        const sendAutomaticallyWhen = ai.lastAssistantMessageIsCompleteWithApprovalResponses
        const page = await openPage(t, route, USE_CHAT[major], { sendAutomaticallyWhen })
        await page.chat.sendMessage({ text: "pay" })
        const approval = () => page.chat.messages.at(-1)?.parts.at(-1)?.approval
        await until(approval)
        void page.chat.addToolApprovalResponse({ id: approval().id, approved: true })
        await until(() => route.payments === 1)
        await interrupt(page)
        const other = await openPage(t, route, USE_CHAT[major], { sendAutomaticallyWhen })
        await until(() => other.chat.messages.length === 2)
        await other.chat.sendMessage({ text: "next" })
        await assertAnswered(route, "next")
        assert.equal(route.payments, 1)
      })
    }

    test("a page that opens after many tool calls and results follows the answer", async (t) => {
      const route = openRoute(ai)
      const calls = range(60).map(String)
      const { readable, writable } = new TransformStream()
      const model = writable.getWriter()
      await route.chats.respond(route.id, [QUESTION], () => readable, POST)
      for (const chunk of calls.flatMap((id) => PARTS.tool(id, 1))) await model.write(chunk)
      const stored = async () => (await route.chats.load(route.id)).at(-1)
      await until(async () => (await stored()).parts[59]?.state === "input-available")
      const { id } = await stored()
      const results = calls.map((toolCallId) => ({
        toolCallId,
        state: "output-available",
        output: 1,
      }))
      const body = JSON.stringify(results.map((result) => ({ type: "result", id, result })))
      await route.PATCH(new Request(`http://127.0.0.1/?id=${route.id}`, { method: "PATCH", body }))

      const page = await openPage(t, route, USE_CHAT[major])
      const shows = (end) => until(() => page.chat.error || line(page.chat.messages).endsWith(end))
      await shows("tool-write:1")
      for (const chunk of PARTS.text("0", 1)) await model.write(chunk)
      await shows("x = 1;\n")
      const { error, status } = page.chat
      await model.close()
      await drainAnswers(client.bucket("demo"))
      assert.deepEqual([error, status], [undefined, "streaming"])
    })
  })
}
