// `headwater import` from the reference server of the base protocol.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { EventEmitter, once } from "node:events"
import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { DurableStreamTestServer } from "@durable-streams/server"
import { openServer } from "../support/server.mjs"

const JSON_TYPE = { "content-type": "application/json" }
const TEXT = { "content-type": "text/plain; charset=utf-8" }

const binary = process.env.HEADWATER_BINARY ?? assert.fail("set HEADWATER_BINARY")
const reference = new DurableStreamTestServer({ host: "127.0.0.1", port: 0 })
const source = `${await reference.start()}/v1/stream`
const headwater = await openServer({ binary })
const target = `${headwater.url}/v1/stream`
after(() => Promise.all([reference.stop(), headwater.stop()]))

/** @type {(url: string, init?: RequestInit) => Promise<Response>} */
async function ok(url, init) {
  const response = await fetch(url, init)
  assert.ok(response.ok, `${url}: ${response.status}`)
  return response
}

/** @type {(...args: string[]) => Promise<{stdout: string, stderr: string}>} */
const run = (...args) => promisify(execFile)(binary, [...args, "--url", headwater.url])

/** @type {(url: string) => Promise<string[]>} Decodes each message by itself. */
async function messages(url) {
  const page = await ok(url, { headers: { accept: "application/vnd.headwater.frames" } })
  const body = Buffer.from(await page.arrayBuffer())
  const found = []
  for (let at = 0; at < body.length; at += 4 + body.readUInt32BE(at)) {
    found.push(body.toString("utf8", at + 4, at + 4 + body.readUInt32BE(at)))
  }
  return found
}

test("JSON messages, TTL and closing are copied, and a second run appends the rest", async () => {
  const url = `${source}/json/a%20b`
  await ok(url, { method: "PUT", headers: { ...JSON_TYPE, "stream-ttl": "3600" }, body: "[[1],[]]" })
  await run("import", url)
  await ok(url, { method: "POST", headers: { ...JSON_TYPE, "stream-closed": "true" }, body: '"ü"' })
  await run("import", url)
  assert.deepEqual(await messages(`${target}/json/a%20b`), ["[1]", "[]", '"ü"'])
  const { headers } = await ok(`${target}/json/a%20b`, { method: "HEAD" })
  assert.deepEqual([headers.get("stream-ttl"), headers.get("stream-closed")], ["3600", "true"])
})

test("long text is cut after lines, or else between characters", async () => {
  for (const [name, unit] of Object.entries({ characters: "🙂", lines: "ü语\r\n" })) {
    const body = `x${unit.repeat(300_000)}`
    await ok(`${source}/${name}`, { method: "PUT", headers: TEXT, body })
    await run("import", `${source}/${name}`)
    const copied = await messages(`${target}/${name}`)
    assert.ok(copied.length > 1 && copied.every((message) => message.endsWith(unit)), name)
    assert.ok(copied.join("") === body, name)
  }
})

test("an offset of the source is refused by the copy and by a copy of that", async () => {
  const { headers } = await ok(`${source}/log`, { method: "PUT", headers: TEXT, body: "one" })
  await ok(`${source}/log`, { method: "POST", headers: TEXT, body: "two" })
  assert.match((await run("import", `${source}/log`)).stderr, /offsets .* are invalid/)
  await run("import", `${target}/log`, "--as", "/v1/stream/second")
  for (const name of ["log", "second"]) {
    const response = await fetch(`${target}/${name}?offset=${headers.get("stream-next-offset")}`)
    assert.equal((await response.json()).code, "INVALID_OFFSET")
  }
})

test("a trimmed copy is continued, but not from a re-created source", async () => {
  const url = `${source}/trimmed`
  await ok(url, { method: "PUT", headers: JSON_TYPE, body: "[1,2]" })
  await run("import", url)
  await ok(`${target}/trimmed/~/snapshot/2`, { method: "PUT" })
  await ok(`${target}/trimmed/~/retention/2`, { method: "PUT" })
  await ok(url, { method: "POST", headers: JSON_TYPE, body: "3" })
  await run("import", url)
  await ok(url, { method: "DELETE" })
  await ok(url, { method: "PUT", headers: JSON_TYPE, body: "[5,6,7,8]" })
  await assert.rejects(run("import", url), { code: 4, stderr: /other content/ })
  assert.deepEqual(await messages(`${target}/trimmed?offset=oldest`), ["2", "3"])
})

