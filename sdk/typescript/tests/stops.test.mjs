// Work that ends early must not look as if it were done.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { newPath, setUp, until } from "./support.mjs"

const { client } = await setUp()
const demo = client.bucket("demo")

/** Runs a handler that can stop its worker. Returns whether its batch is still pending. */
async function isPendingAfter(handler) {
  const id = randomUUID()
  await demo.stream(`wakes-${id}`).create()
  const options = { pattern: `mail-${id}`, wakeStream: `wakes-${id}` }
  const mailer = await demo.subscription(id).create(options)
  await (await demo.stream(`mail-${id}`).create()).append([1, 2])
  const worker = new AbortController()
  await mailer.work((_, signal) => handler(signal, () => worker.abort()), worker)
  const info = async () => (await client.request(`/-/subscriptions/demo/${id}`)).json()
  await until(async () => (await info()).holder === null)
  return (await mailer.info()).pendingStreams > 0
}

const WAYS_TO_SEE_A_STOP = {
  aborted: (signal) => signal.aborted,
  reason: (signal) => signal.reason,
  throwIfAborted: (signal) => assert.throws(() => signal.throwIfAborted()),
  "a wait that takes the signal": (signal) => sleep(60_000, null, { signal }).catch(() => {}),
}

for (const [name, look] of Object.entries(WAYS_TO_SEE_A_STOP)) {
  test(`a handler that sees the stop by ${name} and returns gets its batch again`, async () => {
    assert.ok(await isPendingAfter((signal, stop) => stop() ?? look(signal)))
  })
}

test("a handler that finishes its batch without looking at the stop is acknowledged", async () => {
  assert.ok(!(await isPendingAfter((signal, stop) => signal.aborted || stop())))
})

test("a writer logs its failure, unless a call or onError gets it", async (t) => {
  const { mock } = t.mock.method(console, "error", () => {})
  const failing = (options) => {
    const writer = client.stream(newPath()).writer(options)
    writer.append(1)
    return writer
  }
  const missing = { code: "STREAM_NOT_FOUND" }
  await assert.rejects(failing().flush(), missing)
  await assert.rejects(failing().close(), missing)
  await new Promise((onError) => failing({ onError }))
  assert.equal(mock.callCount(), 0)
  failing()
  await until(() => mock.callCount() > 0)
  assert.equal(mock.calls[0].arguments[0].code, missing.code)
})
