// A chat has one history, whatever a page has missed or changed.

import assert from "node:assert/strict"
import { describe, test } from "node:test"
import { lastAssistantMessageIsCompleteWithApprovalResponses } from "ai"
import { answerState, HeadwaterChatTransport } from "headwater-client/ai"
import { shown } from "./chat-backend.mjs"
import { POST } from "./chat-chunks.mjs"
import { shows, start } from "./chat-pages.mjs"
import { all, until } from "./support.mjs"

const question = (id) => ({ id, role: "user", parts: [{ type: "text", text: id }] })
const confirm = (chat, toolCallId, output) =>
  chat.addToolOutput({ tool: "confirm", toolCallId, output })

/** Adds `stores`, and `openStale` for a page that learns of no further turn. */
async function begin(t) {
  const chat = await start(t)
  const stored = () => chat.backend.store.load(chat.id).then(shown)
  async function stores(...expected) {
    await until(async () => `${await stored()}` === `${expected}`).catch(() => {})
    assert.deepEqual(await stored(), expected)
  }
  function openStale() {
    let isAsleep = false
    async function fetchUnlessAsleep(url, init) {
      if (init.method === "POST") isAsleep = false
      const isLoad = !init.method && !`${url}`.includes("announce=") && page.status !== "submitted"
      const awake = () => until(() => !isAsleep || init.signal.aborted)
      if (isLoad) await awake()
      const response = await fetch(url, init)
      // A load that was under way when the page fell asleep can have a later turn.
      if (isLoad) await awake()
      return response
    }
    const page = chat.open({ transport: { fetch: fetchUnlessAsleep } })
    return Object.assign(page, { sleep: (asleep = true) => (isAsleep = asleep) })
  }
  return { ...chat, stores, openStale }
}

/** Holds the next POST. Resolves when it has arrived, with a function that lets it go on. */
function holdPost(backend) {
  return new Promise((arrived) => {
    backend.intercept = ({ method }) => {
      if (method !== "POST") return undefined
      backend.intercept = () => undefined
      return new Promise((resume) => arrived(() => resume()))
    }
  })
}

async function answer(backend, text) {
  const call = await backend.call()
  call.say(text)
  call.finish()
  return call
}

