import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { DIST, screenshot, setUp, shows, until } from "./support.mjs"

/** The stand-in repeats the question, so this answer lasts longer than a test waits. */
const LONG_QUESTION = "a ".repeat(900)

const answerTo = (question) =>
  `You asked “${question}”. This is a stand-in, not a language model. Each word is on disk ` +
  "before you see it. Reload the page, open a second tab, or kill the server and start it again: " +
  "the answer continues, and no word is lost or repeated. Press Stop to end it early. "

function startWorker(t, server) {
  const options = { env: { STREAM_URL: server.url }, stdio: ["ignore", "pipe", "inherit"] }
  const worker = spawn(process.execPath, [join(DIST, "worker.js")], options)
  const output = []
  worker.stdout.on("data", (chunk) => output.push(chunk))
  t.signal.addEventListener("abort", () => worker.kill("SIGKILL"))
  return Object.assign(worker, { prints: (text) => until(() => output.join("").includes(text)) })
}

async function ask(page, question) {
  await page.getByLabel("Question").fill(question)
  await page.getByRole("button", { name: "Send" }).click()
  await page.locator(".question", { hasText: question }).waitFor()
}

const isAnswering = (page) => page.locator(".answer:not([data-end])", { hasText: "You" }).waitFor()
const endsWith = (page, reason) => page.locator(`.answer[data-end=${reason}]`).waitFor()

test("an answer survives a reload and kill -9, and shows in a second tab", async (t) => {
  const { server, open } = await setUp(t)
  const question = "Is <b>this</b> durable, Zoë?"
  const first = await open("chat/")
  await ask(first, question)
  const worker = startWorker(t, server)
  await isAnswering(first)
  // The paused worker keeps the answer open, however slow the browser is.
  worker.kill("SIGSTOP")
  await first.reload()
  const second = await open(first.url(), first.context())
  await Promise.all([first, second].map(isAnswering))
  await server.crash(async () => {
    worker.kill("SIGCONT")
    await shows(first, "#status", "retrying")
  })
  for (const page of [first, second]) {
    await endsWith(page, "complete")
    await shows(page, ".answer", answerTo(question))
    await shows(page, "#status", "live")
  }
  await ask(second, "And a second question?")
  await isAnswering(first)
  await screenshot(first, "chat")
})

test("a second tab stops an answer, and a killed worker's answer gets an end", async (t) => {
  const { server, open } = await setUp(t)
  const worker = startWorker(t, server)
  const first = await open("chat/")
  await ask(first, LONG_QUESTION)
  const second = await open(first.url(), first.context())
  await isAnswering(second)
  await second.getByRole("button", { name: "Stop" }).click()
  await endsWith(first, "stopped")
  await worker.prints("stopped")
  assert.ok(await first.locator("#stop").isDisabled())

  await ask(first, `again ${LONG_QUESTION}`)
  await isAnswering(first)
  worker.kill("SIGKILL")
  startWorker(t, server)
  await endsWith(second, "interrupted")
})

test("conversations are listed by their last question", async (t) => {
  const { open } = await setUp(t)
  const page = await open("")
  const go = (name) =>
    Promise.all([page.waitForEvent("load"), page.getByRole("link", { name }).click()])
  await go("Chat")
  await ask(page, "Grüße 🐄")
  await go("New conversation")
  await ask(page, "<i>Second</i>")
  await shows(page, "#list a", "<i>Second</i>", "Grüße 🐄")
  await go("Grüße")
  await page.getByRole("button", { name: "Stop" }).click()
  await ask(page, "More")
  await shows(page, ".question", "Grüße 🐄", "More")
  await shows(page, "#list a", "Grüße 🐄", "<i>Second</i>")
})

test("the guide's EventSource resumes after a refusal and kill -9", async (t) => {
  const { server, open, bucket } = await setUp(t)
  const guide = readFileSync(new URL("../../docs/guides/ai-answers.md", import.meta.url), "utf8")
  const page = await open("")
  await page.setContent("<body></body>")
  const refused = page.waitForResponse((response) => response.url().includes("live=sse"))
  await page.addScriptTag({ content: /^```js\n(.*?)^```$/ms.exec(guide)[1] })
  assert.equal((await refused).status(), 404)
  const answer = await bucket.stream("answer-1").create()
  await answer.append([{ type: "start" }, { type: "token", text: "one " }])
  await shows(page, "body", "one ")
  await server.crash()
  await answer.close({ type: "token", text: "two" })
  await shows(page, "body", "one two")
  await page.addScriptTag({ content: 'follow("/demo/answer-1?with=query")' })
  await shows(page, "body", "one twoone two")
})

test("EventSource starts on a trimmed log at oldest, and resumes after kill -9", async (t) => {
  const { server, open, bucket } = await setUp(t)
  const log = await bucket.stream("log").create({ retentionRule: "max-messages=2" })
  await log.append([1, 2, 3, 4])
  await until(async () => (await log.head()).snapshotIsPlaceholder)
  const page = await open("")
  await page.setContent("<body></body>")
  await page.evaluate(() => {
    const events = new EventSource("/demo/log?offset=oldest&live=sse")
    events.addEventListener("data", ({ data }) => document.body.append(...JSON.parse(data)))
  })
  await shows(page, "body", "34")
  await server.crash()
  await log.append([5])
  await shows(page, "body", "345")
})

test("the README's EventSource resumes after kill -9", async (t) => {
  const { server, open, bucket } = await setUp(t)
  const readme = readFileSync(new URL("../../README.md", import.meta.url), "utf8")
  const code = /^```js\n(.*?)^```$/ms.exec(readme)[1]
  const greetings = await bucket.stream("greetings", { contentType: "text/plain" }).create()
  await greetings.append(["hello"])
  const page = await open("")
  await page.setContent("<body></body>")
  await page.addScriptTag({ content: code.replace("http://127.0.0.1:4437", server.url) })
  await shows(page, "body", "hello")
  await server.crash()
  await greetings.append([" world"])
  await shows(page, "body", "hello world")
})
