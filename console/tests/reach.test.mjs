// What the console offers is within reach: by keyboard, on a phone, by a time or by a word.

import assert from "node:assert/strict"
import { test } from "node:test"
import { inspect, press, range, sees, setUp, shows, until } from "./support.mjs"

test("the box for writing comes before the messages, and keeps the focus", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", range(100, Number))
  await open("/demo/a?record=0")
  await shows(page.locator(".tools h2"), "#0 to 99")
  await page.getByRole("slider").press("Tab")
  for (const text of ["100", "101"]) {
    await page.keyboard.type(text)
    await page.keyboard.press("Tab")
    await page.keyboard.press("Enter")
    await shows(page.locator(".messages .content").last(), text)
    await page.locator("textarea:focus:placeholder-shown").waitFor()
  }
})

test("a narrow window shows the time of a message and all of an audit record", async (t) => {
  const { page, open, send } = await setUp(t)
  await page.setViewportSize({ width: 390, height: 900 })
  await send("PUT", "/demo/a", "1")
  await send("PUT", "/demo/a/retention-rule", undefined, { "stream-retention": "max-age=7d" })
  await open("/demo/a")
  await sees(page.locator("summary"), /^\d\d:\d\d:\d\d\.\d{3}$/)
  await open("/-/audit-log")
  await sees(page.getByRole("table"), "max-age=7d")
  await sees(page.getByRole("table"), "127.0.0.1")
  assert.ok(await page.locator(".scroll").evaluate((it) => it.scrollWidth <= it.clientWidth))
  await inspect(page, "audit-details")
})

test("a time of day that is still to come means yesterday", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", "1")
  await page.clock.setFixedTime(new Date(2026, 2, 1, 0, 4))
  await open("/demo/a")
  const times = { "23:49": new Date(2026, 1, 28, 23, 49), "0:03": new Date(2026, 2, 1, 0, 3) }
  for (const [text, time] of Object.entries(times)) {
    await page.getByLabel("Go to").fill(text)
    const [request] = await Promise.all([
      page.waitForRequest(/since=/),
      page.keyboard.press("Enter"),
    ])
    assert.equal(new URL(request.url()).searchParams.get("since"), time.toISOString())
    await shows(page.locator(".tools h2"), "#0")
  }
})

test("a word of a title finds its stream, in steps of limited work", async (t) => {
  const { page, open, send } = await setUp(t)
  const titles = { a: "Late Parcels", b: "Refunds", parcels: "All parcels" }
  for (const [id, title] of Object.entries(titles)) {
    await send("PUT", `/demo/${id}`, "", { "stream-attrs": JSON.stringify({ title }) })
  }
  await open("/demo")
  const search = page.getByLabel("Title or name contains")
  await search.fill("parcel")
  await shows(page.locator("tbody a"), "parcels", "a")
  await search.fill("Refunds ")
  await shows(page.locator("tbody a"), "b")
  await search.fill("4182")
  await sees(page, "enter its whole value under “Attribute”")

  let pages = 0
  const isListing = (url) => url.pathname === "/demo/streams" && !url.searchParams.has("contains")
  await page.route(isListing, (it) =>
    it.fulfill({ json: { streams: [], next_cursor: `${++pages}` } }),
  )
  await search.fill("refund")
  await sees(page, "0 streams found so far")
  assert.equal(pages, 10)
  await press(page, "Search further")
  await until(() => pages === 20)
})

test("a narrow window confirms an append whose message is off the screen", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", "1")
  await page.setViewportSize({ width: 390, height: 800 })
  await open("/demo/a")
  await page.getByLabel("Message", { exact: true }).fill("2")
  await press(page, "Append")
  const { y, height } = await page.getByText("Appended.").boundingBox()
  assert.ok(y > 0 && y + height < 800)
  await inspect(page, "appended")
})
