// What a bundler makes of the package for a page. Vite uses the same one.

import assert from "node:assert/strict"
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { pathToFileURL } from "node:url"
import { gzipSync } from "node:zlib"
import { build } from "rolldown"
import { newPath, setUp } from "./support.mjs"

const MAX_PAGE_BYTES = 50_000
const PACKAGE = join(import.meta.dirname, "..")
const DIST = join(PACKAGE, "dist")
const OPTIONAL_SOURCE =
  /src\/((ai|answers|documents|runs|scopes|state-protocol)\/|(link|react|state\/update-all)\.ts)/
const SUM = { name: "sum", version: 1, initial: 0, fold: (sum, amount) => sum + amount }

const PAGE = `
  import { Headwater } from "headwater-client"
  export const open = (url, path, options) => new Headwater(url, null, options).stream(path)
  export async function appendAndFollow(stream) {
    await stream.append([1])
    const writer = stream.writer()
    writer.append(2)
    await writer.close()
    const received = []
    for await (const { messages } of stream.follow()) {
      received.push(...messages)
      if (received.length === 2) await stream.close(3)
    }
    return received
  }`

const { server, client } = await setUp()

/** Bundles the page, and returns its files. Code that loads later would be a further file. */
async function bundlePage(t) {
  mkdirSync(join(PACKAGE, ".cache"), { recursive: true })
  const dir = mkdtempSync(join(PACKAGE, ".cache/page-"))
  t.after(() => rmSync(dir, { recursive: true }))
  const input = join(dir, "source.js")
  writeFileSync(input, PAGE)
  const { output } = await build({
    input,
    output: { dir, minify: true, entryFileNames: "page.js" },
  })
  const page = await import(pathToFileURL(join(dir, "page.js")))
  const path = newPath()
  await client.stream(path).create()
  return { files: output, page, stream: page.open(server.url, path) }
}

test("a page that appends and follows loads one file of at most 50 kB, gzipped", async (t) => {
  const { files, page, stream } = await bundlePage(t)
  assert.equal(files.length, 1)
  const bytes = gzipSync(files[0].code).length
  t.diagnostic(`${bytes} bytes`)
  assert.ok(bytes <= MAX_PAGE_BYTES, `${bytes} bytes`)
  assert.deepEqual(await page.appendAndFollow(stream), [1, 2, 3])
})

test("such a page has no code of the free functions and the other entry points", async (t) => {
  const { files } = await bundlePage(t)
  const sources = Object.entries(files[0].modules)
    .filter(([file, { renderedLength }]) => file.startsWith(DIST) && renderedLength > 0)
    .flatMap(([file]) => JSON.parse(readFileSync(`${file}.map`, "utf8")).sources)
  assert.ok(sources.some((source) => source.endsWith("src/headwater.ts")))
  assert.deepEqual(
    sources.filter((source) => OPTIONAL_SOURCE.test(source)),
    [],
  )
})

test("no entry point downloads code at run time", () => {
  const scripts = readdirSync(DIST, { recursive: true }).filter((name) => name.endsWith(".js"))
  assert.ok(scripts.includes("index.js"))
  const downloads = (name) => /(?<![.#\w])import\(/.test(readFileSync(join(DIST, name), "utf8"))
  assert.deepEqual(scripts.filter(downloads), [])
})

test("the updates of a bundled page keep their order, and can be cancelled", async (t) => {
  const { stream } = await bundlePage(t)
  const sum = stream.state(SUM)
  const [kept, cancelled] = [new AbortController(), new AbortController()]
  const first = sum.update(() => [1], kept)
  const second = sum.update(() => [10], cancelled)
  const third = sum.update(() => [100])
  cancelled.abort()
  await assert.rejects(second, { name: "AbortError" })
  assert.deepEqual([(await first).state, (await third).state], [1, 101])
})

test("the entry point for React is marked as code for the browser", () => {
  assert.match(readFileSync(join(DIST, "react.js"), "utf8"), /^"use client"/)
})
