// What a bundler makes of the package for a page. Vite uses the same one.

import assert from "node:assert/strict"
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { pathToFileURL } from "node:url"
import { gzipSync } from "node:zlib"
import { build } from "rolldown"
import { newPath, setUp } from "./support.mjs"

const MAX_PAGE_BYTES = 25_000
const PACKAGE = join(import.meta.dirname, "..")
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

/** Bundles the page, and splits its chunks into those that it loads at its start, and the others. */
async function bundlePage(t) {
  mkdirSync(join(PACKAGE, ".cache"), { recursive: true })
  const dir = mkdtempSync(join(PACKAGE, ".cache/page-"))
  t.after(() => rmSync(dir, { recursive: true }))
  const input = join(dir, "source.js")
  writeFileSync(input, PAGE)
  const { output } = await build({
    input,
    output: { dir, entryFileNames: "page.js", minify: true },
  })
  const first = new Set(["page.js"])
  for (const name of first) {
    for (const next of output.find(({ fileName }) => fileName === name).imports) first.add(next)
  }
  const later = output.map(({ fileName }) => fileName).filter((name) => !first.has(name))
  const inDir = (names) => [...names].map((name) => join(dir, name))
  const page = await import(pathToFileURL(join(dir, "page.js")))
  const path = newPath()
  await client.stream(path).create()
  return { first: inDir(first), later: inDir(later), page, stream: page.open(server.url, path) }
}

test("a page that appends and follows loads at most 25 kB, gzipped", async (t) => {
  const { first, later, page, stream } = await bundlePage(t)
  const ours = first.filter((file) => !file.endsWith("page.js"))
  const bytes = ours.reduce((sum, file) => sum + gzipSync(readFileSync(file)).length, 0)
  assert.ok(bytes > 0 && bytes <= MAX_PAGE_BYTES, `${bytes} bytes`)
  for (const file of later) rmSync(file)
  assert.deepEqual(await page.appendAndFollow(stream), [1, 2, 3])
})

test("calls that wait for their code keep their order, and can be cancelled", async (t) => {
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

test("a call fails if its code is missing, and the next one loads it", async (t) => {
  const { later, stream } = await bundlePage(t)
  const sum = stream.state(SUM)
  for (const file of later) renameSync(file, `${file}.away`)
  await assert.rejects(sum.load(), { code: "ERR_MODULE_NOT_FOUND" })
  for (const file of later) renameSync(`${file}.away`, file)
  assert.equal((await sum.load()).state, 0)
})

test("a page retries missing code while it is offline, and otherwise gives up", async (t) => {
  const { later, page } = await bundlePage(t)
  for (const file of later) rmSync(file)
  const navigator = { product: "ReactNative", onLine: false }
  for (const [name, value] of Object.entries({ navigator, XMLHttpRequest: class {} })) {
    const original = Object.getOwnPropertyDescriptor(globalThis, name)
    t.after(() => {
      if (original) Object.defineProperty(globalThis, name, original)
      else delete globalThis[name]
    })
    Object.defineProperty(globalThis, name, { value, configurable: true })
  }
  const sum = page.open(server.url, newPath(), { retryForMs: 0 }).state(SUM)
  const retriable = async (count) => {
    for (let call = 0; call < count; call++)
      await assert.rejects(sum.load(), { code: "UNREACHABLE" })
  }
  await retriable(40)
  navigator.onLine = true
  await retriable(30)
  await assert.rejects(sum.follow().next(), { code: "ERR_MODULE_NOT_FOUND" })
})

test("the entry point for React is marked as code for the browser", () => {
  assert.match(readFileSync(join(PACKAGE, "dist/react.js"), "utf8"), /^"use client"/)
})
