// The writes of `bucket.withLease`.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Headwater, updateAll } from "headwater-client"
import { heldUntil, openProxy } from "../../scenarios/tests/proxy.mjs"
import { newPool, work } from "./pool-support.mjs"
import { SUM } from "./state-support.mjs"
import { all, BINARY, messagesOf, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

/** A handler that waits, and handles of its bucket behind a proxy. */
async function leased(t) {
  const [jobs, proxy] = [await newPool(client, 1), await openProxy(t, server.url)]
  const worker = work(t, client, jobs)
  const call = await worker.call(0)
  const plain = new Headwater(proxy.url).bucket(jobs.bucket.id)
  const endLease = () => jobs.pool.seek({ "job-0": "now" })
  return { jobs, proxy, worker, call, plain, mine: plain.withLease(call.lease), endLease }
}

function flushed(stream, message, options) {
  const writer = stream.writer(options)
  writer.append(message)
  return writer.flush()
}

test("withLease refuses a missing lease, and the server a malformed one", async () => {
  const demo = client.bucket("demo")
  for (const lease of [undefined, null, "", {}]) {
    assert.throws(() => demo.withLease(lease), { name: "TypeError", message: /only a pool/ })
  }
  await assert.rejects(demo.withLease("none").stream("new").create(), { status: 400 })
})

test("each write fails once its lease has ended, and reads go on", async (t) => {
  const { jobs, mine, endLease } = await leased(t)
  const offset = await mine.stream("log").append([1])
  await mine.stream("log").publishSnapshot(offset, 1)
  const binary = await mine.stream("binary", BINARY).create()
  await mine.stream("other").create()
  await endLease()
  const listing = () => all(jobs.bucket.list({ attrs: true }))
  const before = await listing()
  const log = mine.stream("log")
  const sum = (id, options) => mine.stream(id).state({ ...SUM, migrate: { 0: Number } }, options)
  const writes = {
    create: () => mine.stream("new").create(),
    fork: () => log.fork(`/${mine.id}/fork`),
    append: () => log.append([2]),
    joined: () =>
      Promise.any(range(3).map((n) => log.append([n]))).catch((all) =>
        Promise.reject(all.errors[0]),
      ),
    pinned: () => log.withIncarnation().append([2], { key: "a" }),
    batch: () => binary.append([Uint8Array.of(1), Uint8Array.of(2)]),
    writer: () => flushed(log, 2),
    update: () => sum("log").update(() => [2]),
    "update that creates": () => sum("new", { create: true }).update(() => [2]),
    updateAll: () => updateAll([sum("log"), sum("other")], () => [[2], [2]]),
    attrs: () => log.setAttrs({ a: 1 }),
    "merged attrs": () => log.mergeAttrs({ a: 1 }),
    snapshot: () => mine.stream("other").publishSnapshot("0".repeat(20), 1),
    retain: () => log.retain(offset),
    rule: () => log.setRetentionRule("max-age=1d"),
    close: () => log.close(),
    "close with a message": () => log.close(2),
    delete: () => log.delete(),
  }
  for (const [name, write] of Object.entries(writes)) {
    await assert.rejects(write(), { status: 409, code: "FENCED" }, name)
  }
  const errors = []
  await sum("job-0", { snapshotEvery: 1, onError: ({ code }) => errors.push(code) }).load()
  assert.deepEqual(errors, ["FENCED"])
  assert.deepEqual(await listing(), before)
  assert.deepEqual(await messagesOf(log.read()), [1])
  // The server would refuse a lease in these.
  await mine.create()
  await mine.subscription("jobs").pause()
})

test("appends share a request only with those of the same lease", async (t) => {
  const { proxy, call, plain, mine, endLease } = await leased(t)
  // With keys, the calls are not joined, and so use the shared route.
  const append = (n) =>
    (n % 2 ? mine : plain).stream("log").append([n], { key: crypto.randomUUID() })
  const appendBoth = () => Promise.allSettled(range(4).map(append))
  await appendBoth()
  const sent = () => proxy.requests.splice(0).map(({ headers }) => headers["stream-lease"])
  assert.deepEqual(new Set(sent()), new Set([undefined, call.lease]))
  await endLease()
  const codes = (await appendBoth()).map(({ reason }) => reason?.code)
  assert.deepEqual(codes, [undefined, "FENCED", undefined, "FENCED"])
  sent()
  await nextTurn()
  await Promise.all(["log", "job-0"].map((id) => plain.stream(id).append([1])))
  assert.equal(proxy.requests.length, 1, "a refused lease does not suspend the shared route")
})

test("updateAll takes handles with the same lease, and no mixture", async (t) => {
  const { call, plain, mine } = await leased(t)
  const update = (one, other) =>
    updateAll([one.stream("log").state(SUM), other.stream("job-0").state(SUM)], () => [[1], [1]])
  await update(mine, plain.withLease(call.lease))
  await assert.rejects(update(plain, mine), /the same lease/)
})

test("a fenced write cancels its handler, even through another client", async (t) => {
  const { call, mine, endLease } = await leased(t)
  await endLease()
  await assert.rejects(mine.stream("log").append([1]), { code: "FENCED" })
  assert.equal(call.signal.reason.code, "FENCED")
})

test("the writers of a lease are flushed before the acknowledgement", async (t) => {
  const { jobs, proxy, call, mine } = await leased(t)
  // By then, a worker that did not wait would have ended the lease.
  let polls = 0
  proxy.always(
    /^POST/,
    heldUntil(async () => (await jobs.pool.info()) && ++polls > 5),
  )
  mine.stream("log").writer().append("queued")
  call.end()
  await jobs.has(0, 0)
  assert.deepEqual(await messagesOf(jobs.bucket.stream("log").read()), ["queued"])
})

test("a batch comes again if a writer of its lease has failed", async (t) => {
  const { worker, call, mine } = await leased(t)
  const failures = []
  mine
    .stream("missing")
    .writer({ onError: (error) => failures.push(error) })
    .append(1)
  await until(() => failures.length > 0)
  call.end()
  assert.deepEqual((await worker.call(1)).messages, [1])
  assert.deepEqual(worker.errors, failures)
})
