// The workers of a pool. `lease.test.mjs` has the writes of their handlers.

import assert from "node:assert/strict"
import { generateKeyPairSync, randomUUID, sign } from "node:crypto"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { hostname, tmpdir } from "node:os"
import { join } from "node:path"
import { describe, test } from "node:test"
import { format } from "node:util"
import { Headwater, RetryAfter } from "headwater-client"
import { startServer } from "../../../tests/support/server.mjs"
import { afterServer, drop, hang, openProxy, refuse } from "../../scenarios/tests/proxy.mjs"
import { newPool, startProgram, work } from "./pool-support.mjs"
import { all, BINARY, messagesOf, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
/** Short enough to wait for its expiry. */
const LEASE = { leaseMs: 3000 }
/** Even after a lost heartbeat, the next one has three seconds for its response. */
const LONG_LEASE = { leaseMs: 9000 }

async function proxied(t) {
  const proxy = await openProxy(t, server.url)
  const acks = () =>
    Promise.all(proxy.matching(/\/ack/).map(async ({ body }) => JSON.parse(await body)))
  return Object.assign(proxy, { client: new Headwater(proxy.url), acks })
}

function assertLost(errors, ids) {
  const expected = (id) =>
    `FENCED: the lease of ${id} was lost, so its batch comes again if it is pending`
  assert.deepEqual(errors.map(({ message }) => message).sort(), ids.map(expected))
}

test("workers share the streams, and each stream is handled once and in order", async (t) => {
  const jobs = await newPool(client, 12)
  const running = new Set()
  async function handler({ id, messages, lease }) {
    assert.ok(!running.has(id))
    running.add(id)
    // One worker could finish all streams before the claim of the other arrives.
    await until(() => workers.every(({ calls }) => calls.length > 0))
    const leased = jobs.bucket.withLease(lease)
    await leased.stream("log").append(messages.map((number) => [id, number]))
    if (messages.at(-1) < 3) await leased.stream(id).append([messages.at(-1) + 1])
    running.delete(id)
  }
  const workers = range(2).map(() => work(t, client, jobs, { handler, concurrency: 3 }))
  await jobs.has(0, 0)
  const log = await messagesOf(jobs.bucket.stream("log").read())
  const numbersOf = (id) => log.filter(([stream]) => stream === id).map(([, number]) => number)
  for (const id of jobs.ids) assert.deepEqual(numbersOf(id), [1, 2, 3])
  for (const { calls, errors } of workers) assert.deepEqual([calls.length > 0, errors], [true, []])
})

test("64 slots share their claims, reads and acknowledgements", async (t) => {
  const [jobs, proxy] = [await newPool(client, 256), await proxied(t)]
  const { calls } = work(t, proxy.client, jobs, { handler() {}, concurrency: 64 })
  await jobs.has(0, 0)
  assert.deepEqual(calls.map(({ id }) => id).sort(), jobs.ids.sort())
  assert.ok(proxy.requests.length <= 256 / 8, `${proxy.requests.length} requests`)
  const acks = (await proxy.acks()).flatMap(({ wakes }) => wakes)
  assert.equal(acks.filter(({ acks, done }) => acks?.length === 1 && done).length, 256)
})

test("a worker claims for its free slots, and a slow stream delays no other", async (t) => {
  const [jobs, proxy] = [await newPool(client, 4), await proxied(t)]
  const worker = work(t, proxy.client, jobs, { concurrency: 2, worker: "ada" })
  const slow = await worker.call(0)
  await worker.call(1)
  await jobs.has(4, 2)
  const { holder, leasedSinceMs, attempt } = (await jobs.cursors()).find(({ id }) => id === slow.id)
  assert.deepEqual([holder, attempt], ["ada", 1])
  assert.ok(Math.abs(Date.now() - leasedSinceMs) < 60_000)
  for (const index of [1, 2, 3]) (await worker.call(index)).end()
  await jobs.has(1, 1)
  const first = JSON.parse(await proxy.matching(/\/claim/)[0].body)
  const claims = [first, ...(await proxy.acks()).map(({ claim }) => claim)]
  assert.deepEqual(
    claims.map(({ limit }) => limit),
    [2, 1, 1, 1],
  )
})

test("a lone message reaches its handler while no timer fires", async (t) => {
  const [jobs, proxy] = [await newPool(client, 0), await proxied(t)]
  const stream = await jobs.bucket.stream("job-0").create()
  const handled = new Promise((handler) => work(t, proxy.client, jobs, { handler, concurrency: 8 }))
  await until(() => proxy.matching(/\/claim/).length === 1)
  t.mock.timers.enable({ apis: ["setTimeout"] })
  await stream.append([1])
  assert.deepEqual((await handled).messages, [1])
  t.mock.timers.reset()
})

test("poison streams are repeated and reported, and the others are handled", async (t) => {
  const jobs = await newPool(client, 3)
  await (await jobs.bucket.stream("job-binary", BINARY).create()).append([Uint8Array.of(0)])
  const handler = ({ id }) => id === "job-0" && jobs.bucket.stream("missing").append([1])
  const { calls, errors } = work(t, client, jobs, { handler, concurrency: 4 })
  const attempts = () => calls.filter(({ id }) => id === "job-0").map(({ attempt }) => attempt)
  await until(() => attempts().length >= 3)
  assert.deepEqual(attempts().slice(0, 3), [1, 2, 3])
  const reported = new Set(errors.map(({ code, name }) => code ?? name))
  assert.deepEqual(reported, new Set(["STREAM_NOT_FOUND", "SyntaxError"]))
  const { status, pendingStreams } = await jobs.pool.info()
  assert.deepEqual([status, pendingStreams], ["failed", 2])
})

test("the attempt is 1 again after the first acknowledgement of a wake", async (t) => {
  const jobs = await newPool(client, 1)
  const pages = range(3).map((number) => `${number}`.padEnd(40_000))
  await jobs.bucket.stream("job-0").append(pages)
  const worker = work(t, client, jobs)
  ;(await worker.call(0)).fail(new Error("once"))
  const second = await worker.call(1)
  second.end()
  const third = await worker.call(2)
  assert.deepEqual([second.attempt, third.attempt, third.lease], [2, 1, second.lease])
})

test("discarded messages are a gap, and a pool below /v1/stream shares its reads", async (t) => {
  const ids = ["a", "b", "c"].map((name) => `${randomUUID()}/pooled/${name}`)
  const streams = await Promise.all(ids.map((id) => client.stream(`/v1/stream/${id}`).create()))
  const [offset] = await Promise.all(streams.map((stream) => stream.append([1])))
  const pool = await client.subscription("pooled").create({ pattern: "*/pooled/*", pool: true })
  await streams[0].publishSnapshot(offset, 1)
  await streams[0].retain(offset)
  const [proxy, seen, stop] = [await proxied(t), new Map(), new AbortController()]
  const handler = ({ id, messages, gap }) => seen.set(id, [messages, gap?.to])
  const options = { concurrency: 3, signal: stop.signal, onError() {} }
  const working = proxy.client.subscription("pooled").work(handler, options)
  await until(async () => (await pool.info()).pendingStreams === 0)
  await (stop.abort() ?? working)
  const expected = [[[], offset], ...range(2).map(() => [[1], undefined])]
  assert.deepEqual(
    [ids.map((id) => seen.get(id)), proxy.matching(/^GET/).length > 2],
    [expected, false],
  )
})

const WORKER = `
  import { once } from "node:events"
  import { Headwater } from "headwater-client"
  const bucket = new Headwater(process.argv[1]).bucket(process.argv[2])
  await bucket.subscription("jobs").work(async ({ lease }, signal) => {
    const log = bucket.withLease(lease).stream("log")
    await log.append(["first"])
    console.log("working")
    await once(process.stdin, "data")
    console.log(await log.append(["late"]).catch(({ code }) => code), signal.aborted)
  })`

for (const signal of ["SIGKILL", "SIGSTOP"]) {
  test(`another worker takes the stream of one that gets ${signal}`, async (t) => {
    const jobs = await newPool(client, 1, LEASE)
    const { child, lines } = startProgram(t, WORKER, server.url, jobs.bucket.id)
    await until(() => lines.length === 1)
    child.kill(signal)
    const { attempt, lease } = await work(t, client, jobs).call(0)
    assert.equal(attempt, 2)
    const log = jobs.bucket.withLease(lease).stream("log")
    await log.append(["second"])
    if (signal === "SIGSTOP") {
      child.kill("SIGCONT")
      child.stdin.write("go on")
      await until(() => lines.length === 2)
      assert.equal(lines[1], "FENCED true")
    }
    assert.deepEqual(await messagesOf(log.read()), ["first", "second"])
  })
}

test("a stop acknowledges finished batches, and releases the others as no attempt", async (t) => {
  const jobs = await newPool(client, 4)
  const worker = work(t, client, jobs, { concurrency: 3 })
  const [finishes, sees, throws] = await Promise.all(range(3).map(worker.call))
  let hasReturned = false
  const stopped = worker.stop().then(() => {
    hasReturned = true
  })
  await jobs.has(4, 3)
  finishes.end()
  sees.end(sees.signal.aborted)
  await jobs.has(3, 1)
  assert.equal(hasReturned, false)
  throws.fail(new Error("stopped"))
  await stopped
  await jobs.has(3, 0)
  const cursors = await jobs.cursors()
  assert.equal(cursors.find(({ isPending }) => !isPending).id, finishes.id)
  assert.deepEqual(new Set(cursors.map(({ attempt }) => attempt)), new Set([1]))
  assert.deepEqual([worker.calls.length, worker.errors], [3, []])
})

/** The same pending stream in a subscription with a wake stream. */
async function withWakeStream(options) {
  const jobs = await newPool(client, 1)
  await jobs.pool.delete()
  await jobs.pool.create({ pattern: "job-*", wakeStream: "log", ...options })
  await jobs.pool.seek({ "job-0": "oldest" })
  return jobs
}

const TYPES = {
  pool: (options) => newPool(client, 1, options),
  "wake stream": withWakeStream,
}

for (const [type, create] of Object.entries(TYPES)) {
  test(`${type}: a lease whose last acknowledgement is refused is reported once`, async (t) => {
    const jobs = await create({ leaseMs: 600_000 })
    const worker = work(t, client, jobs)
    const first = await worker.call(0)
    await jobs.pool.seek({ "job-0": "oldest" })
    first.end()
    ;(await worker.call(1)).end()
    await until(() => worker.errors.length > 0)
    await worker.stop()
    assertLost(worker.errors, ["job-0"])
  })

  test(`${type}: a stop releases what a young claim brings`, async (t) => {
    const [jobs, proxy] = [await create({ leaseMs: 600_000 }), await proxied(t)]
    // The claim stays young on a busy machine.
    const now = performance.now()
    t.mock.method(performance, "now", () => now)
    let stopped
    // The response is in memory at the stop, so the wait for it cannot run out.
    async function stopping(url, init) {
      const response = await fetch(url, init)
      if (!url.pathname.endsWith("/claim")) return response
      const body = await response.arrayBuffer()
      stopped = worker.stop()
      return new Response(body, response)
    }
    const worker = work(t, new Headwater(proxy.url, null, { fetch: stopping }), jobs)
    await until(() => Boolean(stopped))
    await stopped
    await until(async () => {
      const { holder, leasedStreams } = await jobs.pool.info()
      return !holder && !leasedStreams
    })
    assert.deepEqual([worker.calls, worker.errors, proxy.matching(/\/claim/).length], [[], [], 1])
  })
}

test("without heartbeats, a handler is cancelled, and its batch is not acknowledged", async (t) => {
  const [jobs, proxy] = [await newPool(client, 2, LEASE), await proxied(t)]
  proxy.always(/\/ack/, refuse(503))
  const worker = work(t, proxy.client, jobs, { concurrency: 2 })
  const calls = await Promise.all(range(2).map(worker.call))
  await until(() => calls.every(({ signal }) => signal.aborted))
  assert.equal(calls[0].signal.reason.code, "UNREACHABLE")
  for (const call of calls) call.end()
  await until(() => proxy.matching(/\/release/).length > 0)
  assertLost(worker.errors.slice(0, 2), jobs.ids)
  const heartbeat = { wakes: calls.map(({ lease }) => ({ lease })) }
  const inOrder = ({ wakes }) => new Set(wakes.map((wake) => JSON.stringify(wake)))
  const [first, ...later] = (await proxy.acks()).map(inOrder)
  assert.deepEqual(first, inOrder(heartbeat))
  // One lease can expire just before a heartbeat, and the other just after it.
  for (const wakes of later) assert.deepEqual(new Set([...first, ...wakes]), first)
})

test("a lost response to the last acknowledgement repeats nothing", async (t) => {
  const [jobs, proxy] = [await newPool(client, 1), await proxied(t)]
  proxy.inject(/\/ack/, afterServer(drop))
  const worker = work(t, proxy.client, jobs, { handler() {} })
  await until(() => proxy.matching(/\/ack/).filter(({ isOpen }) => !isOpen).length === 2)
  await jobs.has(0, 0)
  await worker.stop()
  assert.deepEqual([worker.calls.length, worker.errors], [1, []])
})

test("cut batches have their own records and offsets, and only the last is up to date", async (t) => {
  const jobs = await newPool(client, 1)
  const stream = jobs.bucket.stream("job-0")
  const offsets = [await stream.append(["ü"]), await stream.append([{ a: 1 }, 44])]
  offsets.push(await stream.append([5]))
  await stream.close()
  const { calls } = work(t, client, jobs, { handler() {}, maxBatch: 2 })
  await jobs.has(0, 0)
  assert.deepEqual(
    calls.map((it) => [it.messages, it.record, it.offset, it.upToDate, it.closed]),
    [
      [[1, "ü"], 0, offsets[0], false, false],
      [[{ a: 1 }, 44], 2, offsets[1], false, false],
      [[5], 4, offsets[2], true, true],
    ],
  )
})

test("the log names the stream and the attempt, and the server gets any thrown value", async (t) => {
  const [jobs, proxy] = [await newPool(client, 1), await proxied(t)]
  const { mock } = t.mock.method(console, "error", () => {})
  class Declined extends Error {}
  const thrown = [new Declined("no funds \ud83d"), Object.create(null), undefined]
  const handler = ({ attempt }) => Promise.reject(thrown[attempt - 1])
  work(t, proxy.client, jobs, { handler, onError: undefined })
  await until(() => proxy.matching(/\/ack/).length >= 3)
  const errors = (await proxy.acks()).map(({ wakes }) => wakes[0].error)
  assert.deepEqual(errors.slice(0, 3), ["Declined: no funds \ufffd", "Error", "Error: undefined"])
  assert.match(format(...mock.calls[1].arguments), /job-0, attempt 2/)
})

test("by default, a worker is named after its process, and logs a delay in one line", async (t) => {
  const jobs = await newPool(client, 1)
  const [warnings, errors] = ["warn", "error"].map(
    (it) => t.mock.method(console, it, () => {}).mock,
  )
  const worker = work(t, client, jobs, { onError: undefined })
  const { fail } = await worker.call(0)
  assert.equal((await jobs.cursors())[0].holder, `${hostname()}-${process.pid}`)
  fail(new RetryAfter(600_000))
  await jobs.has(1, 0)
  assert.match(format(...warnings.calls[0].arguments), /^headwater: a delay of job-0, .*600.*$/)
  assert.equal(errors.callCount(), 0)
})

test("the default log cuts a huge error, and keeps its calls", async (t) => {
  const { mock } = t.mock.method(console, "error", () => {})
  const handler = () => Promise.reject(new Error("x".repeat(1_000_000)))
  work(t, client, await newPool(client, 1), { handler, onError: undefined })
  await until(() => mock.callCount() > 0)
  const text = format(...mock.calls[0].arguments)
  assert.ok(text.length < 10_000)
  assert.match(text, /Error: x+ \[...\] x+\n +at handler/)
})

test("RetryAfter and start refuse values without a meaning", async () => {
  for (const delay of [Number.NaN, -1, "5", undefined]) {
    assert.throws(() => new RetryAfter(delay), RangeError)
  }
  for (const options of [
    { pool: true, start: "oldest" },
    { wakeStream: "log", start: "now" },
  ]) {
    const created = client
      .bucket("demo")
      .subscription("late")
      .create({ pattern: "*", ...options })
    await assert.rejects(created, { name: "TypeError", message: /only a pool takes start/ })
  }
})

const BLOCKING_WORKER = `
  import { Headwater } from "headwater-client"
  const [url, id, blockMs, awaits] = process.argv.slice(1)
  const bucket = new Headwater(url).bucket(id)
  let shared
  async function handler(batch) {
    console.log(batch.id)
    if (awaits) await (shared ??= bucket.stream("log").head().finally(() => (shared = undefined)))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(blockMs))
  }
  await bucket.subscription("jobs").work(handler, { concurrency: 16, onError() {} })`

// These tests wait for heartbeats, so they run side by side.
describe("leases that must not expire", { concurrency: true }, () => {
  for (const [type, create] of Object.entries(TYPES)) {
    test(`${type}: the lease outlasts a hung heartbeat and a stop, until one last request`, async (t) => {
      const [jobs, proxy] = [await create(LONG_LEASE), await proxied(t)]
      proxy.inject(/\/ack/, hang)
      const worker = work(t, proxy.client, jobs)
      const call = await worker.call(0)
      assert.equal("lease" in call, type === "pool")
      worker.stop()
      await until(() => proxy.matching(/\/ack/).length >= 4)
      call.end()
      await until(async () => (await jobs.pool.info()).pendingStreams === 0)
      const sent = (await proxy.acks()).map((body) => body.wakes?.[0] ?? body)
      const writes = sent.filter(({ acks, done }) => done || acks?.length)
      assert.deepEqual([writes.length, writes[0].acks.length, writes[0].done], [1, 1, true])
    })
  }

  test("a seek cancels only the handler of its stream", async (t) => {
    const jobs = await newPool(client, 2, LONG_LEASE)
    const worker = work(t, client, jobs, { concurrency: 2 })
    const [fenced, other] = await Promise.all(range(2).map(worker.call))
    await jobs.pool.seek({ [fenced.id]: "now" })
    await until(() => fenced.signal.aborted)
    assert.deepEqual([fenced.signal.reason.code, other.signal.aborted], ["FENCED", false])
  })

  test("handlers that together block for longer than a lease each run once", async (t) => {
    const jobs = await newPool(client, 16, LONG_LEASE)
    const { lines } = startProgram(t, BLOCKING_WORKER, server.url, jobs.bucket.id, 750)
    await jobs.has(0, 0)
    assert.equal(lines.length, 16)
  })
})

test("handlers that block after the same request get through with fewer slots", async (t) => {
  const jobs = await newPool(client, 16, LEASE)
  startProgram(t, BLOCKING_WORKER, server.url, jobs.bucket.id, 250, "awaits")
  await jobs.has(0, 0)
})

test("a generator is refused as a handler", async () => {
  for (const handler of [function* () {}, async function* () {}]) {
    const working = client.bucket("demo").subscription("jobs").work(handler)
    await assert.rejects(working, { name: "TypeError", message: /must not be a generator/ })
  }
})

test("an exception of onError ends the worker", async (t) => {
  const options = { handler: () => assert.fail(), onError: assert.fail }
  const { ended } = work(t, client, await newPool(client, 1), options)
  await assert.rejects(ended, { code: "ERR_ASSERTION" })
})

test("the deletion of the pool ends the worker, and cancels its handlers", async (t) => {
  const jobs = await newPool(client, 1)
  const worker = work(t, client, jobs, { concurrency: 2 })
  const { signal, end } = await worker.call(0)
  await jobs.pool.delete()
  await until(() => signal.aborted)
  end()
  await assert.rejects(worker.ended, { code: "SUBSCRIPTION_NOT_FOUND" })
})

test("a handler survives a restart of the server", async (t) => {
  const jobs = await newPool(client, 1)
  const worker = work(t, client, jobs, { concurrency: 2 })
  const { lease, signal, end } = await worker.call(0)
  await server.crash()
  await jobs.bucket.withLease(lease).stream("log").append(["after"])
  assert.equal(signal.aborted, false)
  end()
  await jobs.has(0, 0)
  await jobs.bucket.stream("job-0").append([2])
  assert.deepEqual((await worker.call(1)).messages, [2])
})

test("a handler outlasts the JWT with which its stream was claimed", async (t) => {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519")
  const folder = mkdtempSync(join(tmpdir(), "headwater-keys-"))
  t.after(() => rmSync(folder, { recursive: true }))
  const keys = join(folder, "jwks.json")
  writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }))
  process.env.HEADWATER_ROOT_KEY = randomUUID()
  const args = ["serve", "--auth", "--jwt-keys", keys]
  const { url, kill } = await startServer(process.env.HEADWATER_BINARY, args)
  t.after(kill)
  const jobs = await newPool(new Headwater(url, process.env.HEADWATER_ROOT_KEY), 1, LONG_LEASE)
  // A token must not be older than its bucket, and its time has whole seconds.
  const createdBy = Date.now()
  await until(() => Date.now() > createdBy + 1000)
  const tokens = []
  function newToken() {
    const iat = Math.floor(Date.now() / 1000)
    const scope = `${jobs.bucket.id}:read,subscribe`
    // The server accepts a token until 30 seconds after its expiry.
    const claims = { aud: "headwater", sub: "worker", scope, iat, exp: iat + 3 - 30 }
    const parts = [{ alg: "EdDSA" }, claims].map((part) => Buffer.from(JSON.stringify(part)))
    const text = parts.map((part) => part.toString("base64url")).join(".")
    tokens.push(`${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`)
    return tokens.at(-1)
  }
  const worker = work(t, new Headwater(url, newToken, { cacheToken: true }), jobs)
  const { signal, end } = await worker.call(0)
  const { length } = tokens
  await until(() => tokens.length > length)
  const expired = new Headwater(url, tokens[length - 1]).bucket(jobs.bucket.id)
  await assert.rejects(all(expired.list()), { status: 401 })
  assert.equal(signal.aborted, false)
  end()
  await jobs.has(0, 0)
  assert.deepEqual([worker.calls.length, worker.errors], [1, []])
})

test("a subscription without a destination is refused with the three choices", async () => {
  const created = client.bucket("demo").subscription("forgetful").create({ pattern: "job-*" })
  await assert.rejects(created, { name: "TypeError", message: /pool: true, a wakeStream or/ })
})
