// Runs the recipes of the guides for agents with the packages of AG-UI, LangGraph.js and TanStack AI.
//
//   HEADWATER_BINARY=PATH node --test agent-recipes.test.mjs

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { buffer } from "node:stream/consumers"
import { after, test } from "node:test"
import { setTimeout } from "node:timers/promises"
import { BaseChatModel } from "@langchain/core/language_models/chat_models"
import { MemorySaver } from "@langchain/langgraph"
import { fakeText } from "@tanstack/ai/testing"
import { AIMessage, createAgent, tool } from "langchain"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const rootKey = randomUUID()
process.env.HEADWATER_ROOT_KEY = rootKey
const args = ["serve", "--auth", "--bucket", "demo"]
const server = await startServer(process.env.HEADWATER_BINARY, args)
after(() => server.stop())
const bucket = new Headwater(server.url, rootKey).bucket("demo")
const [backend, page] = await importRecipes("docs/ai.md")
const {
  StoredAgent,
  ask,
  langGraph,
  runsOf,
  serve: serveRuns,
  threadsOf,
} = await import("../agents/guide.mjs")
const { finishInterrupted, RunStore } = await import("headwater-client")
const runs = new RunStore(bucket, { onError() {} })

function eventsOf(runId) {
  const run = { threadId: "thread", runId }
  const messageId = "answer"
  return {
    first: [
      { type: "RUN_STARTED", ...run },
      { type: "TEXT_MESSAGE_START", messageId, role: "assistant" },
      { type: "TEXT_MESSAGE_CONTENT", messageId, delta: "It is " },
    ],
    last: [
      { type: "TEXT_MESSAGE_CONTENT", messageId, delta: "shipped." },
      { type: "TEXT_MESSAGE_END", messageId },
      { type: "STATE_SNAPSHOT", snapshot: { order: 7 } },
      { type: "RUN_FINISHED", ...run },
    ],
  }
}

test("AG-UI: a run is followed through kill -9, and replayed for a late client", async () => {
  const runId = randomUUID()
  const { first, last } = eventsOf(runId)
  const early = new StoredAgent(bucket)
  const running = early.runAgent({ runId })
  const stream = await bucket.stream(`run-${runId}`).create()
  await stream.append(first)
  await until(() => early.messages[0]?.content === "It is ")
  await server.crash()
  await stream.append(last)
  await stream.close()
  await running
  const late = new StoredAgent(bucket).clone()
  await late.runAgent({ runId })
  for (const { messages, state } of [early, late]) {
    assert.deepEqual(messages, [{ id: "answer", role: "assistant", content: "It is shipped." }])
    assert.deepEqual(state, { order: 7 })
  }
})

test("AG-UI: a detached client ends its live request", async () => {
  const runId = randomUUID()
  const stream = await bucket.stream(`run-${runId}`).create()
  await stream.append(eventsOf(runId).first)
  const liveRequests = []
  function recording(url, init) {
    if (url.searchParams.has("live")) liveRequests.push(init.signal)
    return fetch(url, init)
  }
  const agent = new StoredAgent(
    new Headwater(server.url, rootKey, { fetch: recording }).bucket("demo"),
  )
  const running = agent.runAgent({ runId })
  await until(() => liveRequests.length > 0)
  await agent.detachActiveRun()
  await running
  await until(() => liveRequests.every(({ aborted }) => aborted))
})

