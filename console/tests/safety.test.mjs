// No action happens twice, and nothing is lost without a question.

import assert from "node:assert/strict"
import { test } from "node:test"
import {
  doubleClick,
  follow,
  inspect,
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
const box = (page) => page.getByLabel("Message", { exact: true })

test("an append whose response is lost is stored once, and another text is not dropped", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a")
  let losses = 2
  await page.route(/\/demo\/a\?/, async (route) => {
    if (route.request().method() !== "POST" || losses-- <= 0) return route.continue()
    await route.fetch()
    await route.abort()
  })
  await open("/demo/a")
  const stored = []
  for (const text of ["1", "2"]) {
    await box(page).fill(text)
    await press(page, "Append")
    stored.push(text)
    await shows(contents(page), ...stored)
    await sees(page.getByRole("alert"), "may be stored or not")
  }
  await press(page, "Append")
  await sees(page, "The earlier attempt was stored")
  assert.deepEqual((await send("GET", "/demo/a")).json(), [1, 2])
})

test("an unconfirmed append is stored once, although others come before its retry", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a")
  const faults = ["response", undefined, "request"]
  await page.route(/\/demo\/a\?/, async (route) => {
    const lost = route.request().method() === "POST" && faults.shift()
    if (!lost) return route.continue()
    if (lost === "response") await route.fetch()
    await route.abort()
  })
  async function append(text, isConfirmed) {
    await box(page).fill(text)
    await press(page, "Append")
    if (isConfirmed) await until(async () => (await box(page).inputValue()) === "")
    else await sees(page.getByRole("alert"), "may be stored or not")
  }
  await open("/demo/a")
  await append("1", false)
  await append("2", true)
  await append("3", false)
  await append("4", true)
  await follow(page.getByRole("heading", { level: 1 }), "demo")
  await follow(page, "a")
  await append("1", true)
  await sees(page, "The earlier attempt was stored")
  await append("3", true)
  assert.deepEqual((await send("GET", "/demo/a")).json(), [1, 2, 4, 3])
})

test("a new stream or fork with a name that exists is refused", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", "1")
  await send("PUT", "/demo/a-2", undefined, { "stream-forked-from": "/demo/a" })
  await send("PUT", "/demo/text", "words", TEXT_TYPE)
  for (const name of ["a", "text"]) {
    await open("/demo")
    await submit(page, "New stream", { Name: name }, "Create stream")
    await sees(page.getByRole("alert"), "this name exists")
  }
  await open("/demo/a")
  await page.locator("summary").click()
  await submit(page, "Fork from here…", {}, "Create fork")
  await sees(page.getByRole("alert"), "this name exists")
})

test("repeated clicks create one key, and each secret stays in view", async (t) => {
  const { page, open, send } = await setUp(t)
  await page.setViewportSize({ width: 390, height: 700 })
  await Promise.all(range(10, () => send("POST", "/-/keys", { scopes: ["demo:read"] })))
  await open("/-/keys")
  await sees(page.getByRole("table"), "demo:read")
  const secrets = page.locator(".secret code")
  await page.getByLabel("Where").fill("first")
  await page.locator("form").evaluate((form) => {
    form.requestSubmit()
    form.requestSubmit()
  })
  await secrets.waitFor()
  await sees(page.getByRole("table"), "first:read")
  const { y, height } = await secrets.boundingBox()
  assert.ok(y >= 0 && y + height <= 700, `the secret is at ${y}`)
  await inspect(page, "secret")
  await press(page, "Create key")
  await page.getByLabel("Where").fill("second")
  await press(page, "Create key")
  await sees(page.getByRole("table"), "second:read")
  await secrets.nth(1).waitFor()
  assert.equal(await secrets.count(), 2)
  assert.equal((await send("GET", "/-/keys")).json().key_count, 12)

  await press(page.getByRole("row", { name: "second:read" }), "Revoke…")
  await press(page, "Revoke key")
  await until(async () => (await secrets.count()) === 1)
})

test("a rule says how much it discards, and neither Enter nor a double click confirms", async (t) => {
  const { page, open, send } = await setUp(t)
  await send(
    "PUT",
    "/demo/a",
    range(100, (no) => 100 + no),
  )
  const dialog = page.getByRole("dialog")
  const rule = dialog.getByLabel("Rule", { exact: true })
  await open("/demo/a")
  await press(page, "Change the rule…")
  for (const [text, effect] of Object.entries({
    "max-age=12M": "m for minutes",
    "max-age=12m": "discards each message after 12 minutes",
    "max-bytes=42": "discards 90 messages now",
    "max-bytes=1, max-messages=50": "discards 99 messages now",
    "delete-after=1ms": "deletes the whole stream now, with its 100 messages",
    "max-messages=5": "discards 95 messages now",
  })) {
    await rule.fill(text)
    await rule.press("Enter")
    await sees(dialog, effect)
  }
  await shows(dialog.locator(":focus"), "Cancel")
  await inspect(page, "rule")
  await rule.fill("max-messages=6")
  await doubleClick(dialog.locator("[type=submit]"), async () => {
    await sees(dialog, "discards 94 messages now")
    await dialog.locator("[type=submit]").hover()
  })
  await rule.fill("max-bytes=42")
  assert.equal((await send("HEAD", "/demo/a")).headers.get("stream-retention"), null)
  await press(dialog, "Set rule")
  await press(dialog, "Set this rule")
  await shows(page.locator(".range.discarded em"), "90")

  // Removing a rule loses nothing.
  await submit(page, "Change the rule…", { Rule: "" }, "Set rule")
  await sees(panel(page, "Retention rule"), "None.")
  await press(page, "Delete…")
  await sees(dialog, "This deletes 10 messages for everybody")
})

test("a draft outlasts a failure of the server", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", "1")
  await open("/demo/a")
  await box(page).fill('"draft"')
  for (const path of ["/demo/a/info", "/-/me"]) {
    const isFailing = (url) => url.pathname === path
    let failures = 0
    await page.route(isFailing, (route) => route.fulfill({ status: 500 }).then(() => failures++))
    // The second request shows that the page has handled the first failure.
    await until(() => failures >= 2)
    await page.unroute(isFailing)
    assert.equal(await box(page).inputValue(), '"draft"')
  }
})

test("messages that are discarded while they are shown are marked", async (t) => {
  const { page, open, send } = await setUp(t)
  const discard = (path) =>
    send("PUT", `${path}/retention-rule`, undefined, { "stream-retention": "max-messages=1" })
  await send("PUT", "/demo/a", [1, 2, 3])
  await open("/demo/a")
  await shows(contents(page), "1", "2", "3")
  await discard("/demo/a")
  await shows(page.locator(".messages .size"), "discarded", "discarded", "1 B")
  await inspect(page, "discarded")

  await send("PUT", "/demo/text", "old", TEXT_TYPE)
  await send("POST", "/demo/text", "new", TEXT_TYPE)
  await open("/demo/text")
  await shows(page.locator(".messages pre"), "oldnew")
  await discard("/demo/text")
  await shows(page.locator(".messages :is(pre, p)"), "old", "The text above is discarded.", "new")
})
