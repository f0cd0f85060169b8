import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { setUp, shows, until } from "./support.mjs"

test("the reference's EventSource resumes after a refusal and kill -9", async (t) => {
  const { server, open, bucket } = await setUp(t)
  const reference = readFileSync(new URL("../../docs/http.md", import.meta.url), "utf8")
  const blocks = [...reference.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, code]) => code)
  const code = blocks.find((block) => block.includes("new EventSource"))
  const page = await open("")
  await page.setContent("<body></body>")
  const refused = page.waitForResponse((response) => response.url().includes("live=sse"))
  const surroundings = `
    console.log = (data) => document.body.append(...JSON.parse(data).map(({ text }) => text ?? ""))`
  const onTestServer = code.replace("http://127.0.0.1:4437/demo/orders", "/demo/answer-1")
  assert.notEqual(onTestServer, code)
  await page.addScriptTag({ content: `${surroundings}\n${onTestServer}` })
  assert.equal((await refused).status(), 404)
  const answer = await bucket.stream("answer-1").create()
  await answer.append([{ type: "start" }, { type: "token", text: "one " }])
  await shows(page, "body", "one ")
  await server.crash()
  await answer.close({ type: "token", text: "two" })
  await shows(page, "body", "one two")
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