test("AG-UI: a second join repeats no text, reasoning, tool call or change of state", async () => {
  const { first, last } = eventsOf("1")
  const toolCallId = "call"
  const { id: runId } = await runs.start(randomUUID(), [
    ...first,
    { type: "TEXT_MESSAGE_END", messageId: "answer" },
    { type: "REASONING_MESSAGE_START", messageId: "why", role: "reasoning" },
    { type: "REASONING_MESSAGE_CONTENT", messageId: "why", delta: "Look it up." },
    { type: "REASONING_MESSAGE_END", messageId: "why" },
    { type: "TOOL_CALL_START", toolCallId, toolCallName: "find", parentMessageId: "answer" },
    { type: "TOOL_CALL_ARGS", toolCallId, delta: '{"order":7}' },
    { type: "TOOL_CALL_END", toolCallId },
    { type: "TOOL_CALL_RESULT", toolCallId, messageId: "result", content: "found" },
    { type: "STATE_DELTA", delta: [{ op: "add", path: "/orders/-", value: 7 }] },
    { type: "TEXT_MESSAGE_CHUNK", messageId: "answer", delta: "shipped." },
    last.at(-1),
  ])
  const agent = new StoredAgent(bucket, { initialState: { orders: [] } })
  await agent.runAgent({ runId })
  const loaded = new StoredAgent(bucket, {
    initialMessages: agent.messages.map((m) => (m.role === "tool" ? { ...m, id: "saved" } : m)),
    initialState: { orders: [] },
  })
  for (const each of [agent, agent.clone(), loaded]) {
    await each.runAgent({ runId })
    const { messages, state } = each
    assert.deepEqual(
      messages.map(({ content }) => content),
      ["It is shipped.", "found", "Look it up."],
    )
    assert.deepEqual(
      messages[0].toolCalls.map((call) => call.function.arguments),
      ['{"order":7}'],
    )
    assert.deepEqual(state, { orders: [7] })
  }
})

async function errorCodes(agent, runId) {
  const codes = []
  await agent.runAgent({ runId }, { onRunErrorEvent: ({ event }) => void codes.push(event.code) })
  return codes
}

test("AG-UI: a run without RUN_FINISHED is an error", async () => {
  const { first } = eventsOf("1")
  for (const id of ["run-closed", "run-dead"])
    await (await bucket.stream(id).create()).append(first)
  await bucket.stream("run-closed").close()
  await finishInterrupted(bucket, "run-dead", { silenceMs: 0 })
  const failed = await runs.start(randomUUID(), () => Promise.reject(new Error("overloaded")))
  const codes = ["closed", "dead", failed.id].map((id) => errorCodes(new StoredAgent(bucket), id))
  assert.deepEqual(await Promise.all(codes), [["interrupted"], ["interrupted"], ["error"]])
})

for (const isEarly of [true, false]) {
  test(`AG-UI: abortRun stops the run ${isEarly ? "before" : "after"} its first text`, async () => {
    const run = await runs.start(randomUUID(), async function* (signal) {
      yield* eventsOf("1").first
      await once(signal, "abort")
    })
    const agent = new StoredAgent(bucket)
    const codes = errorCodes(agent, run.id)
    if (!isEarly) await until(() => agent.messages[0]?.content)
    agent.abortRun()
    assert.deepEqual([await codes, await run.wait()], [["stopped"], "stopped"])
  })
}

test("the recipe for any framework prints the events and the end", async (t) => {
  const { mock } = t.mock.method(console, "log", () => {})
  const serving = serveRuns(bucket, { stream: async (input) => ReadableStream.from([input]) })
  await ask(bucket, randomUUID(), { id: "1", text: "a" })
  process.emit("SIGTERM")
  await serving
  assert.deepEqual(
    mock.calls.flatMap((call) => call.arguments),
    [
      { type: "event", event: "a" },
      { type: "end", reason: "complete" },
    ],
  )
})

/** Returns a function that stops the worker. */
function work(agent) {
  const stop = new AbortController()
  const ended = runs.work(agent, { signal: stop.signal })
  return () => stop.abort() ?? ended
}

