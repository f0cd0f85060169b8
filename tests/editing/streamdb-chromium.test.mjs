// StreamDB with `snapshotFetch` in a page of another origin. $CHROMIUM names the browser.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { test } from "node:test"
import { build } from "esbuild"
import { chromium } from "playwright-core"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { CHROMIUM_FLAGS } from "../support/chromium.mjs"
import { followHistory, startGuarded } from "./streamdb-support.mjs"

const ENTRY_POINT = "../../sdk/typescript/dist/durable-streams.js"
const PAGE = `
  import { snapshotFetch } from "${ENTRY_POINT}"
  import { openReader } from "./streamdb-reader.mjs"
  globalThis.openReader = (options) => openReader({ ...options, fetch: snapshotFetch() })`

const bundle = (contents) =>
  build({
    stdin: { contents, resolveDir: import.meta.dirname },
    bundle: true,
    write: false,
    metafile: true,
  })

const guarded = await startGuarded()

test("the entry point has two exports, and imports no official package", async () => {
  assert.deepEqual(Object.keys(await import(ENTRY_POINT)), ["snapshotFetch", "stateProtocolRows"])
  const { metafile } = await bundle(`export * from "${ENTRY_POINT}"`)
  assert.doesNotMatch(Object.keys(metafile.inputs).join(), /@durable-streams/)
})

test("in Chromium, StreamDB equals a full replay through deletes, trims and kill -9", async (t) => {
  const executablePath =
    process.env.CHROMIUM || execFileSync("which", ["chromium"], { encoding: "utf8" }).trim()
  const browser = await chromium.launch({ executablePath, args: CHROMIUM_FLAGS })
  try {
    const page = await browser.newPage()
    const errors = []
    page.on("pageerror", (error) => errors.push(error))
    await page.goto(await listen(t, (_request, response) => response.end("<!doctype html>")))
    await page.addScriptTag({ content: (await bundle(PAGE)).outputFiles[0].text })

    await followHistory(t, guarded, "/v1/stream/app/rows", async (options) => {
      const reader = await page.evaluateHandle((given) => globalThis.openReader(given), options)
      return { rows: () => reader.evaluate((opened) => opened.rows()), close() {} }
    })
    assert.deepEqual(errors, [])
  } finally {
    await browser.close()
  }
})
