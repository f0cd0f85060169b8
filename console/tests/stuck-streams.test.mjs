// An operator finds out why a pool fails, and moves its cursors.

import assert from "node:assert/strict"
import { test } from "node:test"
import {
  AUTH,
  follow,
  inspect,
  JSON_TYPE,
  offset,
  panel,
  press,
  range,
  sees,
  setUp,
  shows,
  submit,
  TEXT_TYPE,
  until,
} from "./support.mjs"

const POOL = "/-/subscriptions/demo/mailer"
const ERROR = "TypeError: <b>no address</b>"

const STALLS_FOR_LONGEST_DELAY = 8

const mails = (count) => range(count, (number) => ({ mail: number }))

/** A server with a pool for `mail-*`, and the requests of its workers. */
async function setUpPool(t, ...flags) {
  const setup = await setUp(t, ...flags)
  const { send, page } = setup
  await send("PUT", POOL, { type: "pool", pattern: "mail-*", lease_ttl_ms: 600_000 })
  const linkOf = async (name) =>
    (await send("GET", POOL)).json().streams.find(({ path }) => path === name)
  const seek = (stream, to) => send("POST", `${POOL}/seek`, { cursors: [{ stream, ...to }] })
  const claim = async () =>
    (await send("POST", `${POOL}/claim`, { worker: "worker-7", limit: 1 })).json().wakes[0]
  const finish = ({ lease }, outcome) =>
    send("POST", `${POOL}/ack`, { lease, done: true, ...outcome })
  const outcomes = {}
  /** The only ready stream fails until its delay is a minute. Earlier ones fail again with it. */
  async function fail(error = ERROR, retry_after_ms = undefined) {
    for (let stalls = 0; stalls < STALLS_FOR_LONGEST_DELAY; stalls++) {
      await send("PATCH", POOL, { retry_now: true })
      const claimed = await send("POST", `${POOL}/claim`, { worker: "worker-7", limit: 10 })
      for (const wake of claimed.json().wakes) {
        const { path } = wake.streams[0]
        outcomes[path] ??= { error, retry_after_ms }
        await finish(wake, outcomes[path])
      }
    }
  }
  return { ...setup, dialog: page.getByRole("dialog"), linkOf, seek, claim, finish, fail }
}

const hasFocus = (page) => page.evaluate(() => document.activeElement !== document.body)

test("a stuck stream shows its error and its message, and the keyboard skips that", async (t) => {
  const { page, dialog, open, send, linkOf, seek, fail } = await setUpPool(t, ...AUTH)
  await send("PUT", "/demo/mail-1", mails(400))
  await seek("mail-1", { record: 150 })
  await fail()
  await open("/")
  await shows(page.locator("h1"), "Workers or webhooks fail at 1 stream")
  await inspect(page, "failing-overview")
  await follow(page, "1 failing stream in demo")
  await follow(page, "mailer")
  const failing = panel(page, "Failing streams")
  for (const text of ["is stuck at #150", ERROR, "worker-7", '"mail": 150', "250 messages since"]) {
    await sees(failing, text)
  }
  await sees(failing, "after a delay")
  // The overview reports a subscription by this figure.
  assert.ok((await send("GET", "/-/stats")).json().oldest_pending_ms > 0)
  await inspect(page, "stuck-pool")
  await press(page, "Retry now")
  await sees(panel(page, "Progress"), "waiting for a worker")
  await until(() => hasFocus(page))

  await follow(failing, "mail-1")
  await sees(panel(page, "Subscription"), "mailer is stuck at #150")
  await sees(panel(page, "Messages"), "#150 to 249")
  await sees(panel(page, "Subscription"), '"mail": 150')
  await inspect(page, "stuck-stream")
  await page.getByRole("button", { name: "Skip this message…" }).press("Enter")
  for (const text of ["skips 1 message, at #150", '"mail": 150', ERROR, "No other stream fails"]) {
    await sees(dialog, text)
  }
  await shows(dialog.locator(":focus"), "Cancel")
  await inspect(page, "skip")
  await page.keyboard.press("Shift+Tab")
  await page.keyboard.press("Enter")
  await sees(panel(page, "Subscription"), "is at #151, with 249 messages pending")
  assert.equal((await linkOf("mail-1")).acked_record, 151)
  await until(() => hasFocus(page))
})

