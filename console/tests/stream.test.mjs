import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import {
  clipboard,
  downloaded,
  follow,
  inBothModes,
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

const contents = (page) => page.locator(".messages .content")
const heading = (page) => page.locator(".tools h2")

async function goTo(page, text) {
  await page.getByLabel("Go to").fill(text)
  await page.keyboard.press("Enter")
}

/** Clicks at a share of a range of the timeline. */
async function clickIn(page, kind, share) {
  const range = page.locator(`.range.${kind}`)
  await range.click({ trial: true })
  const box = await range.boundingBox()
  await page.mouse.click(box.x + box.width * share, box.y + 5)
}

const event = (no) =>
  [
    { type: "step", n: no / 4 + 1, goal: "find late parcels" },
    { type: "tool_call", tool: "search_orders", args: { customer: 4100 + (no % 97), limit: 20 } },
    { type: "tool_result", ms: 12 + ((no * 37) % 888), rows: no % 21 },
    { type: "text", delta: "Two parcels left Rotterdam on time. " },
  ][no % 4]

/** 1,284 messages, of which 412 are discarded, with a snapshot at 900 and three forks. */
async function createRun(send) {
  const attrs = JSON.stringify({ title: "Late parcels", customer: 4182 })
  await send("PUT", "/demo/run", "", { ...JSON_TYPE, "stream-attrs": attrs })
  const producer = { "producer-id": "worker-3", "producer-epoch": "2", "producer-seq": "0" }
  await send("POST", "/demo/run", range(1284, event), { ...JSON_TYPE, ...producer })
  for (const [id, records] of Object.entries({ "first-try": 260, retry: 900, polite: 1102 })) {
    const { headers } = await send("GET", `/demo/run?record=0&max_records=${records}`)
    const source = {
      "stream-forked-from": "/demo/run",
      "stream-fork-offset": headers.get("stream-next-offset"),
    }
    await send("PUT", `/demo/${id}`, undefined, source)
  }
  await send("PUT", "/demo/run/snapshot?record=900", { open_parcels: 1 })
  await send("PUT", "/demo/run/retention?record=412")
}

inBothModes(
  test,
  "the timeline agrees with HEAD, and a click or a key reads from there",
  async ({ page, open, send }) => {
    await createRun(send)
    await open("/demo/run")
    const { headers } = await send("HEAD", "/demo/run")
    const [first, next] = ["first", "next"].map((it) => Number(headers.get(`stream-record-${it}`)))
    await shows(
      page.locator(".tl-mark b"),
      `#${first}`,
      "Snapshot at #900",
      `Next: #${next.toLocaleString("en")}`,
    )
    await shows(page.locator(".range em"), "412", "488 messages", "384 messages")
    await shows(
      page.locator(".tl-forks li"),
      "fork polite from #1,102",
      "fork retry from #900",
      "fork first-try from a discarded place",
    )
    await sees(panel(page, "Producers"), "worker-3 epoch 2, batch 0")
    await inspect(page, "stream")

    await clickIn(page, "covered", 0.5)
    await until(async () => /^#65[4-7] to 75/.test(await heading(page).textContent()))
    const timeline = page.getByRole("slider")
    for (const key of ["Home", "ArrowRight", "ArrowRight"]) await timeline.press(key)
    await shows(heading(page), "#414 to 513")
    await shows(contents(page).first(), JSON.stringify(event(414)))
    await press(page, "Later")
    await shows(heading(page), "#514 to 613")
    await page.getByLabel("Hex").check()
    await until(() => page.url().endsWith("/demo/run?record=514&as=hex"))
    await page.reload()
    await sees(contents(page), "7b 22 74 79 70 65")
    await press(page, "Earlier")
    await shows(heading(page), "#414 to 513")

    await clickIn(page, "discarded", 0.5)
    await press(page, "Read as a newcomer")
    await shows(page.locator(".snapshot pre"), '{\n  "open_parcels": 1\n}')
    await shows(heading(page), "#900 to 999")
    await sees(page, "/demo/run/bootstrap'")
    await follow(panel(page, "Forks"), "retry")
    await shows(page.locator(".tl-forks li"), "the same as run before #900")
  },
)

inBothModes(
  test,
  "snapshot, rule, attributes and forks can be changed",
  async ({ page, open, send }) => {
    await send("PUT", "/demo/a", range(10, Number))
    const type = "application/json; state-version=2"
    await send("PUT", "/demo/a/snapshot/2", "0", { "content-type": type })
    await open("/demo/a")
    await press(page, "Publish a snapshot…")
    assert.equal(await page.getByLabel("It covers everything before").inputValue(), "")
    assert.equal(await page.getByLabel("Content type").inputValue(), type)
    await page
      .getByLabel("File")
      .setInputFiles({ name: "s.txt", mimeType: "text/plain", buffer: Buffer.from("state") })
    await page.getByLabel("It covers everything before").fill("4")
    await press(page, "Publish snapshot")
    await sees(page.getByRole("dialog"), "discards the snapshot at #1, which has 1 B")
    await press(page, "Replace the snapshot")
    await sees(panel(page, "Snapshot"), "Discard the 4 messages")
    assert.equal(await downloaded(page, () => press(panel(page, "Snapshot"), "Download")), "state")
    await submit(page, "Discard the 4 messages that it covers…", {}, "Discard them")
    await shows(page.locator(".range em"), "4", "6 messages")

    await submit(page, "Change the rule…", { Rule: "max-messages=2" }, "Set rule")
    await sees(page.getByRole("dialog"), "discards none of the stream’s 6 messages now")
    await press(page, "Set this rule")
    await sees(panel(page, "Retention rule"), "waits for a snapshot that covers them")
    const attributes = '{"id":12345678901234567890123}'
    await submit(page, "Change attributes…", { "One JSON object": attributes }, "Save attributes")
    await sees(panel(page, "Attributes"), '"id": 12345678901234567890123')

    await page.locator("summary", { hasText: "#6" }).click()
    await submit(page, "Fork from here…", { "Name of the fork": "b" }, "Create fork")
    await shows(page.locator("h1"), "demo / b")
    await shows(contents(page), "4", "5", "6")
  },
)

inBothModes(
  test,
  "the tail pauses, filters and writes, and misses nothing in a restart",
  async ({ page, open, send, server }) => {
    await send("PUT", "/demo/a", "1")
    await open("/demo/a")
    await shows(contents(page), "1")
    await page.getByLabel("Message", { exact: true }).fill("[2, oops")
    await press(page, "Append")
    await sees(page.getByRole("alert"), "INVALID_JSON")
    await page.getByLabel("Message", { exact: true }).fill("[2,12345678901234567890123]")
    await press(page, "Append")
    const first = ["1", "2", "12345678901234567890123"]
    await shows(contents(page), ...first)
    // The response to an append resumes a paused tail.
    await sees(page, "Appended.")

    await press(page, "Pause")
    await send("POST", "/demo/a", [40, 5])
    await sees(page, "Follow (2 messages behind)")
    await shows(contents(page), ...first)
    await press(page, "Follow (2 messages behind)")
    await shows(contents(page), ...first, "40", "5")

    await server.crash(() => sees(page, "No answer from the server since"))
    await send("POST", "/demo/a", "6")
    await shows(contents(page), ...first, "40", "5", "6")
    await shows(page.locator(".offline"))

    await page.getByPlaceholder("Filter").fill("40")
    await send("POST", "/demo/a", [7, 400])
    await shows(contents(page), "40", "400")
    await until(() => page.url().includes("filter=40"))
    await page.reload()
    await shows(contents(page), "40", "400")

    await send("DELETE", "/demo/a")
    await sees(page, "There is no such stream")
    await send("PUT", "/demo/a", '"again"')
    await sees(page, "deleted and created again")
    await page.getByPlaceholder("Filter").fill("")
    await send("POST", "/demo/a", "8")
    await shows(contents(page), '"again"', "8")
  },
)

inBothModes(
  test,
  "a jump finds a number or a time, and scrolling back pauses the tail",
  async ({ page, open, send }) => {
    await send("PUT", "/demo/a", range(300, Number))
    await sleep(5)
    const between = new Date().toISOString()
    await send(
      "POST",
      "/demo/a",
      range(150, (no) => 300 + no),
    )
    await open("/demo/a")
    await shows(contents(page).last(), "449")
    assert.match(await page.locator("summary").last().textContent(), /\d\d:\d\d:\d\d\.\d{3}/)
    await page.locator(".messages").hover()
    await page.mouse.wheel(0, -300)
    await shows(heading(page), "#350 to 449")
    await press(page, "Follow")
    await send("POST", "/demo/a", "450")
    await shows(contents(page).last(), "450")
    await goTo(page, between)
    await shows(heading(page), "#300 to 399")
    await goTo(page, "#17")
    await shows(heading(page), "#17 to 116")
    await goTo(page, "1h")
    await shows(heading(page), "#0 to 99")
  },
)

inBothModes(
  test,
  "text and bytes are read from the boundary before a click",
  async ({ page, open, send }) => {
    await send("PUT", "/demo/text", "a".repeat(100), TEXT_TYPE)
    for (const letter of "bcd") await send("POST", "/demo/text", letter.repeat(100), TEXT_TYPE)
    await open("/demo/text")
    await sees(page.locator(".messages"), "ddd")
    await clickIn(page, "recent", 0.6)
    await shows(page.locator(".messages pre"), "c".repeat(100) + "d".repeat(100))
    await sees(page, `/demo/text?offset=${offset(200)}&max_bytes=200`)
    await inspect(page, "text")
    await page.getByRole("slider").press("ArrowLeft")
    await shows(heading(page), "byte 100 to 399")
    await page.getByRole("slider").press("ArrowRight")
    await shows(heading(page), "byte 200 to 399")

    const long = "x".repeat(1_000_000)
    await send("PUT", "/demo/bytes", long, { "content-type": "application/octet-stream" })
    await open("/demo/bytes")
    await sees(contents(page), "78 78 78")
    await sees(page, "The first 2.0 kB of 1.0 MB")
    assert.equal(await page.locator(".messages").evaluate((box) => box.scrollTop), 0)
    assert.ok((await downloaded(page, () => press(page.locator(".messages"), "Download"))) === long)
    await press(page, "Copy link")
    assert.match(await clipboard(page), /\/-\/console\/demo\/bytes\?offset=0$/)
    await page.getByLabel("Text", { exact: true }).check()
    await sees(page, "744.0 kB of this message are left out")
    await press(page, "Show all")
    await until(() =>
      page.evaluate(() => document.querySelector(".messages pre").textContent.length === 1e6),
    )
  },
)

test("Earlier leaves out nothing between two pages of short messages", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/tokens", "", TEXT_TYPE)
  await send("POST", "/demo/tokens/append-batch", "\0\0\0\x04abcd".repeat(1000), TEXT_TYPE)
  await open("/demo/tokens?offset=3000")
  await shows(heading(page), "byte 3,000 to 3,399")
  await press(page, "Earlier")
  await shows(heading(page), "byte 2,600 to 2,999")
})

inBothModes(
  test,
  "a dialog changes only what it showed when it was opened",
  async ({ page, open, send }) => {
    await send("PUT", "/demo/a", range(10, Number))
    await send("PUT", "/demo/a/snapshot?record=2", '"two"')
    await open("/demo/a")
    await press(page, "View")
    await press(page, "Discard the 2 messages that it covers…")
    await send("PUT", "/demo/a/snapshot?record=8", '"eight"')
    await shows(page.locator(".snapshot pre, .messages .content"), '"eight"', "8", "9")
    await press(page, "Discard them")
    await shows(page.locator(".range.discarded em"), "2")

    await press(page, "Change attributes…")
    await send("PUT", "/demo/a/attrs", { owner: "app" })
    await press(page, "Save attributes")
    await sees(page.getByRole("alert"), "have changed meanwhile")
    assert.deepEqual((await send("GET", "/demo/a/attrs")).json(), { owner: "app" })
  },
)

test("a snapshot of any type is shown as JSON if it parses as such", async (t) => {
  const { page, open, send } = await setUp(t)
  const cases = [
    ['{"step":12345678901234567890}', '{\n  "step": 12345678901234567890\n}'],
    [JSON.stringify({ steps: range(5000, () => "é") }), '{\n  "steps": [\n    "é",'],
    ['{"step":', "00000000  7b 22"],
  ]
  for (const [no, [snapshot, beginning]] of cases.entries()) {
    await send("PUT", `/demo/${no}`, [1, 2])
    const type = { "content-type": "application/octet-stream" }
    await send("PUT", `/demo/${no}/snapshot?record=1`, snapshot, type)
    await open(`/demo/${no}`)
    await press(page, "View")
    const shown = page.locator(".snapshot pre")
    await until(async () => (await shown.textContent()).startsWith(beginning))
  }
})
