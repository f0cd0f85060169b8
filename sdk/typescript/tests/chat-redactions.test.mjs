// After a redaction, a chat goes on, and no page sends the removed text again.

import assert from "node:assert/strict"
import { describe, test } from "node:test"
import { MASKED, redactAll, SECRET } from "../../../tests/support/redact.mjs"
import { breakAfter, openProxy } from "../../scenarios/tests/proxy.mjs"
import { shown } from "./chat-backend.mjs"
import { shared, shows, start } from "./chat-pages.mjs"
import { until } from "./support.mjs"

const { server } = shared

async function begin(t, url) {
  const chat = await start(t, server, url)
  /** Returns the streams of the chat that had the text. */
  async function redact(text) {
    const options = { text, token: process.env.HEADWATER_ROOT_KEY }
    const prefixes = [`chat-${chat.id}`, `answer-${chat.id}`]
    const found = prefixes.map((prefix) => redactAll(`${server.url}/demo`, { ...options, prefix }))
    return (await Promise.all(found)).flat()
  }
  /** Answers the next call of the model, and checks its prompt and all streams. */
  async function answersCleanly(page, ...expected) {
    const call = await chat.backend.call()
    assert.deepEqual(
      call.prompt.map(({ content }) => content[0].text),
      expected,
    )
    call.say("done")
    call.finish()
    await until(() => page.status === "ready")
    assert.deepEqual(await redact(), [])
  }
  return { ...chat, redact, answersCleanly }
}

describe("after a redaction", { concurrency: 4 }, () => {
  test("open tabs ask without the text, and then show the masks", async (t) => {
    const { open, converse, redact, answersCleanly } = await begin(t)
    const [laptop, phone] = [open(), open()]
    await converse(laptop, SECRET, `Not ${SECRET}`)
    await converse(laptop, "2", "two")
    await shows([laptop, phone], "ready", SECRET, `Not ${SECRET}`, "2", "two")
    assert.equal((await redact()).length, 2)
    const history = [MASKED, `Not ${MASKED}`, "2", "two", "3"]
    void laptop.sendMessage({ text: "3" })
    await answersCleanly(laptop, ...history)
    await shows([laptop, phone], "ready", ...history, "done")
    void phone.sendMessage({ text: "4" })
    await answersCleanly(phone, ...history, "done", "4")
  })

  test("a regeneration sends the masked question", async (t) => {
    const { open, converse, redact, answersCleanly } = await begin(t)
    const page = open()
    await converse(page, SECRET, "one")
    await redact()
    void page.regenerate()
    await answersCleanly(page, MASKED)
    await shows([page], "ready", MASKED, "done")
  })

  test("an edit that is stored in the chat's stream is masked at once", async (t) => {
    const { backend, id, open, converse, redact, answersCleanly } = await begin(t)
    const [laptop, phone] = [open(), open()]
    await converse(laptop, "1", "one")
    const [question, answer] = laptop.messages
    laptop.messages = [{ ...question, parts: [{ type: "text", text: SECRET }] }, answer]
    await until(async () => shown(await backend.store.load(id))[0] === SECRET)
    await shows([phone], "ready", SECRET, "one")
    assert.equal((await redact()).length, 1)
    await shows([laptop, phone], "ready", MASKED, "one")
    void phone.sendMessage({ text: "2" })
    await answersCleanly(phone, MASKED, "one", "2")
  })

  test("a running answer goes on in all tabs", async (t) => {
    const { open, ask, redact } = await begin(t)
    const [laptop, phone] = [open(), open()]
    const call = await ask(laptop, SECRET)
    call.say("a")
    await shows([laptop, phone], "streaming", SECRET, "a")
    await redact()
    call.say("b")
    await shows([laptop, phone], "streaming", SECRET, "ab")
    call.finish()
    await shows([laptop, phone], "ready", MASKED, "ab")
    assert.deepEqual(await redact(), [])
  })

  test("a page without a sync does not take the masks for an edit", async (t) => {
    const { open, converse, redact, answersCleanly } = await begin(t)
    const page = open({ sync: false })
    await converse(page, SECRET, `"ü"\n${SECRET}`)
    await redact(`ü\\"\\n${SECRET}`)
    await redact()
    const history = [MASKED, `"xxxxxx${MASKED}`, "2"]
    void page.sendMessage({ text: "2" })
    await answersCleanly(page, ...history)
    void page.sendMessage({ text: "3" })
    await answersCleanly(page, ...history, "done", "3")
  })

  test("neither does one that has its messages from the backend's render", async (t) => {
    const { backend, id, open, converse, redact, answersCleanly } = await begin(t)
    await converse(open(), SECRET, "one")
    const page = open({ sync: false, messages: await backend.store.load(id) })
    await redact()
    void page.sendMessage({ text: "2" })
    await answersCleanly(page, MASKED, "one", "2")
  })

  test("a question that was under way is sent again without the text", async (t) => {
    const { backend, open, converse, redact, answersCleanly } = await begin(t)
    const page = open()
    await converse(page, SECRET, "one")
    backend.intercept = async ({ method }) => {
      if (method !== "POST") return
      backend.intercept = () => undefined
      await redact()
    }
    void page.sendMessage({ text: "2" })
    await answersCleanly(page, MASKED, "one", "2")
  })

  test("a backend does not store the text of its earlier load again", async (t) => {
    const { backend, id, open, converse, redact } = await begin(t)
    await converse(open({ sync: false }), SECRET, `Not ${SECRET}`)
    const question = { id: "own", role: "user", parts: [{ type: "text", text: "2" }] }
    const outdated = [...(await backend.store.load(id)), question]
    await redact()
    const request = new Request("http://127.0.0.1/", { method: "POST" })
    const response = await backend.store.respond(id, outdated, async function* () {}, request)
    assert.equal(response.status, 200)
    assert.deepEqual(shown(await backend.store.load(id)), [MASKED, `Not ${MASKED}`, "2"])
    assert.deepEqual(await redact(), [])
  })

  test("a load that it interrupts begins again", async (t) => {
    const proxy = await openProxy(t, server.url)
    const { backend, id, open, converse, redact } = await begin(t, proxy.url)
    await converse(open({ sync: false }), SECRET, "one")
    // A bootstrap that breaks off goes on with a second request.
    const faults = proxy.inject(
      /\/bootstrap/,
      breakAfter(-3, () => redact()),
    )
    assert.deepEqual(shown(await backend.store.load(id)), [MASKED, "one"])
    assert.deepEqual(faults, [])
  })
})