test("a stream that waits for a rate limit comes after a stuck one", async (t) => {
  const { page, dialog, open, send, fail } = await setUpPool(t)
  await send("PUT", "/demo/mail-1", mails(1))
  await fail("RetryAfter: the handler has asked for a delay of 1 h", 3_600_000)
  await send("PUT", "/demo/mail-2", mails(1))
  await fail()
  await open(POOL)
  await shows(
    page.locator(".failure > p"),
    "mail-2 is stuck at #0",
    "mail-1 is delayed by its handler at #0",
  )
  await shows(panel(page, "Failing streams").getByRole("link"), "mail-2")
  await page.getByRole("button", { name: "Skip the first message…" }).click()
  await sees(dialog, "has only asked for a delay, so the message at #0 may be good")
})

test("an error is not shown beside the message of a later position", async (t) => {
  const { page, open, send, seek, fail } = await setUpPool(t)
  await send("PUT", "/demo/mail-1", mails(2))
  await fail()
  const json = (await send("GET", `${POOL}?active=true`)).json()
  await page.route(/active=true/, (route) => route.fulfill({ json }))
  await seek("mail-1", { record: 1 })
  await open(POOL)
  await sees(panel(page, "Failing streams"), "The cursor has just moved")
})

test("a pool names its bucket, and says that no worker takes its streams", async (t) => {
  const { page, open, send, fail } = await setUpPool(t)
  await send("PUT", "/demo/mail-1", mails(1))
  await open(POOL)
  await sees(page, "check that your workers are running")
  await fail(ERROR.repeat(20))
  await follow(page, "Subscriptions of demo")
  const state = page.getByText("failed", { exact: true })
  assert.equal(await state.evaluate((it) => it.getClientRects().length), 1, "a word has one line")
})

test("a skip warns of other failures, and changes nothing if the cursor has moved", async (t) => {
  const { page, dialog, open, send, linkOf, seek, fail } = await setUpPool(t)
  await send("PUT", "/demo/mail-1", "one", TEXT_TYPE)
  for (const text of ["two", "three"]) await send("POST", "/demo/mail-1", text, TEXT_TYPE)
  await fail()
  await send("PUT", "/demo/mail-2", [1])
  await fail()
  await open(POOL)
  await page.getByRole("button", { name: "Skip this message…" }).first().click()
  await shows(dialog.locator("pre"), "one")
  await sees(dialog, "1 other stream fails too")
  await seek("mail-1", { offset: offset(3) })
  await shows(panel(page, "Failing streams").getByRole("link", { includeHidden: true }), "mail-2")
  await press(dialog, "Skip this message")
  await sees(dialog, "The cursor has moved meanwhile")
  assert.equal((await linkOf("mail-1")).acked_offset, offset(3))
  await press(dialog, "Show the first pending message")
  await shows(dialog.locator("pre"), "two")
  await sees(dialog, "No attempt has failed there, so the message at byte 3 may be good")
  await press(dialog, "Skip it anyway")
  await until(async () => (await linkOf("mail-1")).acked_offset === offset(6))

  await dialog.waitFor({ state: "detached" })
  const row = panel(page, "All streams").getByRole("row", { name: "mail-1" })
  await press(row, "Replay…")
  await press(dialog, "Move the cursor")
  await sees(dialog, "gets 2 messages again")
  await dialog.getByLabel("From").fill("4")
  await press(dialog, "Move the cursor")
  await sees(dialog, "byte 4 is inside the message at byte 3")
})

test("alarms show their times, and one that keeps failing can be cleared", async (t) => {
  const { page, dialog, open, send, linkOf, seek, fail } = await setUpPool(t)
  const alarms = { "mail-1": Date.now() - 36_000_000, "mail-2": Number.MAX_SAFE_INTEGER }
  for (const [name, alarm_at_ms] of Object.entries(alarms)) {
    await send("PUT", `/demo/${name}`, mails(3))
    await seek(name, { offset: "now", alarm_at_ms })
  }
  await fail()
  await open(POOL)
  await sees(panel(page, "Progress"), "2 alarms; the oldest is 10 h late")
  await sees(panel(page, "All streams").getByRole("row", { name: "mail-2" }), "255479")
  for (const text of ["is stuck at its alarm", ERROR]) {
    await sees(panel(page, "Failing streams"), text)
  }
  await inspect(page, "stuck-alarm")
  await press(page, "Clear this alarm…")
  await sees(dialog, "This clears the alarm of")
  await press(dialog, "Clear this alarm")
  await until(async () => (await linkOf("mail-1")).alarm_at_ms === null)
  assert.equal((await linkOf("mail-1")).has_pending, false)
  await sees(panel(page, "Progress"), "1 alarm")
})

