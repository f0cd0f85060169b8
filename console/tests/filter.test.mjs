import assert from "node:assert/strict"
import { test } from "node:test"
import { inspect, panel, press, range, sees, setUp, shows, TEXT_TYPE } from "./support.mjs"

const contents = (page) => page.locator(".messages .content")
const marks = (page) => page.locator(".messages mark")
const heading = (page) => page.locator(".tools h2")
const progress = (page) => page.getByRole("progressbar", { name: "Search" })

const SEARCH_REST = "Search the rest of the stream"

test("one click searches the whole stream, and a full page of matches can be continued", async (t) => {
  const { page, open, send } = await setUp(t)
  const state = (no) => (no === 7 || no === 20_500 ? "refunded" : no % 100 ? "paid" : "late")
  await send(
    "PUT",
    "/demo/orders",
    range(30_000, (no) => `${state(no)} ${no}`),
  )
  for (const place of ["", "&record=12000"]) {
    await open(`/demo/orders?filter=REFUNDED${place}`)
    await press(page, SEARCH_REST)
    await shows(contents(page), '"refunded 7"', '"refunded 20500"')
    await shows(heading(page), "#0 to 29,999")
    await shows(progress(page))
  }

  await open("/demo/orders?filter=late")
  await press(page, "Search earlier")
  await shows(heading(page), "#19,801 to 29,999")
  await press(page, "Search earlier")
  await shows(heading(page), "#9,801 to 19,800")
  assert.equal(await contents(page).count(), 100)
  await press(page, "Search later")
  await shows(contents(page).first(), '"late 19900"')
})

test("a search shows its progress, stops, and continues where it has stopped", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/log", "needle\n", TEXT_TYPE)
  for (const _ of range(4, Number)) await send("POST", "/demo/log", "hay\n".repeat(1e5), TEXT_TYPE)
  await open("/demo/log?filter=needle")
  await sees(page, "No message matches")
  const held = []
  await page.route(/\/demo\/log\?offset=/, (route) => held.push(route))
  await press(page, SEARCH_REST)
  await progress(page).waitFor()
  await inspect(page, "search")
  await press(page, "Stop")
  await page.unroute(/\/demo\/log\?offset=/)
  await shows(progress(page))
  await press(page, SEARCH_REST)
  await shows(contents(page), "needle")
})

test("a row shows its match, wherever that is in the message", async (t) => {
  const { page, open, send } = await setUp(t)
  const filler = "x".repeat(5000)
  await send("PUT", "/demo/json", String.raw`["${filler} Z\u00dcrich (a/b) ${filler}"]`)
  await send("PUT", "/demo/text", `other\n${filler} zu\u0308rich (a/b)\n`, TEXT_TYPE)
  await send("PUT", "/demo/bytes", `${filler}zürich (a/b)`, { "content-type": "image/x" })
  for (const [id, found] of [
    ["json", String.raw`Z\u00dcrich (a/b)`],
    ["text", "zu\u0308rich (a/b)"],
    ["bytes", "zürich (a/b)"],
  ]) {
    await open(`/demo/${id}?filter=zürich (a/b)`)
    await shows(marks(page), found)
    const mark = await marks(page).boundingBox()
    const pane = await panel(page, "Content").boundingBox()
    assert.ok(mark.x + mark.width <= pane.x + pane.width, id)
  }
  await inspect(page, "match")
})
