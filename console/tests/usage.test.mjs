import assert from "node:assert/strict"
import { test } from "node:test"
import {
  AUTH,
  follow,
  inspect,
  press,
  sees,
  setUp,
  shows,
  signIn,
  submit,
  TEXT_TYPE,
} from "./support.mjs"

test("the operator edits the limits of a bucket, and its customer sees the usage", async (t) => {
  const { page, open, send } = await setUp(t, ...AUTH, "--max-bucket-streams", "4")
  const cells = (name) => page.getByRole("row", { name }).getByRole("cell")
  await send("PUT", "/demo/a", "0123456789", TEXT_TYPE)
  await send("GET", "/demo/a")
  await open("/demo")
  await follow(page, "Usage and limits")
  await shows(cells("Streams"), "Streams", "1", "4 (default)", "25 %")
  await sees(page, "10 B appended and 10 B read")

  await submit(page, "Edit limits…", { Streams: "1", "Stored bytes": "many" }, "Save limits")
  await sees(page.getByRole("alert"), "Stored bytes must be a whole number")
  await page.getByLabel("Stored bytes").fill("20")
  await send("PATCH", "/-/limits/demo", { max_live_readers: 7 })
  await press(page, "Save limits")
  await shows(cells("Streams"), "Streams", "1", "1", "limit reached")
  await shows(cells("Live readers"), "Live readers", "0", "7", "0 %")
  await inspect(page, "usage")
  await submit(page, "Edit limits…", { Streams: "" }, "Save limits")
  await shows(cells("Streams"), "Streams", "1", "4 (default)", "25 %")

  const { token } = (await send("POST", "/-/keys", { scopes: ["demo:admin"] })).json()
  await press(page, "Sign out")
  await signIn(page, token)
  await open("/-/usage/demo")
  await shows(cells("Stored bytes"), "Stored bytes", "10 B", "20 B", "50 %")
  assert.equal(await page.getByRole("button", { name: "Edit limits…" }).count(), 0)
})
