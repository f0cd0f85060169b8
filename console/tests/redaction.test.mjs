import assert from "node:assert/strict"
import { test } from "node:test"
import { MASKED, redact, SECRET } from "../../tests/support/redact.mjs"
import { AUTH, follow, JSON_TYPE, press, ROOT_KEY, sees, setUp, shows, until } from "./support.mjs"

test("an open view shows a redaction and goes on, and the audit log has it", async (t) => {
  const { page, open, send, server } = await setUp(t, ...AUTH)
  const contents = page.locator(".messages .content")
  await send("PUT", "/demo/a", [SECRET])
  await open("/demo/a")
  await shows(contents, `"${SECRET}"`)
  const draft = page.getByLabel("Message", { exact: true })
  await draft.fill("2")
  await redact(`${server.url}/demo/a`, { token: ROOT_KEY })
  await sees(page, "Text in this stream was redacted.")
  assert.equal(await draft.inputValue(), "2")
  await press(page, "Append")
  await shows(contents, `"${MASKED}"`, "2")
  assert.deepEqual((await page.getByRole("alert").allTextContents()).filter(Boolean), [])

  await follow(page, "Audit log")
  const record = page.getByRole("row").filter({ hasText: "redact_stream" })
  assert.match(await record.textContent(), /applied/)
  assert.doesNotMatch(await record.textContent(), /\[object/)
})

test("an open chat shows the redaction of its answer, running or complete", async (t) => {
  const { page, open, send, server } = await setUp(t)
  const [answer, prose] = ["/demo/answer-7.a", page.locator(".prose")]
  const token = (text) => ({ type: "token", text })
  await send("PUT", answer, [{ type: "start" }, token(SECRET)])
  await send("PUT", "/demo/chat-7", { answer: "a" })
  await open("/demo/chat-7")
  await shows(prose, SECRET)
  await redact(server.url + answer)
  await shows(prose, MASKED)
  const end = { type: "end", reason: "complete" }
  const closing = { ...JSON_TYPE, "stream-closed": "true" }
  await send("POST", answer, [token(` and ${SECRET}`), end], closing)
  await shows(prose, `${MASKED} and ${SECRET}`)
  await sees(page, "Answer is complete")
  await redact(server.url + answer)
  await shows(prose, `${MASKED} and ${MASKED}`)
  assert.deepEqual((await page.getByRole("alert").allTextContents()).filter(Boolean), [])
  await send("DELETE", answer)
  await sees(page, "Answer does not exist")
})

test("an open dialog drops a redacted message, and the error that quotes it", async (t) => {
  const { page, open, send, server } = await setUp(t)
  const pool = "/-/subscriptions/demo/mailer"
  await send("PUT", pool, { type: "pool", pattern: "mail-*" })
  await send("PUT", "/demo/mail-1", [SECRET])
  for (const worker of ["a", "b"]) {
    const [{ lease }] = (await send("POST", `${pool}/claim`, { worker, limit: 1 })).json().wakes
    await send("POST", `${pool}/ack`, { lease, done: true, error: `Error: ${SECRET}` })
  }
  await open(pool)
  await press(page, "Skip this message…")
  await shows(page.locator("dialog pre"), `"${SECRET}"`)
  await redact(`${server.url}/demo/mail-1`)
  await sees(page.getByRole("dialog"), "redacted or deleted meanwhile")
  await until(async () => !(await page.locator("body").textContent()).includes(SECRET))
})
