import assert from "node:assert/strict"
import { describe, test } from "node:test"
import { lastAssistantMessageIsCompleteWithToolCalls } from "ai"
import { answerState } from "headwater-client/ai"
import { shown } from "./chat-backend.mjs"
import { shared, shows, start } from "./chat-pages.mjs"
import { all, proxyWithClient, setUp, until } from "./support.mjs"

// All tests share one event loop, and a page ends an answer whose writer is silent for 10 s.
describe("chat", { concurrency: 5 }, () => {
  test("an answer whose writer died ends with an error, and one that is silent does not", async (t) => {
    const proxy = await proxyWithClient(t, shared.server)
    const [dead, silent] = [await start(t, shared.server, proxy.url), await start(t)]
    const [first, second] = [dead.open(), silent.open()]
    const calls = [await dead.ask(first, "Hi"), await silent.ask(second, "Hi")]
    // The living writer's model is silent for longer than the dead writer.
    calls[1].say("a")
    await shows([second], "streaming", "Hi", "a")
    calls[0].say("a")
    await shows([first], "streaming", "Hi", "a")
    proxy.blocks = ({ url, headers }) => /^\/demo\/answer/.test(url) && !headers["stream-closed"]
    await shows([first], "error", "Hi", "a")
    assert.match(first.error.message, /interrupted/)
    proxy.blocks = () => false
    await until(() => calls[0].abortSignal.aborted)
    calls[1].say("b")
    calls[1].finish()
    await shows([second], "ready", "Hi", "ab")
    const reloaded = dead.open()
    await shows([reloaded], "ready", "Hi", "a")
    await until(() =>
      [first, reloaded].every(({ messages }) => answerState(messages[1]) === "interrupted"),
    )
    assert.equal(first.status, "error")
  })

  test("a silent answer that the backend cannot end is the chat's error", async (t) => {
    const { backend, bucket, id, open } = await start(t)
    const answer = "0".repeat(24)
    const events = await bucket.stream(`answer-${id}.${answer}`).create()
    await events.append([{ type: "start", messages: [] }])
    await (await bucket.stream(`chat-${id}`).create()).append([{ answer }])
    backend.intercept = ({ method }) =>
      method === "DELETE" ? new Response(null, { status: 500 }) : undefined
    const chat = open()
    await until(() => chat.error)
    assert.match(chat.error.message, /cannot end it/)
  })

  test("reasoning, tools and text reach all tabs through a reload and kill -9", async (t) => {
    const { server } = await setUp("--auth")
    const { backend, id, open, ask } = await start(t, server)
    const [first, second] = [open(), open()]
    const step = await ask(first, "Weather?")
    step.think("hm")
    step.use("weather")
    const last = await backend.call()
    const before = "reasoning:hm|tool-weather:sun in Oslo"
    last.say("Sun")
    const reloaded = open()
    await shows([first, second, reloaded], "streaming", "Weather?", `${before}|Sun`)
    await server.crash(() => last.say("ny"))
    last.finish()
    const tabs = [first, second, reloaded, open()]
    await shows(tabs, "ready", "Weather?", `${before}|Sunny`)
    const stored = JSON.stringify(await backend.store.load(id))
    for (const { messages } of tabs) assert.equal(JSON.stringify(messages), stored)
    assert.ok(backend.requests.every(({ method }) => method !== "PATCH"))
    assert.deepEqual(backend.errors, [])
  })

  test("a stop in any tab ends the answer and a silent model", async (t) => {
    const { open, ask } = await start(t)
    const tabs = [open(), open()]
    const expected = []
    for (const stopping of tabs) {
      const call = await ask(tabs[0], "Hi")
      call.say("a")
      expected.push("Hi", "a")
      await shows(tabs, "streaming", ...expected)
      await stopping.stop()
      await shows(tabs, "ready", ...expected)
      await until(() => call.abortSignal.aborted)
    }
  })

  test("a stop before the backend has responded ends the answer", async (t) => {
    const { backend, open, ask } = await start(t)
    const chat = open({ sync: false })
    backend.intercept = ({ method }) => (method === "POST" ? chat.stop() : undefined)
    const call = await ask(chat, "Hi")
    await until(() => call.abortSignal.aborted)
  })

  test("a page that leaves does not stop the answer", async (t) => {
    const { open, ask } = await start(t)
    const [first, second] = [open(), open()]
    const call = await ask(first, "Hi")
    call.say("a")
    await shows([second], "streaming", "Hi", "a")
    second.leave()
    await shows([second], "ready", "Hi", "a")
    call.say("b")
    call.finish()
    await shows([first], "ready", "Hi", "ab")
  })

  test("resumeStream replays a running answer, even if it is called twice", async (t) => {
    const { backend, open, ask } = await start(t)
    const first = open({ sync: false })
    const call = await ask(first, "Hi")
    call.say("a")
    await shows([first], "streaming", "Hi", "a")
    const resumed = open({ sync: false, messages: first.messages })
    for (const _ of [1, 2]) {
      void resumed.resumeStream()
      await shows([resumed], "streaming", "Hi", "a")
    }
    // The answer ends while a third call waits for the backend.
    backend.intercept = () => shows([first], "ready", "Hi", "ab")
    void resumed.resumeStream()
    call.say("b")
    call.finish()
    await shows([first, resumed], "ready", "Hi", "ab")
    const late = open({ sync: false })
    await late.resumeStream()
    await shows([late], "ready")
  })

  test("a message that goes on after a tool of the page is whole in each tab", async (t) => {
    const { backend, open, ask } = await start(t)
    const first = open({ sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithToolCalls })
    const step = await ask(first, "Go?")
    step.use("confirm")
    await shows([first], "ready", "Go?", "tool-confirm:input-available")
    await first.addToolOutput({ tool: "confirm", toolCallId: "confirm", output: "yes" })
    const last = await backend.call()
    last.say("Go")
    const second = open()
    await shows([first, second], "streaming", "Go?", "tool-confirm:yes|Go")
    last.finish()
    const toolCalls = []
    const later = open({ onToolCall: (call) => toolCalls.push(call) })
    await shows([first, second, later], "ready", "Go?", "tool-confirm:yes|Go")
    assert.deepEqual(toolCalls, [])
  })

  test("tool results from three tabs start the model once", async (t) => {
    const { backend, open, ask } = await start(t)
    const tabs = ["a", "b", "c"].map((output, index) =>
      open({
        sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithToolCalls,
        onToolCall({ toolCall: { toolCallId } }) {
          void tabs[index].addToolOutput({ tool: "confirm", toolCallId, output })
        },
      }),
    )
    const step = await ask(tabs[0], "Go?")
    step.say("Hm")
    await shows(tabs, "streaming", "Go?", "Hm")
    step.use("confirm")
    const last = await backend.call()
    last.say("Go")
    await until(() => tabs.every(({ messages }) => shown(messages)[1].endsWith("|Go")))
    last.finish()
    const stored = () => backend.store.load(tabs[0].id).then(shown)
    await until(async () => (await stored())[1].endsWith("|Go"))
    await shows(tabs, "ready", ...(await stored()))
    assert.deepEqual(backend.waitingCalls, [])
  })

  test("a stop from another tab causes no automatic request", async (t) => {
    const { backend, open, ask } = await start(t)
    const sendAutomaticallyWhen = () => true
    const [first, second] = [open({ sendAutomaticallyWhen }), open({ sendAutomaticallyWhen })]
    const call = await ask(first, "Hi")
    call.say("a")
    await shows([first, second], "streaming", "Hi", "a")
    // The second tab stops reading at once, and gets this from the store.
    backend.intercept = async ({ method }) => {
      if (method !== "DELETE") return
      call.say("b")
      await shows([first], "streaming", "Hi", "ab")
    }
    await second.stop()
    await shows([first, second], "ready", "Hi", "ab")
    assert.equal(backend.requests.filter(({ method }) => method === "POST").length, 1)
  })

  test("the stop that @ai-sdk/react 4 makes on unmount does not end the answer", async (t) => {
    const { backend, open, ask } = await start(t)
    const [first, second] = [open(), open()]
    const unmount = (chat) => {
      void chat.stop()
      chat.leave()
    }
    backend.intercept = ({ method }) => (method === "POST" ? unmount(first) : undefined)
    const call = await ask(first, "Hi")
    call.say("a")
    await shows([second], "streaming", "Hi", "a")
    unmount(second)
    const returned = open()
    await shows([returned], "streaming", "Hi", "a")
    call.say("b")
    call.finish()
    await shows([returned], "ready", "Hi", "ab")
    assert.ok(backend.requests.every(({ method }) => method !== "DELETE"))
  })

  test("a regenerated answer replaces the old one, and two answers stay stored", async (t) => {
    const { backend, bucket, id, open, converse } = await start(t)
    const [first, second] = [open(), open()]
    await converse(first, "1", "one")
    await shows([second], "ready", "1", "one")
    await converse(second, "2", "two")
    await shows([first], "ready", "1", "one", "2", "two")
    void first.regenerate()
    const call = await backend.call()
    call.say("again")
    call.finish()
    await shows([first, second, open()], "ready", "1", "one", "2", "again")
    const answers = () => all(bucket.list({ prefix: `answer-${id}` }))
    await until(async () => (await answers()).length === 2)
    await backend.store.delete(id)
    await shows([first, second], "ready")
    assert.deepEqual([await answers(), await backend.store.load(id)], [[], []])
  })

  test("a new question stops the running answer", async (t) => {
    const { open, ask } = await start(t)
    const [first, second] = [open(), open({ sync: false })]
    const old = await ask(first, "1")
    old.say("one")
    await shows([first], "streaming", "1", "one")
    const call = await ask(second, "2")
    call.say("two")
    await shows([first], "streaming", "1", "one", "2", "two")
    await shows([second], "streaming", "2", "two")
    await until(() => old.abortSignal.aborted)
    call.finish()
  })

  test("a question before the chat has loaded keeps the stored messages", async (t) => {
    const { open, converse } = await start(t)
    await converse(open({ sync: false }), "1", "one")
    const hasty = open()
    await converse(hasty, "2", "two")
    await shows([hasty, open()], "ready", "1", "one", "2", "two")
  })

  test("an error of the model is the chat's error, and the next question works", async (t) => {
    const { open, ask, converse } = await start(t)
    const chat = open()
    const call = await ask(chat, "1")
    call.say("o")
    await shows([chat], "streaming", "1", "o")
    call.fail(new Error("secret"))
    await shows([chat], "error", "1", "o")
    assert.doesNotMatch(chat.error.message, /secret/)
    await converse(chat, "2", "two")
    await shows([chat, open()], "ready", "1", "o", "2", "two")
  })

  test("the sync retries a 502 of the backend, sends its headers, and reports a 403 until it ends", async (t) => {
    const { backend, open, converse } = await start(t)
    await converse(open({ sync: false }), "1", "one")
    const statuses = [502, 502]
    backend.intercept = () => statuses[0] && new Response(null, { status: statuses.shift() })
    const chat = open({ transport: { headers: async () => ({ "x-user": "ada" }) } })
    await shows([chat], "ready", "1", "one")
    assert.equal(backend.requests.at(-1).headers.get("x-user"), "ada")
    backend.intercept = () => new Response(null, { status: 403 })
    const refused = open()
    await until(() => refused.syncError?.status === 403)
    backend.intercept = () => undefined
    await shows([refused], "ready", "1", "one")
    assert.equal(refused.syncError, undefined)
  })

  test("the backend refuses ids that could name another stream", async (t) => {
    const { backend } = await start(t)
    for (const query of [
      "",
      "id=a/b",
      "id=a.b",
      "id=a&id=b",
      "id=a&answer=../x",
      "id=a&known=../x",
    ]) {
      assert.equal((await fetch(`${backend.api}?${query}`)).status, 400)
    }
    const body = JSON.stringify({ id: "a.b", messages: [] })
    assert.equal((await fetch(backend.api, { method: "POST", body })).status, 400)
  })
})
