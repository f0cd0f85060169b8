import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { browser, press, range, sees, setUp, shows, until } from "./support.mjs"

const MESSAGES_PER_SECOND = 50_000
const BATCH = MESSAGES_PER_SECOND / 50
const SECONDS = Number(process.env.TAIL_SECONDS ?? 8)

/** Processor seconds of the whole browser, and the bytes that only the page's process has. */
async function usage() {
  const session = await browser.newBrowserCDPSession()
  const { processInfo } = await session.send("SystemInfo.getProcessInfo")
  const bytes = Math.max(...processInfo.filter(({ type }) => type === "renderer").map(ownBytes))
  assert.ok(bytes > 0, "no renderer runs")
  return { seconds: processInfo.reduce((sum, process) => sum + process.cpuTime, 0), bytes }
}

/** 0 for a process that has ended since it was listed, such as a spare renderer. */
function ownBytes({ id }) {
  try {
    return 1024 * (/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${id}/status`, "utf8"))?.[1] ?? 0)
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes(error.code)) return 0
    throw error
  }
}

test("50,000 messages a second leave the page usable, below half a core and 200 MB", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/fast")
  await open("/demo/fast")
  await sees(page, "This stream is empty")
  const batch = JSON.stringify(range(BATCH, (no) => ({ hPa: 1013 + no / 10, sensor: "tunnel-7" })))
  let sent = 0
  /** Appends at the rate until `task` has ended. */
  async function during(task) {
    let isDone = false
    const done = task.finally(() => {
      isDone = true
    })
    for (let due = performance.now(); !isDone; sent += BATCH) {
      await send("POST", "/demo/fast", batch)
      due += (1000 * BATCH) / MESSAGES_PER_SECOND
      await sleep(Math.max(0, due - performance.now()))
    }
    await done
  }
  async function use() {
    await sees(page, "Following, with gaps")
    await press(page, "Delete…")
    await press(page.getByRole("dialog"), "Cancel")
  }
  await during(use())

  const [before, began, sentBefore] = [await usage(), performance.now(), sent]
  await during(sleep(SECONDS * 1000))
  const [after, seconds] = [await usage(), (performance.now() - began) / 1000]
  const cores = (after.seconds - before.seconds) / seconds
  t.diagnostic(
    `${Math.round((sent - sentBefore) / seconds)} a second: ${cores.toFixed(2)} cores, ${Math.round(after.bytes / 1e6)} MB`,
  )
  assert.ok(cores < 0.5 && after.bytes < 200e6)

  await send(
    "POST",
    "/demo/fast",
    range(2000, (no) => ({ no })),
  )
  sent += 2000
  // Rows and gaps account for each message since the first row.
  await shows(page.locator("summary .at:first-child").last(), `#${(sent - 1).toLocaleString("en")}`)
  await shows(page.locator(".tools h2"), "Following, with gaps")
  await press(page, "Pause")
  await sees(page, "left out to keep up")
  const rows = await page.locator(".messages > :is(details, .gap)").allTextContents()
  assert.ok(rows.length <= 500)
  let next
  for (const row of rows) {
    const number = Number(/[\d,]+/.exec(row)[0].replaceAll(",", ""))
    if (row.startsWith("#")) assert.equal(number, next ?? number)
    next = row.startsWith("#") ? number + 1 : next && next + number
  }
  await press(page.locator(".gap").last(), "Read them")
  await until(async () => (await page.locator("summary").count()) === 100)
})
