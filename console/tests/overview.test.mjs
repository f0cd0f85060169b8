import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { test } from "node:test"
import { promisify } from "node:util"
import {
  clipboard,
  follow,
  inBothModes,
  inspect,
  panel,
  press,
  ROOT_KEY,
  range,
  sees,
  setUp,
  shows,
  submit,
  until,
} from "./support.mjs"

const run = promisify(execFile)
const env = { ...process.env, STREAM_AUTH: `Bearer ${ROOT_KEY}` }

inBothModes(test, "the commands of an empty server lead to a message", async ({ page, open }) => {
  await open("/")
  await sees(page, "Nothing is in it yet")
  const commands = []
  for (const step of [0, 1]) {
    await press(page.locator(".steps > li").nth(step), "Copy")
    commands.push(await clipboard(page))
  }
  assert.ok(!commands.join().includes(ROOT_KEY))
  await run("bash", ["-ec", commands.join("\n")], { env })
  await shows(page.locator("h1"), "All is well")
  await follow(page, "demo/hello")
  await shows(page.locator(".messages .content"), '{"text":"first words"}')
})

test("the root leads to the console, whose plots move under load", async (t) => {
  const { page, server } = await setUp(t)
  await page.goto(server.url)
  await sees(page, "Create a stream")
  await inspect(page, "empty")
  await submit(page, "New stream", { Name: "first" }, "Create stream")
  await sees(page, "This stream is empty")
  await follow(page, "Overview")

  const bench = ["bench", "append", "--url", server.url, "--connections", "2", "--seconds", "120"]
  const running = run(process.env.HEADWATER_BINARY, bench)
  const line = page.locator(".plot path:not([class])").first()
  const drawn = new Set()
  await until(async () => {
    if (/^[1-9]/.test(await page.locator(".plot b").first().textContent()))
      drawn.add(await line.getAttribute("d"))
    return drawn.size >= 2
  })
  running.child.kill("SIGINT")
  await running.catch((error) => assert.equal(error.code, 130))
  await inspect(page, "overview")
  const plots = page.getByRole("slider")
  await plots.press("Home")
  assert.match(await plots.getAttribute("aria-valuetext"), /^\d\d:\d\d:\d\d: Messages/)
  await plots.press("End")
  assert.match(await plots.getAttribute("aria-valuetext"), /^now: /)
})

test("a limit that was reached replaces the good news, a wrong request does not", async (t) => {
  const { page, open, send } = await setUp(t, "--max-streams", "1")
  await send("PUT", "/demo/a")
  await assert.rejects(send("GET", "/demo/none"))
  await open("/")
  await sees(panel(page, "Errors in 15 minutes"), "STREAM_NOT_FOUND")
  await shows(page.locator("h1"), "All is well")
  await assert.rejects(send("PUT", "/demo/b"))
  await shows(page.locator("h1"), "A limit was reached: STREAM_LIMIT")
  await follow(page, "Buckets")
  await shows(page.locator(".health"), "Limit reached")
})

inBothModes(test, "refusals are shown as text, even on an empty server", async (setting) => {
  const { page, open, send } = setting
  await assert.rejects(send("PUT", "/demo/runs%2F1?secret=1"))
  await open("/")
  const refusals = panel(page, "Latest refusals")
  await sees(refusals.getByRole("row", { name: "PUT /demo/runs%2F1 400" }), "/v1/stream")

  await send("PUT", "/demo/a")
  for (const no of range(5, Number)) await assert.rejects(send("GET", `/demo/missing-${no}`))
  await assert.rejects(send("PUT", "/demo/b", "", { "stream-ttl": "<img src=x>" }))
  await sees(page, "All is well")
  await sees(refusals, "<img src=x>")
  await refusals.getByRole("button", { name: "older refusals" }).click()
  await sees(refusals, "PUT /demo/runs%2F1")
  assert.doesNotMatch(await refusals.textContent(), /secret/)
  await inspect(page, "refusals")
})

test("pending messages are mentioned before they count as a problem", async (t) => {
  const { page, open } = await setUp(t)
  await page.route("**/-/stats*", async (route) => {
    const stats = await (await route.fetch()).json()
    await route.fulfill({ json: { ...stats, oldest_pending_ms: 20_000 } })
  })
  await open("/")
  await sees(page, "have been pending for 20 s")
  await page.getByRole("link", { name: "Check the subscriptions" }).click()
  await shows(page.locator("h1"), "Subscriptions")
  await page.unrouteAll({ behavior: "ignoreErrors" })
})

test("a full or hung disk, a waiting subscription and a missing owner are reported", async (t) => {
  const { page, open } = await setUp(t)
  await page.route("**/-/stats*", async (route) => {
    const stats = await (await route.fetch()).json()
    const trouble = { status: "disk_full", commit_age_ms: 120_000, oldest_pending_ms: 600_000 }
    await route.fulfill({ json: { ...stats, ...trouble } })
  })
  await open("/")
  await shows(
    page.locator("h1, .problems h2"),
    "The disk is full: writes are refused",
    "A commit has not ended for 2 min",
    "A subscription is 10 min behind",
  )
  await inspect(page, "trouble")
  await page.getByLabel("Theme").selectOption("dark")
  await page.reload()
  await sees(page, "The disk is full")
  await until(() => page.evaluate(() => getComputedStyle(document.body).colorScheme === "dark"))
  const body = JSON.stringify({ code: "UNAVAILABLE", detail: "No owner." })
  await page.route("**/-/stats*", (it) =>
    it.fulfill({ status: 503, contentType: "application/problem+json", body }),
  )
  await shows(page.locator(".health, h1"), "No status", "The server does not report its status")
  await page.unrouteAll({ behavior: "ignoreErrors" })
})
