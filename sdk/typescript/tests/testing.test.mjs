// The server for an application's tests. tests/packages runs the code of its guide.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { mkdtempSync, readdirSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, test } from "node:test"
import { TemporaryServer } from "../dist/testing.js"
import { messagesOf, until } from "./support.mjs"

const GUARD_MS = 120_000
const binary = process.env.HEADWATER_BINARY
const folder = mkdtempSync(join(tmpdir(), "testing-"))
process.env.TMPDIR = folder
process.env.HEADWATER_MUST_EXIST = "true"
after(() => rmSync(folder, { recursive: true }))

async function isGone(url) {
  const response = await fetch(url).catch(() => undefined)
  return !response && readdirSync(folder).length === 0
}

test("a server ignores the machine's settings, and keeps its data until it is closed", async () => {
  const server = await TemporaryServer.create({ auth: true, binary })
  const bucket = await server.newBucket()
  const stream = await bucket.stream("a").create()
  await stream.append([1])
  await server.kill()
  await server.start()
  assert.deepEqual(await messagesOf(stream.read()), [1])
  assert.notEqual((await server.newBucket()).id, bucket.id)
  assert.equal((await fetch(stream.url)).status, 401)
  await server.close()
  await server.close()
  assert.ok(await isGone(server.url))
  await assert.rejects(server.start(), /closed/)
})

test("a failed start says why, and leaves no files", async () => {
  await assert.rejects(TemporaryServer.create({ binary, args: ["--no-such"] }), /--no-such/)
  await assert.rejects(TemporaryServer.create({ binary: "/missing" }), /npm package/)
  assert.deepEqual(readdirSync(folder), [])
})

for (const [how, end, signal] of [
  ["forgets it", "", null],
  ["is killed", "process.kill(process.pid, 9)", "SIGKILL"],
]) {
  test(`the server ends with a test run that ${how}`, async () => {
    const program = `
      import { TemporaryServer } from "${import.meta.resolve("../dist/testing.js")}"
      const server = await TemporaryServer.create({ binary: process.env.HEADWATER_BINARY })
      await server.start()
      console.log(server.url)
      ${end}`
    const options = { input: program, encoding: "utf8", timeout: GUARD_MS }
    const run = spawnSync(process.execPath, ["--input-type=module"], options)
    assert.equal(run.signal, signal)
    assert.match(run.stdout, /^http:/, run.stderr)
    await until(() => isGone(run.stdout.trim()))
  })
}
