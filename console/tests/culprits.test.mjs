// The console names the message, the alarm or the bucket that is at fault, and no other.

import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:http"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { follow, inspect, panel, press, range, sees, setUp, shows, until } from "./support.mjs"

const POOL = "/-/subscriptions/demo/mailer"
const DEFINITION = { type: "pool", pattern: "mail-*", lease_ttl_ms: 600_000 }

const headlines = (page) => page.locator(".failure > p")
const skipButtons = (page) => page.getByRole("button", { name: /Skip|Clear/ })
const column = (page, name, title) => panel(page, name).locator(`[data-title="${title}"]`)

/** Ends the turn of the next ready stream. */
async function finishNext(send, outcome) {
  const claimed = await send("POST", `${POOL}/claim`, { worker: "worker-7", limit: 1 })
  await send("POST", `${POOL}/ack`, {
    lease: claimed.json().wakes[0].lease,
    done: true,
    ...outcome,
  })
}

test("beside a busy worker, only the bad message is ever named as stuck", async (t) => {
  const { page, open, send, server } = await setUp(t)
  await send("PUT", POOL, DEFINITION)
  await send("PUT", "/demo/mail-slow", [])
  await send("PUT", "/demo/mail-ada", range(100, Number))
  // After each failure, a slow job takes the worker's only handler until the test ends that job.
  const slowJobs = []
  const stop = new AbortController()
  async function handle({ id, messages }) {
    if (id === "mail-slow") return new Promise((end) => slowJobs.push(end))
    if (!messages.includes(37)) return
    await send("POST", "/demo/mail-slow", "0")
    throw new Error("no address")
  }
  const pool = new Headwater(server.url).bucket("demo").subscription("mailer")
  const working = pool.work(handle, { signal: stop.signal, onError() {} })
  try {
    await open(POOL)
    for (const first of [0, 31, 34, 37]) {
      await until(() => slowJobs.length > 0)
      await shows(headlines(page), `mail-ada has failed once, in a batch from #${first}`)
      await sees(panel(page, "Retried streams"), `the message at #${first} may be good`)
      await sees(panel(page, "Retried streams"), "waiting for a worker")
      assert.equal(await skipButtons(page).count(), 0)
      if (first === 0) await inspect(page, "failed-batch")
      slowJobs.pop()()
    }
    await until(() => slowJobs.length > 0)
    await shows(headlines(page), "mail-ada is stuck at #37")
    await inspect(page, "bad-message")
    await press(page, "Skip this message…")
    const dialog = page.getByRole("dialog")
    await shows(dialog.locator("pre"), "37")
    await sees(dialog, "has failed alone. It may be good all the same")
    await press(dialog, "Skip this message")
    await dialog.waitFor({ state: "detached" })
    slowJobs.pop()()
    await shows(column(page, "All streams", "Pending"), "nothing", "nothing")
  } finally {
    stop.abort()
    for (const end of slowJobs) end()
    await working
  }
})

test("the streams of a dead worker wait for another one, and are not stuck", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", POOL, DEFINITION)
  await send("PUT", "/demo/mail-limited", [1])
  await finishNext(send, { retry_after_ms: 3_600_000 })
  await send("PATCH", POOL, { lease_ttl_ms: 1000 })
  for (const name of ["a", "b"]) await send("PUT", `/demo/mail-${name}`, [1])
  // A real worker could lose so short a lease before it dies, and would then claim a second one.
  const workAndDie = () => send("POST", `${POOL}/claim`, { worker: "worker-8", limit: 10 })
  await workAndDie()
  await open(POOL)
  const waiting = "waiting for a worker"
  await shows(column(page, "Active streams", "State"), waiting, waiting, "delayed")
  await shows(headlines(page), "mail-limited is delayed by its handler at #0")
  await sees(page, "check that your workers are running")
  await inspect(page, "dead-worker")

  await workAndDie()
  const failing = panel(page, "Failing streams")
  await shows(
    headlines(failing),
    "mail-a keeps losing its worker",
    "mail-b keeps losing its worker",
  )
  await failing.getByRole("button", { name: "Skip the first message…" }).first().click()
  await sees(page.getByRole("dialog"), "fails all its streams, so the message at #0 may be good")
  await inspect(page, "doubtful-skip")
})