test("AG-UI: a run shows each message once, wherever its first worker has stopped", async () => {
  const attempt = (id) => [
    { type: "RUN_STARTED", threadId: "thread", runId: "1" },
    { type: "STEP_STARTED", stepName: "model" },
    { type: "REASONING_START", messageId: `why-${id}` },
    { type: "REASONING_MESSAGE_START", messageId: `why-${id}`, role: "reasoning" },
    { type: "REASONING_MESSAGE_CONTENT", messageId: `why-${id}`, delta: "Look it up." },
    { type: "REASONING_MESSAGE_END", messageId: `why-${id}` },
    { type: "REASONING_END", messageId: `why-${id}` },
    { type: "TEXT_MESSAGE_START", messageId: id, role: "assistant" },
    { type: "TEXT_MESSAGE_CONTENT", messageId: id, delta: "One moment." },
    { type: "TOOL_CALL_START", toolCallId: "call", toolCallName: "find", parentMessageId: id },
    { type: "TOOL_CALL_ARGS", toolCallId: "call", delta: "{}" },
    { type: "TOOL_CALL_END", toolCallId: "call" },
    { type: "TEXT_MESSAGE_END", messageId: id },
    { type: "STEP_FINISHED", stepName: "model" },
    { type: "RUN_FINISHED", threadId: "thread", runId: "1" },
  ]
  const asItems = (events) => events.map((event) => ({ type: "event", event }))
  for (let count = 0; count <= attempt("old").length; count++) {
    const runId = `${randomUUID()}.hw-q${"0".repeat(15)}`
    const stream = await bucket.stream(`run-${runId}`).create()
    const first = asItems(attempt("old").slice(0, count))
    await stream.append([...first, { type: "resumed" }, ...asItems(attempt("new"))])
    await stream.close({ type: "end", reason: "complete" })
    const agent = new StoredAgent(bucket)
    assert.deepEqual(await errorCodes(agent, runId), [])
    const shown = agent.messages.map(({ content, toolCalls }) => [
      content,
      toolCalls?.[0].function.arguments,
    ])
    assert.deepEqual(
      shown,
      [
        ["Look it up.", undefined],
        ["One moment.", "{}"],
      ],
      `after ${count} events`,
    )
  }
})

async function all(iterable) {
  const items = []
  for await (const item of iterable) items.push(item)
  return items
}

test("the recipe for listings finds a user's threads and their runs, newest first", async () => {
  const ids = []
  for (const threadId of ["ada.a", "ada.a", "ada.b", "adam.a"]) {
    const run = await runs.start(threadId, [])
    await run.wait()
    ids.push(run.id)
    const endedAt = Date.now()
    await until(() => Date.now() > endedAt + 1)
  }
  assert.deepEqual(await all(threadsOf(bucket, "ada")), ["ada.b", "ada.a"])
  assert.deepEqual(await all(runsOf(bucket, "ada.a")), [ids[1], ids[0]])
})

/** Calls the tool for the question "find". Like a provider, it refuses a call without a result. */
class ScriptedModel extends BaseChatModel {
  _llmType() {
    return "scripted"
  }

  bindTools() {
    return this
  }

  async _generate(messages) {
    messages.forEach(({ tool_calls: [call] = [] }, at) => {
      if (call) assert.equal(messages[at + 1]?.tool_call_id, call.id, "a call has no result")
    })
    const questions = messages.filter(({ type }) => type === "human").map(({ text }) => text)
    assert.notEqual(questions.at(-1), "fail", "overloaded")
    const message =
      messages.at(-1).text === "find"
        ? new AIMessage({ content: "", tool_calls: [{ id: "call", name: "find", args: {} }] })
        : new AIMessage(`You asked: ${questions}`)
    return { generations: [{ message, text: message.text }] }
  }
}

/** Stops a turn in its tool. Returns a function that asks a further question in that thread. */
async function stoppedThread(middleware) {
  let toolSignal
  function find(_, { signal }) {
    toolSignal = signal
    return once(signal, "abort").then(() => signal.throwIfAborted())
  }
  const agent = createAgent({
    model: new ScriptedModel({}),
    tools: [tool(find, { name: "find", schema: { type: "object", properties: {} } })],
    systemPrompt: "secret",
    checkpointer: new MemorySaver(),
    middleware,
  })
  const threadId = randomUUID()
  const start = (question) =>
    runs.start(threadId, (signal) =>
      langGraph.events(agent, { threadId, runId: randomUUID(), input: question }, signal),
    )
  const run = await start("find")
  await until(() => toolSignal)
  await runs.stop(threadId)
  assert.deepEqual([await run.wait(), toolSignal.aborted], ["stopped", true])
  return async (question) => {
    const items = await all((await start(question)).follow())
    return items.filter(({ event }) => !event?.messages).map((item) => item.event ?? item.reason)
  }
}

