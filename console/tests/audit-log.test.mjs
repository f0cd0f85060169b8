import assert from "node:assert/strict"
import { test } from "node:test"
import { AUTH, follow, inspect, press, range, sees, setUp, shows, signIn } from "./support.mjs"

test("the audit log shows who has deleted a stream, with labels as text", async (t) => {
  const { page, open, send, server } = await setUp(t, ...AUTH)
  const column = (number) => page.locator(`tbody td:nth-child(${number})`)
  async function search(text) {
    await page.getByLabel("Bucket, or bucket/stream").fill(text)
    await press(page, "Search")
  }
  const label = "<img src=x onerror=alert(1)>\u202e"
  const key = (await send("POST", "/-/keys", { label, scopes: ["demo:delete"] })).json()
  await send("PUT", "/demo/100%2541", "1")
  await send("DELETE", "/demo/100%2541", undefined, { authorization: `Bearer ${key.token}` })
  assert.equal((await fetch(`${server.url}/shop`, { method: "DELETE" })).status, 401)
  await open("/-/buckets")
  await follow(page, "Audit log")
  await shows(column(2), "delete_bucket", "delete_stream", "create_key", "create_bucket")
  await shows(column(3), "refused UNAUTHORIZED", "applied", "applied", "applied")
  await inspect(page, "audit-log")

  await search("demo/100%41 ")
  await page.reload()
  await shows(column(5), `api_key ${key.key_id} <img src=x onerror=alert(1)>U+202E`)
  assert.equal(await column(5).locator("bdi").count(), 3)
  await search("x")
  await sees(page.getByRole("alert"), "a bucket id must have")

  await Promise.all(range(97, (number) => send("PUT", `/bucket-${number}`)))
  await search("")
  await press(page, "Next page")
  await shows(column(5), "local")
  assert.ok(await page.getByRole("button", { name: "Next page" }).isDisabled())

  await press(page, "Sign out")
  await signIn(page, key.token)
  await sees(page, "read the audit log")
})
