import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { test } from "node:test"
import { promisify } from "node:util"
import {
  clipboard,
  follow,
  inBothModes,
  inspect,
  JSON_TYPE,
  press,
  range,
  sees,
  setUp,
  shows,
  submit,
  until,
} from "./support.mjs"

const names = (page) => page.locator("tbody td:first-child")

inBothModes(
  test,
  "buckets and streams are created, closed and deleted",
  async ({ page, open, send }) => {
    await open("/-/buckets")
    await submit(page, "New bucket", { Name: "X" }, "Create bucket")
    await sees(page.getByRole("alert"), "INVALID_BUCKET_ID")
    await page.getByLabel("Name", { exact: true }).fill("shop")
    await page.keyboard.press("Enter")
    await follow(page, "shop")
    await press(page, "New stream")
    await page.getByRole("dialog").getByLabel("Name").fill("orders")
    await page.getByLabel("Holds").selectOption("Text")
    await page.getByLabel("Delete it").selectOption("after a day without use")
    await press(page, "Create stream")
    await sees(page, "Deleted after 24 h without use")
    const message = page.getByLabel("Message", { exact: true })
    assert.ok(await page.getByRole("button", { name: "Append" }).isDisabled())
    await message.fill("Hello from the console.")
    await press(page, "Append")
    await until(async () => (await message.inputValue()) === "")
    await shows(page.locator(".messages pre"), "Hello from the console.")
    await submit(page, "Close…", {}, "Close stream")
    await sees(page, "nothing more will come")
    assert.equal((await send("HEAD", "/shop/orders")).headers.get("stream-closed"), "true")

    await follow(page, "Buckets")
    const shop = page.getByRole("row", { name: "shop" })
    await sees(shop, "23 B")
    await submit(shop, "Delete…", {}, "Delete bucket")
    await sees(page.getByRole("alert"), "BUCKET_NOT_EMPTY")
    await page.keyboard.press("Escape")
    await page.goBack()
    await press(page, "Delete…")
    // The focus begins on "Cancel".
    await page.keyboard.press("Enter")
    await send("HEAD", "/shop/orders")
    await submit(page, "Delete…", {}, "Delete stream")
    await sees(page, "No streams yet")
    await follow(page.getByRole("navigation"), "Buckets")
    await submit(shop, "Delete…", {}, "Delete bucket")
    await shows(names(page), "demo")
  },
)

inBothModes(
  test,
  "streams are paged by name and by last write, and found by prefix",
  async ({ page, open, send }) => {
    const ids = range(130, (no) => `run-${1000 + no}`)
    await Promise.all(ids.map((id, no) => send("PUT", `/demo/${id}`, range(no, String))))
    await send("PUT", "/demo/run-1007/snapshot?record=5", "{}")
    await send("PUT", "/v1/stream/any/depth", "1")
    await open("/demo")
    await shows(names(page), ...ids.slice(0, 100))
    await press(page, "Next page")
    await shows(names(page), ...ids.slice(100))
    await page.getByLabel("Name begins with").fill("run-100")
    await shows(names(page), ...ids.slice(0, 10))
    await inspect(page, "streams")
    await send("POST", "/demo/run-1004", "1")
    await page.getByLabel("By last write").check()
    await page.reload()
    await shows(names(page).first(), "run-1004")
    assert.equal(await names(page).count(), 10)

    await page.getByLabel("Name begins with").fill("")
    await page.getByLabel("By size").check()
    await shows(names(page).first(), "run-1129")
    await page.getByLabel("Name contains").fill("UN-")
    await press(page, "Search further")
    await sees(page, "130 streams found.")
    await page.getByLabel("Name contains").fill("29")
    await shows(names(page), "run-1129", "run-1029")
    await send("PUT", "/demo/run-1029/attrs", { customer: 4182 })
    await page.getByLabel("Attribute").fill("customer=4182")
    await page.reload()
    await shows(names(page), "run-1029")

    await follow(page.getByRole("navigation"), "Buckets")
    await sees(page, "130")
    await inspect(page, "buckets")
    await follow(page, "/v1/stream")
    await follow(page, "any/depth")
    await page.reload()
    await shows(page.locator(".messages .content"), "1")
  },
)

test("names and content stay text in the page and in the copied command", async (t) => {
  const { page, open, send } = await setUp(t)
  const markup = "<img src=x onerror=alert(1)>"
  const ids = [markup, `a'; echo "$(id)" #?&%41[1-2]`, "javascript:alert(1)", "notes \u202egnp.exe"]
  for (const id of ids) {
    const headers = { ...JSON_TYPE, "stream-attrs": JSON.stringify({ [markup]: markup }) }
    await send("PUT", `/demo/${encodeURIComponent(id)}`, [markup + id], headers)
  }
  for (const [index, id] of ids.entries()) {
    const shown = (text) => text.replace("\u202e", "U+202E")
    await open("/demo")
    await names(page).nth(index).getByRole("link").click()
    await shows(page.locator("h1"), `demo / ${shown(id)}`)
    await until(async () => (await page.title()).includes(id.replace("\u202e", "⟨U+202E⟩")))
    await shows(page.locator(".messages .content"), shown(JSON.stringify(markup + id)))
    await page.getByRole("slider").press("Home")
    await sees(page, "?record=0")
    await press(page.locator(".command"), "Copy")
    const { stdout } = await promisify(execFile)("bash", ["-c", await clipboard(page)])
    assert.deepEqual(JSON.parse(stdout), [markup + id])
    assert.equal(await page.locator("img").count(), 0)
  }
  await follow(page, "demo")
  await submit(page, "New stream", { Name: ".." }, "Create stream")
  await sees(page.getByRole("alert"), "cannot use the names")
})

test("a title that is a string is shown as text, even in a search", async (t) => {
  const { page, open, send } = await setUp(t)
  const titles = { a: "<b>Late</b> parcels", b: { not: "text" }, c: "x".repeat(500) }
  for (const [id, title] of Object.entries(titles)) {
    await send("PUT", `/demo/${id}`, "", { "stream-attrs": JSON.stringify({ title }) })
  }
  await open("/demo")
  await shows(page.locator(".stream-title"), titles.a, `${"x".repeat(100)}…`)
  await inspect(page, "titles")
  await page.getByLabel("Name contains").fill("a")
  await shows(page.locator(".stream-title"), titles.a)
})
