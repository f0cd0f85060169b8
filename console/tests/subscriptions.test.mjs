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
  setUp,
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
    await sees(page.getByRole("table"), "1 message")
    // The field is filled in, so Enter must not confirm.
    await press(page, "Replay…")
    await shows(page.locator("dialog :focus"), "Cancel")
    await press(page, "Move the cursor")
    await sees(page.getByRole("dialog"), "gets 2 messages again")
    await press(page, "Replay them")
    await sees(page.getByRole("table"), "3 messages")
    assert.equal((await send("GET", path)).json().streams[0].acked_offset, offset(0))
    await inspect(page, "subscription")
    await submit(page, "Replay…", { From: "now" }, "Move the cursor")
    await sees(page.getByRole("dialog"), "never gets 3 messages")
    await press(page, "Skip them")
    await press(page, "Resume")
    await sees(panel(page, "Progress"), "active")
    assert.deepEqual(changes, [{ paused: true }, { paused: false }])
  },
)

test("a pool shows who holds each stream, and which stream is failing", async (t) => {
  const { page, open, send } = await setUp(t)
  const path = "/-/subscriptions/demo/agents"
  for (const name of ["held", "poison"]) await send("PUT", `/demo/inbox.${name}`, [1])
  await send("PUT", "/demo/inbox.idle", [])
  await send("PUT", path, { type: "pool", pattern: "inbox.*", lease_ttl_ms: 600_000 })
  const claim = async (worker) =>
    (await send("POST", `${path}/claim`, { worker, limit: 1 })).json().wakes[0]
  await claim("worker-1")
  for (const worker of ["worker-2", "worker-3"]) {
    await send("POST", `${path}/ack`, { lease: (await claim(worker)).lease, done: true })
  }
  await open("/")
  await follow(page.getByRole("navigation"), "Subscriptions")
  const row = page.getByRole("row", { name: "agents" })
  await sees(row, /"inbox.poison" has failed 2 times/)
  await shows(row.locator("[data-title=Leased]"), "1 stream")

  await follow(page, "agents")
  const active = panel(page, "Active streams")
  const column = (title) => active.locator(`[data-title="${title}"]`)
  await shows(column("Stream"), "inbox.poison", "inbox.held")
  await shows(column("State"), "failing", "running")
  await shows(column("Worker"), "none", "worker-1")
  await shows(column("Attempt"), "3", "1")
  await sees(column("Leased for"), /^\d+ (s|min)$/)
  await sees(panel(page, "All streams"), "inbox.idle")
  await inspect(page, "pool")

  await press(active.getByRole("row", { name: "inbox.held" }), "Replay…")
  await press(page, "Move the cursor")
  await press(page, "End the attempt")
  await shows(column("Stream"), "inbox.poison")
})
