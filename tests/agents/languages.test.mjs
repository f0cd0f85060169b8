// The packages for TypeScript and Python share their runs. Needs ./install and HEADWATER_BINARY.

import assert from "node:assert/strict"
import { once } from "node:events"
import { text } from "node:stream/consumers"
import { test } from "node:test"
import { until } from "../support/server.mjs"
import { client, python } from "./support.mjs"

const { RunStore } = await import("headwater-client")
const runs = new RunStore(client.bucket("plain"))
const GUARD = { timeout: 120_000 }

function work(t, agent) {
  const stop = new AbortController()
  const ended = runs.work(agent, { signal: stop.signal })
  const end = () => stop.abort() ?? ended
  t.after(end)
  return end
}

async function* silent({ input }, signal) {
  yield `TypeScript: ${input}`
  await once(signal, "abort")
}

const readInPython = async (threadId) =>
  (await text(python("reader", threadId).stdout)).trim().split("\n").map(JSON.parse)

test("Python reads and stops a started run of TypeScript", GUARD, async () => {
  const event = { type: "end", list: [null, "ü"] }
  const run = await runs.start("started", async function* (signal) {
    yield event
    await once(signal, "abort")
  })
  assert.deepEqual(await readInPython("started"), [
    { type: "event", event },
    { type: "end", reason: "stopped" },
  ])
  assert.equal(await run.wait(), "stopped")
})

test("Python reads and stops a submitted run of TypeScript", GUARD, async (t) => {
  work(t, silent)
  await runs.submit("submitted", "ü")
  assert.deepEqual(await readInPython("submitted"), [
    { type: "event", event: "TypeScript: ü" },
    { type: "end", reason: "stopped" },
  ])
})

test("a run of Python passes between the workers of both languages", GUARD, async (t) => {
  const printed = text(python("any_worker", "ask", "mixed").stdout)
  await until(() => runs.newest("mixed"))
  const run = await runs.submit("mixed", "another input", { key: "1" })
  const items = run.follow()
  const next = async () => (await items.next()).value

  const stop = work(t, silent)
  assert.equal((await next()).event, "TypeScript: silent")
  await stop()
  const worker = python("any_worker", "serve")
  assert.deepEqual(await next(), { type: "resumed" })
  assert.deepEqual((await next()).event, { text: "Python: silent" })
  assert.equal(await (await runs.submit("other", "hello")).wait(), "complete")
  worker.kill("SIGTERM")
  assert.deepEqual(await once(worker, "exit"), [0, null])
  work(t, silent)
  assert.deepEqual([(await next()).type, (await next()).type], ["resumed", "event"])
  await runs.stop("mixed")

  assert.deepEqual((await printed).trim().split("\n"), [
    "{'type': 'event', 'event': 'TypeScript: silent'}",
    "{'type': 'resumed'}",
    "{'type': 'event', 'event': {'text': 'Python: silent'}}",
    "{'type': 'resumed'}",
    "{'type': 'event', 'event': 'TypeScript: silent'}",
    "{'type': 'end', 'reason': 'stopped'}",
  ])
  const stored = (await client.bucket("plain").stream(`run-${run.id}`).read().next()).value
  assert.equal(stored.messages.filter(({ type }) => type === "paused").length, 2)
})
