import assert from "node:assert/strict"
import { test } from "node:test"
import { MASKED, redact, SECRET } from "../../tests/support/redact.mjs"
import { AUTH, follow, ROOT_KEY, sees, setUp, shows } from "./support.mjs"

test("an open view shows a redaction and goes on, and the audit log has it", async (t) => {
  const { page, open, send, server } = await setUp(t, ...AUTH)
  const contents = page.locator(".messages .content")
  await send("PUT", "/demo/a", [SECRET])
  await open("/demo/a")
  await shows(contents, `"${SECRET}"`)
  await redact(`${server.url}/demo/a`, { token: ROOT_KEY })
  await sees(page, "Text in this stream was redacted.")
  await send("POST", "/demo/a", "2")
  await shows(contents, `"${MASKED}"`, "2")
  assert.deepEqual((await page.getByRole("alert").allTextContents()).filter(Boolean), [])

  await follow(page, "Audit log")
  const record = page.getByRole("row").filter({ hasText: "redact_stream" })
  assert.match(await record.textContent(), /applied/)
  assert.doesNotMatch(await record.textContent(), /\[object/)
})
