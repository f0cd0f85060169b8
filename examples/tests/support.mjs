import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { join } from "node:path"
import { after } from "node:test"
import { Headwater } from "headwater-client"
import { chromium } from "playwright-core"
import { CHROMIUM_FLAGS } from "../../tests/support/chromium.mjs"
import { startServer, until } from "../../tests/support/server.mjs"

export { until }

export const DIST = join(import.meta.dirname, "../dist")

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: CHROMIUM_FLAGS,
})
after(() => browser.close())

/** A server with the pages. An uncaught error in a page fails the test. */
export async function setUp(t, args = ["dev", "--static", join(DIST, "pages")]) {
  const server = await startServer(process.env.HEADWATER_BINARY, args)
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

/** A server with `--auth`, and the environment of a backend that uses it. */
export async function setUpWithKey(t) {
  process.env.HEADWATER_ROOT_KEY = randomUUID()
  const rootKey = process.env.HEADWATER_ROOT_KEY
  const { server, open } = await setUp(t, ["serve", "--auth", "--bucket", "demo"])
  const scopes = ["demo:read,create,append,delete,publish"]
  const { token } = await new Headwater(server.url, rootKey).keys.create({ scopes })
  return { server, open, env: { STREAM_URL: server.url, STREAM_KEY: token } }
}

/** Starts a program, and waits until it prints its URL. */
export async function startBackend(t, [program, ...args], env) {
  const backend = spawn(program, args, { cwd: join(DIST, ".."), env })
  t.after(() => backend.kill("SIGKILL"))
  let output = ""
  for (const stream of [backend.stdout, backend.stderr]) {
    stream.on("data", (chunk) => {
      output += chunk
    })
  }
  const url = () => /running on (http\S+)/.exec(output)?.[1]
  await until(() => url() || backend.exitCode !== null)
  assert.ok(url(), output)
  return Object.assign(backend, { url: url() })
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