test("a seek counts the present messages, and goes exactly where it was confirmed", async (t) => {
  const { page, dialog, open, send, linkOf } = await setUpPool(t)
  // The names of the neighbours sort just before and after that of the stream.
  for (const name of ["mail-09", "mail-1", "mail-10"]) await send("PUT", `/demo/${name}`, [])
  await open(POOL)
  const row = page.getByRole("row").filter({ has: page.getByText("mail-1", { exact: true }) })
  await press(row, "Replay…")
  await send("POST", "/demo/mail-1", mails(1001))
  await dialog.getByLabel("From").fill("Now")
  await press(dialog, "Move the cursor")
  await sees(dialog, "never gets 1,001 messages")
  await send("POST", "/demo/mail-1", mails(5))
  await press(dialog, "Skip them")
  await sees(row, "5 messages")

  await press(row, "Replay…")
  await dialog.getByLabel("From").fill("#40")
  await press(dialog, "Move the cursor")
  await sees(dialog, "gets 961 messages again")
  await inspect(page, "replay")
  assert.equal((await linkOf("mail-1")).acked_record, 1001)
  await press(dialog, "Replay them")
  await sees(row, "#40")
})

test("a dialog stays while the worker finishes its stream", async (t) => {
  const { page, dialog, open, send, claim, finish } = await setUpPool(t)
  await send("PUT", "/demo/mail-1", [1])
  const wake = await claim()
  await open(POOL)
  await press(panel(page, "Active streams"), "Replay…")
  await dialog.getByLabel("From").fill("#0")
  await finish(wake, { acks: [{ stream: "mail-1", offset: wake.streams[0].tail_offset }] })
  await sees(page, "No worker has a stream")
  assert.equal(await dialog.getByLabel("From").inputValue(), "#0")
  await press(dialog, "Cancel")
  await dialog.waitFor({ state: "detached" })
  await until(() => hasFocus(page))
})

test("a narrow window shows the state and the error before the streams", async (t) => {
  const { page, open, send, fail } = await setUpPool(t)
  await send("PUT", "/demo/mail-stuck", [1])
  await fail()
  await Promise.all(range(101, (number) => send("PUT", `/demo/mail-${number}`, [])))
  await page.setViewportSize({ width: 390, height: 800 })
  await open(POOL)
  const error = panel(page, "Failing streams").getByText(ERROR)
  await error.waitFor()
  for (const shown of [panel(page, "Progress").getByText("failed", { exact: true }), error]) {
    assert.ok((await shown.boundingBox()).y < 800)
  }
  await page.getByRole("button", { name: "Next page" }).press("Enter")
  await page.locator("button:disabled", { hasText: "Next page" }).waitFor()
  await until(() => hasFocus(page))
})

test("a discard, a rule and a delete say what a subscription has not processed", async (t) => {
  const { page, dialog, open, send, seek } = await setUpPool(t)
  await send("PUT", "/demo/mail-1", mails(1400))
  await seek("mail-1", { record: 150 })
  await open("/demo/mail-1")
  await press(page, "Publish a snapshot…")
  const file = { name: "state", mimeType: JSON_TYPE["content-type"], buffer: Buffer.from("{}") }
  await dialog.getByLabel("File").setInputFiles(file)
  await dialog.getByLabel("It covers").fill("#1,000")
  await press(dialog, "Publish snapshot")

  await submit(page, "Change the rule…", { Rule: "max-messages=1200" }, "Set rule")
  await sees(dialog, "“mailer” has not processed 50 messages that would be discarded")
  await sees(dialog, "waits for subscriptions for up to an hour")
  await press(dialog, "Cancel")
  await press(page, "Delete…")
  await sees(dialog, "“mailer” has not processed 1,250 messages of this stream")
  await press(dialog, "Cancel")
  await press(page, "Discard the 1,000 messages that it covers…")
  await sees(dialog, "“mailer” has not processed 850 messages that would be discarded")
  await inspect(page, "unprocessed")
  await press(dialog, "Discard them")
  await page.getByRole("button", { name: "that it covers" }).waitFor({ state: "detached" })
  await until(() => hasFocus(page))
})

test("the icon keeps its address in each view", async (t) => {
  const { page, open, server } = await setUpPool(t)
  await open("/")
  await follow(page.getByRole("navigation"), "Subscriptions")
  await follow(page, "mailer")
  const address = await page.locator("link[rel=icon]").evaluate((link) => link.href)
  assert.equal(address, `${server.url}/-/console/icon.svg`)
})