test("LangGraph.js: a stop cancels the tool, and only the repaired thread goes on", async () => {
  const askBroken = await stoppedThread([])
  assert.deepEqual(await askBroken("next"), ["error"])
  const askRepaired = await stoppedThread([langGraph.repairToolCalls])
  assert.deepEqual(await askRepaired("next"), [{ text: "You asked: find,next" }, "complete"])
  assert.deepEqual(await askRepaired("fail"), ["error"])
})

test("LangGraph.js: a run resumes at each point, and ends with the saved messages", async (t) => {
  let unsaved = 0
  class SlowSaver extends MemorySaver {
    async put(...args) {
      unsaved++
      await setTimeout(20)
      return super.put(...args).finally(() => unsaved--)
    }
  }
  const toolCalls = []
  async function find(_, { signal, toolCall }) {
    if (toolCalls.push({ id: toolCall.id, unsaved }) === 1) await once(signal, "abort")
    signal.throwIfAborted()
    return "found"
  }
  const model = t.mock.method(ScriptedModel.prototype, "_generate").mock
  const agent = createAgent({
    model: new ScriptedModel({}),
    tools: [tool(find, { name: "find", schema: { type: "object", properties: {} } })],
    checkpointer: new SlowSaver(),
  })
  const run = await runs.submit(randomUUID(), "find")
  let hasFinished = false
  const beforeGraph = (_, signal) => once(signal, "abort").then(() => [])
  const inTool = (given, signal) => langGraph.events(agent, given, signal)
  async function* afterGraph(given, signal) {
    yield* inTool(given, signal)
    hasFinished = true
    await once(signal, "abort")
  }
  for (const [events, hasReached] of [
    [beforeGraph, async () => (await run.status()) === "open"],
    [inTool, () => toolCalls.length > 0],
    [afterGraph, () => hasFinished],
  ]) {
    const stop = work(events)
    await until(hasReached).finally(stop)
  }
  t.after(work(inTool))
  assert.deepEqual((await all(run.follow())).slice(-3), [
    { type: "resumed" },
    {
      type: "event",
      event: {
        messages: [
          { type: "human", text: "find" },
          { type: "ai", text: "You asked: find" },
        ],
      },
    },
    { type: "end", reason: "complete" },
  ])
  assert.deepEqual([model.callCount(), toolCalls], [2, Array(2).fill({ id: "call", unsaved: 0 })])
})

/** Serves a function from `Request` to `Response`, as a framework does. */
async function serve(t, route) {
  const origin = await listen(t, async (incoming, outgoing) => {
    const init = { method: incoming.method, body: await buffer(incoming) }
    const response = await route(new Request(`http://127.0.0.1${incoming.url}`, init))
    outgoing.writeHead(response.status).end(await response.text())
  })
  return `${origin}/api/chat`
}

test("TanStack AI: two tabs and a later one show the same chat", async (t) => {
  const headers = { Authorization: `Bearer ${rootKey}` }
  const stream = { writeUrl: `${server.url}/demo/chat-1`, headers }
  const model = fakeText()
  model.setResponses([{ text: "It is shipped." }, { text: "On Monday." }])
  await backend.createChat(stream)
  const { url: readUrl } = await bucket.stream("chat-1").link()
  const chat = { threadId: "chat-1", stream, adapter: model }
  const sendUrl = await serve(t, (request) => backend.answer(request, chat))
  function openTab() {
    const client = page.openChat({ threadId: "chat-1", sendUrl, readUrl })
    t.after(() => client.unsubscribe())
    return client
  }
  const textOf = ({ role, parts }) => `${role}: ${parts.map(({ content }) => content).join("")}`
  const show = (tabs, lines) =>
    until(() => tabs.every((tab) => `${tab.getMessages().map(textOf)}` === `${lines}`))

  const tabs = [openTab(), openTab()]
  await until(() => tabs.every((tab) => tab.getConnectionStatus() === "connected"))
  await tabs[0].sendMessage("Where is order 7?")
  const lines = ["user: Where is order 7?", "assistant: It is shipped."]
  await show(tabs, lines)
  await until(() => !tabs[1].getSessionGenerating())
  await tabs[1].sendMessage("When?")
  await show([...tabs, openTab()], [...lines, "user: When?", "assistant: On Monday."])
})