describe("a stale page", { concurrency: 4 }, () => {
  test("asks behind the turns that it has missed, and the model gets them", async (t) => {
    const { backend, open, openStale, converse } = await begin(t)
    const [laptop, phone] = [openStale(), open()]
    await converse(phone, "1", "one")
    await converse(phone, "2", "two")
    await shows([laptop], "ready", "1", "one", "2", "two")
    laptop.sleep()
    phone.messages = phone.messages.slice(0, 2)
    await converse(phone, "3", "three")
    void laptop.sendMessage({ text: "4" })
    const { prompt } = await answer(backend, "four")
    const texts = prompt.map(({ content }) => content[0].text)
    assert.deepEqual(texts, ["1", "one", "3", "three", "4"])
    await shows([laptop, phone], "ready", ...texts, "four")
  })

  for (const [name, change] of Object.entries({
    regenerate: (chat) => chat.regenerate(),
    edit: (chat) => chat.sendMessage({ text: "new", messageId: chat.messages[0].id }),
  })) {
    test(`cannot ${name} in front of a turn that it has missed`, async (t) => {
      const { backend, open, openStale, converse, stores } = await begin(t)
      const [laptop, phone] = [openStale(), open()]
      await converse(phone, "1", "one")
      await shows([laptop], "ready", "1", "one")
      laptop.sleep()
      await converse(phone, "2", "two")
      backend.intercept = ({ method }) =>
        method === "GET" ? new Response(null, { status: 401 }) : undefined
      await change(laptop)
      assert.equal(laptop.error.status, 401)
      backend.intercept = () => undefined
      await change(laptop)
      laptop.sleep(false)
      await shows([laptop], "error", "1", "one", "2", "two")
      assert.match(laptop.error.message, /changed on another device/)

      // The turn can also come while the request is under way.
      const held = holdPost(backend)
      const changed = change(laptop)
      const resume = await held
      await converse(phone, "3", "three")
      resume()
      await changed
      assert.equal(laptop.status, "error")
      await stores("1", "one", "2", "two", "3", "three")
    })
  }

  test("cannot regenerate in front of a missed answer whose question is removed", async (t) => {
    const { open, openStale, converse, stores } = await begin(t)
    const [laptop, phone] = [openStale(), open()]
    await converse(phone, "1", "one")
    await shows([laptop], "ready", "1", "one")
    laptop.sleep()
    await converse(phone, "2", "two")
    phone.messages = phone.messages.toSpliced(2, 1)
    await stores("1", "one", "two")
    void laptop.regenerate()
    await until(() => laptop.status === "error")
    laptop.sleep(false)
    await shows([laptop], "error", "1", "one", "two")
    await stores("1", "one", "two")
  })

  test("asks again if a turn or a change comes while its request is under way", async (t) => {
    const { backend, open, converse, stores } = await begin(t)
    const [first, second] = [open(), open()]
    await converse(first, "1", "one")
    let held = holdPost(backend)
    void first.sendMessage({ text: "3" })
    let resume = await held
    await converse(second, "2", "two")
    held = holdPost(backend)
    resume()
    resume = await held
    second.messages = second.messages.slice(2)
    await stores("2", "two")
    resume()
    await answer(backend, "three")
    await shows([first, second], "ready", "2", "two", "3", "three")
  })

  test("asks again if a change comes between its announcement and its read", async (t) => {
    const { backend, open, converse, stores } = await begin(t)
    let afterAnnouncement
    async function delaying(url, init) {
      const response = await fetch(url, init)
      if (`${url}`.includes("announce=")) await afterAnnouncement?.()
      return response
    }
    const [asker, other] = [open({ transport: { fetch: delaying } }), open()]
    await converse(other, "1", "one")
    await converse(other, "2", "two")
    other.messages = other.messages.slice(0, -1)
    await shows([asker], "ready", "1", "one", "2")
    afterAnnouncement = () => {
      afterAnnouncement = undefined
      other.messages = other.messages.slice(0, -1)
      return stores("1", "one")
    }
    void asker.sendMessage({ text: "3" })
    await until(() => backend.waitingCalls.length > 0 || asker.error)
    assert.ifError(asker.error)
    await answer(backend, "three")
    await shows([asker, other], "ready", "1", "one", "3", "three")
  })

  test("without a sync keeps unseen turns, and removes only what it had", async (t) => {
    const { backend, open, converse, stores } = await begin(t)
    const [bare, other] = [open({ sync: false }), open()]
    await converse(bare, "1", "one")
    await converse(bare, "2", "two")
    await converse(other, "3", "three")
    await bare.regenerate()
    assert.match(bare.error.message, /changed on another device/)
    bare.messages = bare.messages.slice(0, 2)
    await converse(bare, "4", "four")
    await stores("1", "one", "3", "three", "4", "four")

    const rendered = open({ sync: false, messages: await backend.store.load(bare.id) })
    void rendered.sendMessage({ text: "5", messageId: rendered.messages[2].id })
    await answer(backend, "five")
    await stores("1", "one", "5", "five")
  })

  test("shows the answer to a question whose response was lost, and asks only once", async (t) => {
    const { backend, open } = await begin(t)
    async function losing(url, init) {
      const response = await fetch(url, init)
      if (init.method === "POST") throw new TypeError("fetch failed")
      return response
    }
    const chat = open({ transport: { fetch: losing } })
    void chat.sendMessage({ text: "1" })
    await answer(backend, "one")
    await shows([chat], "ready", "1", "one")
    assert.deepEqual(backend.waitingCalls, [])
  })

  test("that announces nothing cannot undo a change", async (t) => {
    const { backend, id, open, ask, stores } = await begin(t)
    const chat = open()
    ;(await ask(chat, "1")).use("confirm")
    await shows([chat], "ready", "1", "tool-confirm:input-available")
    const post = (messages) =>
      fetch(backend.api, { method: "POST", body: JSON.stringify({ id, messages }) })
    const before = chat.messages
    await confirm(chat, "confirm", "yes")
    await stores("1", "tool-confirm:yes")
    assert.equal((await post([...before, question("2")])).status, 200)
    await answer(backend, "two")
    await shows([chat], "ready", "1", "tool-confirm:yes", "2", "two")
    const confirmed = chat.messages
    chat.messages = confirmed.slice(1)
    await stores("tool-confirm:yes", "2", "two")
    assert.equal((await post([...confirmed, question("3")])).status, 200)
    await answer(backend, "three")
    await stores("tool-confirm:yes", "2", "two", "3", "three")
  })

  test("that announces nothing is refused, but can regenerate", async (t) => {
    const { backend, bucket, id, open, converse, stores } = await begin(t)
    const chat = open()
    await converse(chat, "1", "one")
    await converse(chat, "2", "two")
    const post = (messages) =>
      fetch(backend.api, { method: "POST", body: JSON.stringify({ id, messages }) })
    assert.equal((await post([...chat.messages.slice(0, 2), question("3")])).status, 409)
    assert.equal((await all(bucket.list({ prefix: `answer-${id}` }))).length, 2)
    assert.equal((await post(chat.messages.slice(0, 1))).status, 200)
    await answer(backend, "again")
    await stores("1", "again")
  })
})

