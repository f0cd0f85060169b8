// Work that ends early must not look as if it were done.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { format } from "node:util"
import { SUM } from "./state-support.mjs"
import { messagesOf, newPath, setUp, until } from "./support.mjs"

const { client } = await setUp()
const demo = client.bucket("demo")

/** Runs a handler that stops its worker. */
async function workOnce(handler) {
  const id = randomUUID()
  await demo.stream(`wakes-${id}`).create()
  const options = { pattern: `mail-${id}`, wakeStream: `wakes-${id}` }
  const mailer = await demo.subscription(id).create(options)
  await (await demo.stream(`mail-${id}`).create()).append([1, 2])
  const worker = new AbortController()
  await mailer.work((_, signal) => handler(signal, () => worker.abort()), worker)
  return { id, mailer }
}

/** Returns whether the handler's batch is still pending. */
async function isPendingAfter(handler) {
  const { id, mailer } = await workOnce(handler)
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

const WAYS_TO_LISTEN = {
  addEventListener: (signal) => new Promise((end) => signal.addEventListener("abort", end)),
  onabort: (signal) => new Promise((onabort) => Object.assign(signal, { onabort })),
  once: (signal) => once(signal, "abort"),
}

for (const [name, listen] of Object.entries(WAYS_TO_LISTEN)) {
  test(`a handler that hears the stop through ${name} gets its batch again`, async () => {
    assert.ok(await isPendingAfter((signal, stop) => Promise.all([listen(signal), stop()])))
  })
}

test("calls that have taken the signal and have ended do not prevent the acknowledgement", async () => {
  async function handler(signal, stop) {
    await sleep(1, null, { signal })
    const stream = await client.stream(newPath()).create({ signal })
    await stream.append([1], { signal })
    await stream.state(SUM).update(() => [1], { signal })
    await messagesOf(stream.read({ signal }))
    stop()
  }
  assert.ok(!(await isPendingAfter(handler)))
})

test("work returns after the acknowledgement of a handler that has stopped it", async (t) => {
  const { fetch } = globalThis
  const order = []
  // Without a round trip, the wait cannot reach its limit on a busy machine.
  t.mock.method(globalThis, "fetch", async (url, init) => {
    if (!url.pathname.endsWith("/ack")) return fetch(url, init)
    await sleep(20)
    order.push("acknowledged")
    return new Response(null, { status: 204 })
  })
  await workOnce((_, stop) => stop())
  assert.deepEqual(order, ["acknowledged"])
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
  const logged = format(...mock.calls[0].arguments)
  assert.match(logged, /messages for demo\/.+ were not stored.*STREAM_NOT_FOUND/)
})

test("a writer with a used epoch says that some messages may be stored", async () => {
  const stream = await client.stream(newPath(), { contentType: "text/plain" }).create()
  function write(...messages) {
    const writer = stream.writer({ producerId: "sensor", epoch: 1 })
    for (const message of messages) writer.append(message)
    return writer.close()
  }
  await write("a")
  await assert.rejects(write("b", "c"), /PRODUCER_FENCED.*may have stored later ones/)
  assert.deepEqual(await messagesOf(stream.read()), ["a", "c"])
})
