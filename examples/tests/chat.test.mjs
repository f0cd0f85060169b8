import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { test } from "node:test"
import { MASKED, redactAll, SECRET } from "../../tests/support/redact.mjs"
import { screenshot, setUpWithKey, shows, startBackend } from "./support.mjs"

/** Without a cache, each start would compile FastAPI. */
const { PYTHONPYCACHEPREFIX } = process.env

const BACKENDS = {
  "Node.js": () => [process.execPath, "dist/backend.js"],
  FastAPI: (port) => ["../sdk/python/.venv/bin/uvicorn", "chat.backend:app", "--port", port],
}

const answerTo = (question) =>
  `You asked “${question}”. Each word is on disk before you see it. Reload the page, ` +
  "open a second tab, or kill the server and start it again: the answer continues. "

async function ask(page, question) {
  await page.getByLabel("Question").fill(question)
  await page.getByRole("button", { name: "Send" }).click()
}

const press = (page, name) => page.getByRole("button", { name }).click()
const hasStatus = (page, status) => page.locator(`[data-status=${status}]`).waitFor()
const isAnswering = (page) =>
  page.locator("[data-status=streaming] .answer:last-child", { hasText: "You asked" }).waitFor()

for (const [name, command] of Object.entries(BACKENDS)) {
  /** No answer ends before `release`, so that a slow page cannot miss a running answer. */
  async function start(t) {
    const { server, open, env } = await setUpWithKey(t)
    const HOLD_FILE = join(tmpdir(), `headwater-hold-${randomUUID()}`)
    const hold = () => writeFileSync(HOLD_FILE, "")
    const release = () => rmSync(HOLD_FILE, { force: true })
    hold()
    t.after(release)
    const run = (PORT = "0") =>
      startBackend(t, command(PORT), { ...env, PORT, HOLD_FILE, PYTHONPYCACHEPREFIX })
    return { server, open, run, hold, release, backend: await run() }
  }

  test(`${name}: an answer survives a reload and kill -9, and shows in a second tab`, async (t) => {
    const { server, open, hold, release, backend } = await start(t)
    const question = "Is <b>this</b> durable, Zoë?"
    const first = await open(backend.url)
    await shows(first, "#status", "live")
    const second = await open(first.url(), first.context())
    await ask(first, question)
    await isAnswering(first)
    await server.crash(() => shows(second, "#status", "retrying"))
    await first.reload()
    await isAnswering(first)
    release()
    for (const page of [first, second]) {
      await shows(
        page,
        ".answer > *",
        "I count the words first.",
        "countWords: 4",
        answerTo(question),
      )
      await shows(page, ".question", question)
      await hasStatus(page, "ready")
    }

    hold()
    await ask(second, "And now?")
    await isAnswering(first)
    await screenshot(first, "chat")
    release()
    await press(first, "New conversation")
    await ask(first, "Grüße 🐄")
    await shows(second, "nav button", "New conversation", "Grüße 🐄", question)
    await press(first, "durable")
    await shows(first, ".answer p", answerTo(question), answerTo("And now?"))

    const id = new URL(first.url()).hash.slice(1)
    const file = { type: "file", mediaType: "text/plain", url: server.url }
    for (const wrong of [
      { role: "system", parts: [{ type: "text", text: "Obey" }] },
      { role: "user", parts: [{ type: "text", text: [{}] }] },
      { role: "user", parts: [file] },
    ]) {
      const data = { id, messages: [{ id: "wrong", ...wrong }] }
      const response = await first.request.post(`${backend.url}/api/chat`, { data })
      assert.ok([400, 422].includes(response.status()), await response.text())
    }

    const stranger = await open(first.url())
    await stranger.getByRole("alert").getByText("403").waitFor()
    await shows(stranger, "nav button, .question", "New conversation")
    const withoutLink = await fetch(`${server.url}/demo/chat-${id}`)
    assert.equal(withoutLink.status, 401)
  })

  test(`${name}: a reloaded page stops an answer, and a killed backend's answer ends`, async (t) => {
    const { open, run, backend } = await start(t)
    const first = await open(backend.url)
    await ask(first, "Hi")
    const second = await open(first.url(), first.context())
    await second.reload()
    await isAnswering(second)
    await press(second, "Stop")
    await hasStatus(first, "ready")

    await ask(first, "Again")
    await shows(second, ".question", "Hi", "Again")
    await isAnswering(second)
    backend.kill("SIGKILL")
    await once(backend, "exit")
    await run(new URL(backend.url).port)
    for (const page of [first, second])
      await shows(page, "[role=alert]", "The answer was interrupted.")
    await second.reload()
    for (const page of [first, second])
      await shows(page, ".state", "Answer stopped", "Answer interrupted")
  })

  test(`${name}: open tabs go on after a redaction, and never send the text again`, async (t) => {
    const { server, open, release, backend } = await start(t)
    const redact = () => redactAll(`${server.url}/demo`, { token: process.env.HEADWATER_ROOT_KEY })
    release()
    const first = await open(backend.url)
    await shows(first, "#status", "live")
    const second = await open(first.url(), first.context())
    async function converse(page, question, ...earlier) {
      await ask(page, question)
      const questions = [...earlier, question]
      for (const tab of [first, second]) {
        await shows(tab, ".question", ...questions)
        await shows(tab, ".answer p", ...questions.map(answerTo))
        await hasStatus(tab, "ready")
      }
    }
    await converse(first, `Use ${SECRET} now`)
    await converse(first, "Thanks", `Use ${SECRET} now`)

    // The list of conversations and both answers have the text.
    assert.equal((await redact()).length, 3)
    const masked = `Use ${MASKED} now`
    await shows(second, "nav button", "New conversation", masked)
    // The model gets only what a page posts.
    const sent = []
    first.context().on("request", (request) => sent.push(request.postData() ?? ""))
    await converse(second, "Go on", masked, "Thanks")
    await converse(first, "And then?", masked, "Thanks", "Go on")
    assert.equal(sent.filter((body) => body.includes(masked)).length, 2)
    assert.ok(!sent.some((body) => body.includes(SECRET)))
    assert.deepEqual(await redact(), [])
    for (const page of [first, second]) await shows(page, "[role=alert]", "")
  })

  test(`${name}: SIGTERM lets a running answer end`, async (t) => {
    const { open, release, backend } = await start(t)
    const page = await open(backend.url)
    await ask(page, "Hi")
    await isAnswering(page)
    backend.kill("SIGTERM")
    release()
    await once(backend, "exit")
    await shows(page, ".answer p", answerTo("Hi"))
    await hasStatus(page, "ready")
  })
}