describe("a change of the page", { concurrency: 4 }, () => {
  test("is stored and shown in all tabs: a removal, an insertion, a move and metadata", async (t) => {
    const { backend, id, open, converse } = await begin(t)
    const [first, second] = [open(), open()]
    await converse(first, "1", "one")
    await converse(first, "2", "two")
    const [q1, a1, q2] = first.messages
    first.messages = [q2, q1, question("note"), a1]
    await shows([second], "ready", "2", "1", "note", "one")
    second.messages[3].metadata = { liked: true }
    second.messages = [...second.messages]
    await until(() => first.messages[3].metadata?.liked)
    assert.deepEqual((await backend.store.load(id))[3].metadata, { liked: true })
    second.messages = []
    second.leave()
    await shows([first], "ready")
  })

  test("is replaced by a later one that arrives before the response to its save", async (t) => {
    const { open, converse } = await begin(t)
    let canRespond = false
    async function delaying(url, init) {
      const response = await fetch(url, init)
      if (init.method === "PATCH") await until(() => canRespond)
      return response
    }
    const [slow, other] = [open({ transport: { fetch: delaying } }), open()]
    await converse(other, "1", "one")
    await shows([slow], "ready", "1", "one")
    const withText = ([first, ...rest], text) => [{ ...question(text), id: first.id }, ...rest]
    slow.messages = withText(slow.messages, "early")
    await shows([other], "ready", "early", "one")
    other.messages = [...withText(other.messages, "late"), question("2")]
    await shows([slow], "ready", "early", "one", "2")
    canRespond = true
    await shows([slow, other], "ready", "late", "one", "2")
  })

  test("removes an answer that useChat puts back before the response to the save", async (t) => {
    const { backend, open, ask, converse, stores } = await begin(t)
    let canRespond = false
    async function delaying(url, init) {
      const response = await fetch(url, init)
      const body = init.method === "PATCH" ? await new Response(init.body).text() : ""
      if (body.includes("remove")) await until(() => canRespond)
      return response
    }
    const chat = open({ transport: { fetch: delaying } })
    await converse(chat, "1", "one")
    ;(await ask(chat, "2")).use("confirm")
    await shows([chat], "ready", "1", "one", "2", "tool-confirm:input-available")
    await confirm(chat, "confirm", "yes")
    const held = holdPost(backend)
    const continued = chat.sendMessage()
    const resume = await held
    chat.messages = chat.messages.slice(0, 2)
    resume()
    await stores("1", "one")
    await answer(backend, "two")
    await continued
    canRespond = true
    await shows([chat], "ready", "1", "one")
    await stores("1", "one")
  })

  test("regenerates an answer that useChat puts back before the response", async (t) => {
    const { backend, open, stores } = await begin(t)
    const chat = open()
    const asked = chat.sendMessage({ text: "1" })
    const call = await backend.call()
    call.say("o")
    await shows([chat], "streaming", "1", "o")
    const held = holdPost(backend)
    const regenerated = chat.regenerate()
    const resume = await held
    call.say("ne")
    call.finish()
    await asked
    resume()
    await answer(backend, "again")
    await regenerated
    assert.deepEqual(shown(chat.messages), ["1", "again"])
    await stores("1", "again")
  })

  test("in onFinish is stored", async (t) => {
    const { backend, id, open, converse } = await begin(t)
    const chat = open({
      onFinish({ messages, message }) {
        chat.messages = [messages[0], { ...message, metadata: { seconds: 1 } }]
      },
    })
    await converse(chat, "1", "one")
    await until(async () => (await backend.store.load(id))[1].metadata?.seconds === 1)
  })

  test("right after a stop is stored", async (t) => {
    const { open, ask, converse, stores } = await begin(t)
    const chat = open()
    await converse(chat, "1", "one")
    ;(await ask(chat, "2")).say("t")
    await shows([chat], "streaming", "1", "one", "2", "t")
    void chat.stop()
    chat.messages = chat.messages.slice(0, 2)
    await stores("1", "one")
  })

  test("keeps the first result of a tool, even while the answer runs", async (t) => {
    const { open, openStale, ask, stores } = await begin(t)
    const [first, late] = [open(), openStale()]
    const call = await ask(first, "Pay")
    for (const id of ["rent", "power"]) call.call("confirm", id)
    const [isOpen, yes] = ["tool-confirm:input-available", "tool-confirm:yes"]
    await shows([first, late], "streaming", "Pay", `${isOpen}|${isOpen}`)
    await confirm(first, "rent", "yes")
    await shows([late], "streaming", "Pay", `${yes}|${isOpen}`)
    await shows([open()], "streaming", "Pay", `${yes}|${isOpen}`)
    late.sleep()
    call.finish("tool-calls")
    await shows([first, late], "ready", "Pay", `${yes}|${isOpen}`)
    await confirm(first, "power", "yes")
    await stores("Pay", `${yes}|${yes}`)
    await confirm(late, "power", "no")
    late.sleep(false)
    await shows([late, first, open()], "ready", "Pay", `${yes}|${yes}`)
  })

  test("corrects the output of a tool, unless it is a late result of a second tab", async (t) => {
    const { open, ask, stores } = await begin(t)
    const [first, second] = [open(), open()]
    ;(await ask(first, "Pay")).use("confirm")
    await shows([first, second], "ready", "Pay", "tool-confirm:input-available")
    await first.addToolOutput({ toolCallId: "confirm", state: "output-error", errorText: "down" })
    await shows([second], "ready", "Pay", "tool-confirm:output-error")
    await confirm(second, "confirm", "late")
    await shows([first, second], "ready", "Pay", "tool-confirm:output-error")
    await confirm(first, "confirm", "retried")
    await stores("Pay", "tool-confirm:retried")
    await shows([second], "ready", "Pay", "tool-confirm:retried")
    await confirm(second, "confirm", "corrected")
    await shows([first, second, open()], "ready", "Pay", "tool-confirm:corrected")
  })

  for (const sync of [true, false]) {
    test(`shortens the output of a tool for the model (with a sync: ${sync})`, async (t) => {
      const { backend, open, ask, stores } = await begin(t)
      const chat = open({ sync })
      ;(await ask(chat, "1")).use("weather")
      await answer(backend, "one")
      await shows([chat], "ready", "1", "tool-weather:sun in Oslo|one")
      const shorten = (part) => (part.output ? { ...part, output: "sun" } : part)
      const [asked, answered] = chat.messages
      chat.messages = [asked, { ...answered, parts: answered.parts.map(shorten) }]
      void chat.sendMessage({ text: "2" })
      const { prompt } = await answer(backend, "two")
      assert.equal(prompt.find(({ role }) => role === "tool").content[0].output.value, "sun")
      await stores("1", "tool-weather:sun|one", "2", "two")
      const [oldest] = await backend.store.history(chat.id)
      assert.deepEqual(shown(oldest), ["1", "tool-weather:sun in Oslo|one"])
    })
  }

  test("is stored if it approves a tool, and the last approval runs the tools once", async (t) => {
    const { backend, open, ask } = await begin(t)
    const sendAutomaticallyWhen = lastAssistantMessageIsCompleteWithApprovalResponses
    const first = open({ sendAutomaticallyWhen })
    const call = await ask(first, "Pay")
    for (const id of ["rent", "power"]) call.call("pay", id)
    call.finish("tool-calls")
    await shows([first], "ready", "Pay", "tool-pay:approval-requested|tool-pay:approval-requested")
    const approve = (chat, index) =>
      chat.addToolApprovalResponse({
        id: chat.messages[1].parts[index].approval.id,
        approved: true,
      })
    await approve(first, 1)
    const second = open({ sendAutomaticallyWhen })
    await shows([second], "ready", "Pay", "tool-pay:approval-responded|tool-pay:approval-requested")
    await approve(second, 2)
    await answer(backend, "Done")
    await shows([first, second, open()], "ready", "Pay", "tool-pay:paid|tool-pay:paid|Done")
    assert.deepEqual(backend.waitingCalls, [])
  })

  test("is reported if the route has no PATCH, and stored with the next question", async (t) => {
    const { backend, open, converse, stores } = await begin(t)
    backend.intercept = ({ method }) =>
      method === "PATCH" ? new Response(null, { status: 405 }) : undefined
    const chat = open()
    await converse(chat, "1", "one")
    chat.messages = []
    await until(() => chat.syncError)
    assert.match(chat.syncError.message, /has no PATCH/)
    await converse(chat, "2", "two")
    await stores("2", "two")
    await until(() => !chat.syncError)
  })

  test("is not stored if it belongs to a refused question, until that is asked again", async (t) => {
    const { backend, open, converse, stores } = await begin(t)
    const chat = open()
    await converse(chat, "1", "one")
    backend.intercept = ({ method }) =>
      method === "POST" ? new Response("No credit", { status: 402 }) : undefined
    await chat.sendMessage({ text: "2" })
    await shows([chat], "error", "1", "one", "2")
    assert.equal(chat.error.message, "No credit")
    chat.messages = chat.messages.slice(1)
    await stores("one")
    backend.intercept = () => undefined
    void chat.regenerate()
    await answer(backend, "two")
    await stores("one", "2", "two")
  })

  test("stores the initial messages that it builds on, which alone are not stored", async (t) => {
    const { backend, open, stores } = await begin(t)
    const chat = open({ messages: ["a", "b"].map(question) })
    await until(() => chat.isLoaded)
    await shows([chat], "ready", "a", "b")
    assert.ok(backend.requests.every(({ method }) => method === "GET"))
    chat.messages = chat.messages.slice(1)
    await stores("b")
  })

  test("is not mistaken in an answer that the page has asked for before its sync", async (t) => {
    const { backend, id, ask, open, stores } = await begin(t)
    const chat = open({ sync: false })
    const call = await ask(chat, "1")
    call.say("o")
    await shows([chat], "streaming", "1", "o")
    const transport = new HeadwaterChatTransport({ api: backend.api })
    await new Promise((onLoaded) => t.after(transport.sync(chat, { onLoaded })))
    call.say("ne")
    call.finish()
    await shows([chat], "ready", "1", "one")
    await backend.store.respond(id, [...chat.messages, question("2")], () => [], POST)
    await shows([chat], "ready", "1", "one", "2")
    await stores("1", "one", "2")
    assert.ok(backend.requests.every(({ method }) => method !== "PATCH"))
  })

  test("is stored if it removes a rendered message before the chat has loaded", async (t) => {
    const { backend, id, open, converse, stores } = await begin(t)
    await converse(open(), "1", "one")
    const chat = open({ messages: await backend.store.load(id) })
    chat.messages = chat.messages.slice(0, 1)
    await stores("1")
  })

  test("is not mistaken in an earlier message with an approval", async (t) => {
    const { backend, id, open, stores } = await begin(t)
    const approval = { id: "a", approved: true }
    const part = { type: "tool-pay", toolCallId: "pay", state: "approval-responded", approval }
    const messages = [question("1"), { id: "m", role: "assistant", parts: [part] }, question("2")]
    const expected = ["1", "tool-pay:approval-responded", "2", "two"]
    const chat = open()
    await backend.store.respond(
      id,
      messages,
      async function* () {
        yield { type: "text-start", id: "0" }
        yield { type: "text-delta", id: "0", delta: "two" }
        await shows([chat], "streaming", ...expected)
      },
      POST,
    )
    await shows([chat], "ready", ...expected)
    await stores(...expected)
    assert.deepEqual(backend.errors, [])
  })

  test("is stored if it comes with a question, of which the backend gets only the end", async (t) => {
    const { open, converse, stores } = await begin(t)
    const prepareSendMessagesRequest = ({ id, messages }) => ({
      body: { id, messages: messages.slice(-1) },
    })
    const chat = open({ transport: { prepareSendMessagesRequest } })
    for (const text of ["1", "2", "3"]) await converse(chat, text, `re ${text}`)
    chat.messages = chat.messages.toSpliced(2, 2)
    await converse(chat, "4", "re 4")
    await stores("1", "re 1", "3", "re 3", "4", "re 4")
  })

  test("leaves messages alone whose ids repeat", async (t) => {
    const { open, converse, stores } = await begin(t)
    const messages = ["a", "b", "c"].map(question)
    messages[2].id = "a"
    const chat = open({ messages })
    await converse(chat, "1", "one")
    chat.messages = chat.messages.slice(0, -1)
    await stores("a", "b", "c", "1")
  })

  test("is refused if it is malformed", async (t) => {
    const { backend, id } = await begin(t)
    const update = { type: "update", id: "a", members: { parts: [null] } }
    for (const changes of [{}, [{ type: "remove" }], [{ type: "insert", id: "a" }], [update]]) {
      const init = { method: "PATCH", body: JSON.stringify(changes) }
      assert.equal((await fetch(`${backend.api}?id=${id}`, init)).status, 400)
    }
  })
})

test("each page shows how each answer has ended, even after later turns", async (t) => {
  const { backend, id, open, ask, converse } = await begin(t)
  const [first, second] = [open(), open()]
  for (const end of [(call) => call.fail(new Error("overloaded")), () => first.stop()]) {
    const call = await ask(first, "Hi")
    call.say("half")
    await until(() => first.status === "streaming" && shown(first.messages).at(-1) === "half")
    await end(call)
    await until(() => first.status !== "streaming")
  }
  await ask(first, "Silent")
  await first.stop()
  await converse(first, "Hi", "whole")
  const states = (messages) => `${messages.map(answerState)}`
  const expected = "complete,failed,complete,stopped,stopped,complete,complete"
  for (const chat of [first, second, open()]) await until(() => states(chat.messages) === expected)
  assert.equal(states(await backend.store.load(id)), expected)
})