test("a name that Headwater cannot serve needs --as", async () => {
  for (const [index, name] of ["a%2F", "a%FF", "a//b", "a/~/attrs", "100%"].entries()) {
    await ok(`${source}/${name}`, { method: "PUT", headers: TEXT, body: name })
    await assert.rejects(run("import", `${source}/${name}`), { code: 4, stderr: /--as/ })
    await run("import", `${source}/${name}`, "--as", `/v1/stream/named-${index}`)
    assert.deepEqual(await messages(`${target}/named-${index}`), [name])
  }
  assert.equal((await run("ls", "--base", "--prefix", "a")).stdout, "")
})

test("a slash at the end belongs to the name if the source has that stream", async () => {
  const url = `${source}/slash`
  await ok(url, { method: "PUT", headers: TEXT, body: "without" })
  await run("import", `${url}/`)
  await ok(`${url}/`, { method: "PUT", headers: TEXT, body: "with" })
  await assert.rejects(run("import", `${url}/`), { code: 4, stderr: /cannot serve/ })
  await run("import", `${url}/`, "--as", "/v1/stream/slash-2")
  assert.deepEqual(await messages(`${target}/slash`), ["without"])
  assert.deepEqual(await messages(`${target}/slash-2`), ["with"])
})

test("two sources whose names differ only in their encoding are not merged", async () => {
  const urls = [`${source}/user:1`, `${source}/user%3A1`]
  for (const url of urls) await ok(url, { method: "PUT", headers: TEXT })
  await assert.rejects(run("import", ...urls), { code: 4, stderr: /the same name/ })
})

test("a name with %2F keeps its URL, and is not merged with the name with a slash", async () => {
  await ok(`${source}/runs%2F7`, { method: "PUT", headers: JSON_TYPE, body: "[1]" })
  await ok(`${source}/runs/7`, { method: "PUT", headers: JSON_TYPE, body: "[1,2]" })
  await run("import", `${source}/runs%2F7`)
  await assert.rejects(run("import", `${source}/runs/7`), { code: 4, stderr: /another path/ })
  assert.deepEqual(await messages(`${target}/runs%2F7`), ["1"])
})

/** @param {import("node:test").TestContext} context */
async function durableSource(context) {
  const dataDir = await mkdtemp(join(tmpdir(), "headwater-import-"))
  const server = new DurableStreamTestServer({ host: "127.0.0.1", port: 0, dataDir })
  const base = `${await server.start()}/v1/stream`
  context.after(() => server.stop().then(() => rm(dataDir, { recursive: true })))
  return { server, base }
}

test("an append that the source is syncing during the second read is no damage", async (context) => {
  const { server, base } = await durableSource(context)
  const url = `${base}/syncing`
  await ok(url, { method: "PUT", headers: JSON_TYPE, body: "[1,2]" })
  const disk = new EventEmitter()
  context.mock.method(server.store.fileHandlePool, "fsyncFile", () => {
    disk.emit("written")
    return once(disk, "synced")
  })
  const handle = server.handleRequest.bind(server)
  let reads = 0
  let appending
  context.mock.method(server, "handleRequest", async (request, response) => {
    if (request.url.endsWith("offset=-1") && ++reads === 2) {
      appending = ok(url, { method: "POST", headers: JSON_TYPE, body: "3" })
      await once(disk, "written")
    }
    await handle(request, response)
    if (request.method === "HEAD") disk.emit("synced")
  })
  await run("import", url)
  assert.equal((await appending).status, 204)
  assert.deepEqual(await messages(`${target}/syncing`), ["1", "2"])
})

test("a source with steady appends is copied", async (context) => {
  const url = `${(await durableSource(context)).base}/busy`
  await ok(url, { method: "PUT", headers: JSON_TYPE })
  /** @type {string[]} */
  const written = []
  let isImporting = true
  async function write() {
    while (isImporting) {
      const body = String(written.length)
      await ok(url, { method: "POST", headers: JSON_TYPE, body })
      written.push(body)
    }
  }
  const writing = write()
  try {
    for (let round = 0; round < 10; round++) await run("import", url)
  } finally {
    isImporting = false
    await writing
  }
  await run("import", url)
  assert.deepEqual(await messages(`${target}/busy`), written)
})
