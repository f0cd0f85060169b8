import assert from "node:assert/strict"
import { test } from "node:test"
import {
  doubleClick,
  follow,
  inBothModes,
  inspect,
  offset,
  panel,
  press,
  sees,
  shows,
  submit,
} from "./support.mjs"

inBothModes(
  test,
  "a subscription shows its backlog and error, pauses and replays",
  async ({ page, open, send }) => {
    const path = "/-/subscriptions/demo/mailer"
    await send("PUT", "/demo/mail-1", [1, 2])
    // Its wake stream is missing, so deliveries fail.
    await send("PUT", path, { type: "pull-wake", pattern: "mail-*", wake_stream: "wakes" })
    await send("POST", "/demo/mail-1", "3")
    const changes = []
    page.on("request", (it) => it.method() === "PATCH" && changes.push(it.postDataJSON()))
    await open("/")
    await follow(page.getByRole("navigation"), "Subscriptions")
    const row = page.getByRole("row", { name: "mailer" })
    await sees(row, "failed")
    await sees(row, /1 stream since \d+ \w+ \d{4}/)
    await sees(row, (await send("GET", path)).json().last_error)
    await doubleClick(row.getByRole("button", { name: /Pause|Resume/ }), () => sees(row, "paused"))
    await inspect(page, "subscriptions")

    await follow(page, "mailer")
    await sees(page.getByRole("table"), "2 B")
    // The field is filled in, so Enter must not confirm.
    await press(page, "Replay…")
    await shows(page.locator("dialog :focus"), "Cancel")
    await press(page, "Move the cursor")
    await sees(page.getByRole("table"), "6 B")
    assert.equal((await send("GET", path)).json().streams[0].acked_offset, offset(0))
    await inspect(page, "subscription")
    await submit(page, "Replay…", { From: "now" }, "Move the cursor")
    await sees(page.getByRole("dialog"), "never gets 6 B of pending messages")
    await press(page, "Skip them")
    await press(page, "Resume")
    await sees(panel(page, "Progress"), "active")
    assert.deepEqual(changes, [{ paused: true }, { paused: false }])
  },
)
