import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after } from "node:test"
import axe from "axe-core"
import { chromium } from "playwright-core"
import { CHROMIUM_FLAGS } from "../../tests/support/chromium.mjs"
import { startServer, until } from "../../tests/support/server.mjs"

export { until }

export const ROOT_KEY = randomBytes(32).toString("hex")

const folder = mkdtempSync(join(tmpdir(), "headwater-console-"))
writeFileSync(join(folder, "root-key"), ROOT_KEY, { mode: 0o600 })
export const AUTH = ["--auth", "--root-key-file", join(folder, "root-key")]

export const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: CHROMIUM_FLAGS,
})
after(async () => {
  await browser.close()
  rmSync(folder, { recursive: true })
})

export const JSON_TYPE = { "content-type": "application/json" }
export const TEXT_TYPE = { "content-type": "text/plain" }

export const offset = (number) => String(number).padStart(20, "0")

export const range = (count, item) => Array.from({ length: count }, (_, index) => item(index))

export const serve = (...flags) =>
  startServer(process.env.HEADWATER_BINARY, [
    "serve",
    "--bucket",
    "demo",
    "--shutdown-delay",
    "0s",
    ...flags,
  ])

/**
 * A server and a page. An uncaught error, a native dialog, a violation of the page's policy and a
 * request to another origin fail the test.
 */
export async function setUp(t, ...flags) {
  const server = await serve(...flags)
  const context = await browser.newContext({
    viewport: { width: 1400, height: 900 },
    permissions: ["clipboard-read"],
  })
  context.setDefaultTimeout(Number(process.env.GUARD_MS ?? 60_000))
  const page = await context.newPage()
  const faults = []
  page.on("pageerror", (error) => faults.push(error))
  page.on("dialog", (dialog) => faults.push(dialog.message()))
  page.on(
    "console",
    (line) => /Content.Security|Trusted/.test(line.text()) && faults.push(line.text()),
  )
  page.on(
    "request",
    (it) => /^(blob:)?http:\/\/127\.0\.0\.1:/.test(it.url()) || faults.push(it.url()),
  )
  t.after(async () => {
    await context.close()
    await server.stop()
    assert.deepEqual(faults, [])
  })

  /** Sends a request as the operator. A `body` that is not text or bytes is sent as JSON. */
  async function send(method, path, body, headers = JSON_TYPE) {
    const response = await fetch(server.url + path, {
      method,
      headers: { authorization: `Bearer ${ROOT_KEY}`, ...headers },
      body: typeof body === "string" || Buffer.isBuffer(body) ? body : JSON.stringify(body),
    })
    const text = await response.text()
    assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`)
    return { headers: response.headers, text, json: () => JSON.parse(text) }
  }

  /** Opens a view. With `--auth` it signs in first. */
  async function open(path, key = flags.includes("--auth") && ROOT_KEY) {
    await page.goto(`${server.url}/-/console${path}`)
    if (key && !(await page.evaluate(() => sessionStorage.length))) await signIn(page, key)
  }
  return { server, page, send, open }
}

/** Runs a test with and without `--auth`. */
export function inBothModes(test, name, run) {
  test(name, async (t) => run(await setUp(t), t))
  test(`${name}, with --auth`, async (t) => run(await setUp(t, ...AUTH), t))
}

export async function signIn(page, key) {
  await page.getByLabel("API key").fill(key)
  await press(page, "Sign in")
  await page.getByRole("button", { name: "Sign out" }).waitFor()
}

export const press = (scope, name) => scope.getByRole("button", { name, exact: true }).click()

/** A double click whose second click comes only after `effect`, as with a fast server. */
export async function doubleClick(button, effect) {
  await button.click()
  await effect()
  const { mouse } = button.page()
  await mouse.down({ clickCount: 2 })
  await mouse.up({ clickCount: 2 })
}

export const follow = (scope, name) => scope.getByRole("link", { name, exact: true }).click()

export const sees = (scope, text) => scope.getByText(text).first().waitFor()

export const panel = (page, name) => page.getByRole("region", { name, exact: true })

/** Opens a dialog, fills in fields by their labels, and confirms it. */
export async function submit(page, opener, fields, confirm) {
  await press(page, opener)
  const dialog = page.getByRole("dialog")
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label).fill(value)
  await press(dialog, confirm)
}

/** Waits until the elements have these texts. */
export async function shows(locator, ...expected) {
  let actual
  await until(async () => {
    actual = await locator.allTextContents()
    return JSON.stringify(actual) === JSON.stringify(expected)
  }).catch(() => assert.deepEqual(actual, expected))
}

export const clipboard = (page) => page.evaluate(() => navigator.clipboard.readText())

export async function downloaded(page, click) {
  const [download] = await Promise.all([page.waitForEvent("download"), click()])
  return Buffer.concat(await (await download.createReadStream()).toArray()).toString()
}

async function assertAccessible(page, name) {
  await page.evaluate(axe.source)
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme })
    const only = colorScheme === "dark" && { runOnly: ["color-contrast", "link-in-text-block"] }
    const { violations } = await page.evaluate((only) => axe.run(only || {}), only)
    const found = violations.flatMap((it) => it.nodes.map((node) => `${it.id}: ${node.html}`))
    assert.deepEqual(found, [], `${name}, ${colorScheme}`)
  }
}

/**
 * Checks a view with axe in both themes, unless `WITHOUT_AXE` is set, and that it fits a narrow
 * window. With `SCREENSHOTS` set to a folder, it saves these states there.
 */
export async function inspect(page, name) {
  const save = (state) =>
    process.env.SCREENSHOTS &&
    page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}-${state}.png`) })
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme })
    await save(colorScheme)
  }
  if (!process.env.WITHOUT_AXE) await assertAccessible(page, name)
  const size = page.viewportSize()
  await page.setViewportSize({ width: 390, height: 900 })
  await until(() => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth))
  await save("narrow")
  await page.setViewportSize(size)
}