test("a new message is not blamed for the failures of an alarm", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", POOL, DEFINITION)
  await send("PUT", "/demo/mail-1", [])
  await send("POST", `${POOL}/seek`, { cursors: [{ stream: "mail-1", record: 0, alarm_at_ms: 1 }] })
  for (const _ of [1, 2]) await finishNext(send, { error: "Error: no such order" })
  await open(POOL)
  await shows(headlines(page), "mail-1 is stuck at its alarm")
  await send("POST", "/demo/mail-1", "1")
  await shows(headlines(page), "mail-1 keeps failing")
  await sees(panel(page, "Failing streams"), "the message at #0 may be good")
})

test("one late alarm among 3,000 is on the first page, and a name finds a stream", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", POOL, DEFINITION)
  for (const hundred of range(30, Number)) {
    const names = range(100, (number) => `mail-${String(100 * hundred + number).padStart(4, "0")}`)
    await Promise.all(names.map((name) => send("PUT", `/demo/${name}`, [])))
    const timeOf = (name) => Date.now() + (name === "mail-2599" ? -600_000 : 86_400_000)
    const cursors = names.map((stream) => ({ stream, offset: "now", alarm_at_ms: timeOf(stream) }))
    await send("POST", `${POOL}/seek`, { cursors })
  }
  await open(POOL)
  await shows(column(page, "Active streams", "Stream"), "mail-2599")
  await sees(panel(page, "Active streams"), /^1\d min late$/)
  await inspect(page, "late-alarm")

  const [all, names] = [panel(page, "All streams"), column(page, "All streams", "Stream")]
  const search = all.getByLabel("Name begins with")
  await search.fill("mail-2599 ")
  await shows(names, "mail-2599")
  await sees(all, /^1\d min late$/)
  assert.equal(await all.getByRole("button", { name: "Next page" }).count(), 0)
  await search.fill("mail-1")
  await shows(names.first(), "mail-1000")
  await press(all, "Next page")
  await shows(names.first(), "mail-1100")
  await search.fill("mail-00000")
  await sees(all, "no stream whose name begins like this")
})

test("the overview leads to the bucket whose webhook fails, and to one that is behind", async (t) => {
  const { page, open, send } = await setUp(t)
  const receiver = createServer((_, response) => response.writeHead(500).end())
  await once(receiver.listen(0, "127.0.0.1"), "listening")
  t.after(() => receiver.close().closeAllConnections())
  const webhook = { url: `http://127.0.0.1:${receiver.address().port}/` }
  await send("PUT", POOL, DEFINITION)
  for (const bucket of ["shop", "tenant"]) await send("PUT", `/${bucket}`)
  await send("PUT", "/-/subscriptions/tenant/unattended", DEFINITION)
  await send("PUT", "/tenant/mail-1", [1])
  await send("PUT", "/-/subscriptions/shop/hook", { type: "webhook", pattern: "*", webhook })
  await send("PUT", "/shop/order-1", [1])
  // The test does not wait until the overview mentions a backlog.
  await page.route("**/-/stats*", async (route) => {
    const stats = await (await route.fetch()).json()
    const oldest_pending_ms = Math.max(stats.oldest_pending_ms, 11_000)
    await route.fulfill({ json: { ...stats, oldest_pending_ms } })
  })
  await open("/")
  await shows(page.locator("h1"), "Workers or webhooks fail at 1 stream")
  await inspect(page, "failing-webhook")
  await follow(page, "1 failing stream in shop")
  await sees(page.getByRole("row", { name: "hook" }), "500")
  await follow(page, "Overview")
  await follow(page, "Check the subscriptions")
  await sees(page, "unattended")
  await page.unrouteAll({ behavior: "ignoreErrors" })
})
