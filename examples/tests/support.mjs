import assert from "node:assert/strict"
import { join } from "node:path"
import { after } from "node:test"
import { Headwater } from "headwater-client"
import { chromium } from "playwright-core"
import { startServer, until } from "../../tests/support/server.mjs"

export { until }

export const DIST = join(import.meta.dirname, "../dist")

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM })
after(() => browser.close())

/** A server with the pages. An uncaught error in a page fails the test. */
export async function setUp(t) {
  const dev = ["dev", "--static", join(DIST, "pages")]
  const server = await startServer(process.env.HEADWATER_BINARY, dev)
  const errors = []
  t.after(async () => {
    for (const context of browser.contexts()) await context.close()
    await server.stop()
    assert.deepEqual(errors, [])
  })

  /** Opens a page in a new browser profile, or as a tab of `context`. */
  async function open(path, context) {
    context ??= await browser.newContext({ viewport: { width: 1000, height: 600 } })
    const page = await context.newPage()
    page.on("pageerror", (error) => errors.push(error))
    page.setDefaultTimeout(60_000)
    await page.goto(new URL(path, `${server.url}/-/app/`).href)
    return page
  }
  return { server, open, bucket: new Headwater(server.url).bucket("demo") }
}

/** Waits until `read` returns `expected`. */
export async function becomes(read, expected) {
  let actual
  await until(async () => {
    actual = await read()
    return JSON.stringify(actual) === JSON.stringify(expected)
  }).catch((cause) => {
    throw new Error(`${JSON.stringify(actual)} is not ${JSON.stringify(expected)}`, { cause })
  })
}

export const shows = (page, selector, ...texts) =>
  becomes(() => page.locator(selector).allTextContents(), texts)

export async function screenshot(page, name) {
  const folder = process.env.SCREENSHOTS
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`) })
}
