// Workers: streams side by side, the sizes of batches, and what a turn saves and reports.

import assert from "node:assert/strict"
import { base64, ROOT_KEY, range, sleep, TEXT, until } from "./context.mjs"
import {
  batchesOf,
  finish,
  jobsOfWebhook,
  messagesOf,
  POOL,
  PULLED,
  pendingJobs,
  sentAcks,
} from "./jobs.mjs"

const TURN_MS = 1000
const MAX_BODY_BYTES = 256 << 10

const scenariosOf = (name, type) => ({
  async [`${name} takes as many streams as its concurrency, each in order`](context) {
    const jobs = await pendingJobs(context, 9, type)
    const worker = jobs.start("work", { concurrency: 4 })
    await jobs.areRunning(4)
    // Each is a page of its own.
    const later = [2, 3].map((number) => `${number}`.padEnd(40_000))
    for (const id of jobs.ids) await context.append(`/${context.bucket}/${id}`, ...later)
    assert.equal(new Set(jobs.handlers.running.map(({ id }) => id)).size, 4)
    jobs.end()
    await jobs.areRunning(4)
    await finish(jobs)
    assert.equal(jobs.handlers.most, 4)
    for (const id of jobs.ids) assert.deepEqual(messagesOf(worker, id), [1, ...later])
  },

  async [`a failing handler of ${name} leaves only its own stream pending`](context) {
    const jobs = await pendingJobs(context, 3, type)
    const worker = jobs.start("work", { concurrency: 3 })
    await jobs.areRunning(3)
    const failed = jobs.end(500)
    jobs.end()
    jobs.end()
    await jobs.areRunning(1)
    // In a pool, the next attempt does not wait for the other streams.
    if (type === POOL) await until(async () => (await jobs.pending()).length === 1)
    assert.deepEqual(await jobs.pending(), [failed])
    await finish(jobs)
    for (const id of jobs.ids)
      assert.deepEqual(messagesOf(worker, id), id === failed ? [1, 1] : [1])
  },

  async [`${name} cuts a backlog into batches of 100`](context) {
    const jobs = await pendingJobs(context, 2, type, range(250))
    const worker = jobs.work({ concurrency: 2 })
    await finish(jobs)
    await until(() => worker.items.length === 6)
    const expected = [0, 100, 200].map((first) => range(250).slice(first, first + 100))
    for (const id of jobs.ids) assert.deepEqual(batchesOf(worker, id), expected)
  },

  async [`after a second, ${name} saves its finished batches`](context) {
    const jobs = await pendingJobs(context, 2, type, range(3))
    jobs.start("work", { max_batch: 1 })
    await jobs.areRunning(1)
    await sleep(TURN_MS + 50)
    const first = jobs.end()
    await jobs.areRunning(1)
    await until(async () => (await jobs.cursor(first)).acked_record === 1)
    // Only in a pool does the stream go last.
    assert.equal(jobs.handlers.running[0].id === first, type !== POOL)
    await finish(jobs)
    assert.equal(jobs.handlers.calls, 6)
  },

  async [`after a failure or a stop, ${name} saves its finished batches`](context) {
    const jobs = await pendingJobs(context, 1, type, range(5))
    const worker = jobs.start("work", { max_batch: 1 })
    const saved = async () => (await jobs.cursor("job-0")).acked_record
    for (const status of [200, 500, 200, 200]) {
      await jobs.areRunning(1)
      jobs.end(status)
    }
    await jobs.areRunning(1)
    const stopped = worker.cancel()
    await until(async () => {
      while (jobs.handlers.running.length > 0) jobs.end(500)
      return worker.isDone() && (await saved()) === 3
    })
    await stopped
    assert.deepEqual(messagesOf(worker, "job-0").slice(0, 5), [0, 1, 1, 2, 3])
  },

  async [`${name} reports discarded messages, and continues`](context) {
    const { bucket, direct, append } = context
    const jobs = await pendingJobs(context, 1, type)
    const path = `/${bucket}/job-0`
    const { tail_offset } = await jobs.cursor("job-0")
    await direct("PUT", `${path}/snapshot/${tail_offset}`, 0)
    await direct("PUT", `${path}/retention/${tail_offset}`)
    await append(path, 2, 3)
    const worker = jobs.work({ max_batch: 1, report_errors: true })
    await finish(jobs)
    await until(() => worker.items.length === 3)
    assert.match(worker.items[0].error, /OFFSET_TRIMMED.*job-0.*discarded/)
    assert.deepEqual(batchesOf(worker, "job-0"), [[2], [3]])
  },
})

export default {
  ...scenariosOf("a worker", PULLED),
  ...scenariosOf("a pool's worker", POOL),

  async "retries begin with one message and double, and stop exactly at a bad one"(context) {
    const jobs = await pendingJobs(context, 1, POOL, range(20))
    const worker = jobs.work({ max_batch: 8, fail_at: 13, error: "no such customer" })
    await until(async () => (await jobs.cursor("job-0")).attempt > 2 && worker.items.length >= 10)
    const sizes = batchesOf(worker, "job-0").map(({ length }) => length)
    assert.deepEqual(sizes.slice(0, 10), [8, 8, 1, 2, 4, 1, 2, 1, 2, 1])
    const { acked_record, last_error } = await jobs.cursor("job-0")
    assert.equal(acked_record, 13)
    assert.match(last_error, /^(\w+: )?no such customer$/)
  },

  async "a retry saves each batch, and does not end before it is back at its size"(context) {
    const jobs = await pendingJobs(context, 2, POOL, range(10))
    await context.direct("POST", `${jobs.url}/seek`, {
      cursors: [{ stream: "job-1", offset: "now" }],
    })
    jobs.start("work", { max_batch: 4 })
    await jobs.areRunning(1)
    jobs.end(500)
    await jobs.areRunning(1)
    await context.append(`/${context.bucket}/job-1`, 1)
    await sleep(TURN_MS + 50)
    for (const saved of [0, 1, 3]) {
      await jobs.areRunning(1)
      assert.equal((await jobs.cursor("job-0")).acked_record, saved)
      assert.equal(jobs.end(), "job-0")
    }
    await jobs.areRunning(1)
    assert.equal(jobs.end(), "job-1")
    await finish(jobs)
  },

  async "RetryAfter delays even the first retry"(context) {
    const jobs = await pendingJobs(context, 1, POOL)
    const worker = jobs.work({ fail_at: 1, retry_after_ms: 600_000 })
    await until(async () => (await jobs.cursor("job-0")).attempt === 2)
    await context.append(await context.stream("job-later"), 2)
    await until(() => worker.items.length >= 2)
    assert.deepEqual(
      worker.items.map(({ stream }) => stream),
      ["job-0", "job-later"],
    )
    assert.equal((await sentAcks(context))[0].retry_after_ms, 600_000)
  },

  async "the long errors of many streams fit into the requests"(context) {
    const jobs = await pendingJobs(context, 100, POOL)
    // JSON takes six bytes for a control character, and the cut falls inside the emoji.
    jobs.work({ concurrency: 100, fail_at: 1, error: `${"\x01".repeat(480)}${"😀".repeat(500)}` })
    await until(async () => (await jobs.info()).streams.every(({ last_error }) => last_error))
    const bodies = await Promise.all(context.proxy.matching(/\/ack/).map(({ body }) => body))
    assert.ok(bodies.every(({ length }) => length <= MAX_BODY_BYTES))
    assert.match((await jobs.cursor("job-0")).last_error, /😀$/u)
  },

  async "no batch ends inside a character of a text stream"(context) {
    const { server, stream } = context
    const jobs = await pendingJobs(context, 0, POOL)
    const headers = { "content-type": "text/plain", authorization: `Bearer ${ROOT_KEY}` }
    const path = await stream("job-text", headers)
    const bytes = Buffer.from("aé€b")
    for (const byte of bytes) {
      await fetch(server.url + path, { method: "POST", headers, body: Buffer.of(byte) })
    }
    const worker = jobs.work({ ...TEXT, max_batch: 2 })
    await until(() => worker.items.length === 4)
    const joined = (parts) => Buffer.concat(parts.map((part) => Buffer.from(part, "base64")))
    const texts = batchesOf(worker, "job-text").map((parts) => base64(joined(parts)))
    assert.deepEqual(texts, [..."aé€b"].map(base64))
  },

  async "a pool can start now, but not on a server that would ignore it"(context) {
    const { bucket, client, direct, exists, proxy, stream, append } = context
    const [call, path] = [await client(), await stream("job-0")]
    const pool = { bucket, subscription: "jobs" }
    const create = () => call("subscribe", { ...pool, pattern: "job-*", pool: true, start: "now" })
    const url = `/-/subscriptions/${bucket}/jobs`
    await append(path, 1)
    proxy.inject(/version/, ({ response }) => {
      response.writeHead(200, { "content-type": "application/json" })
      response.end(JSON.stringify({ name: "headwater", version: "0.13.0" }))
    })
    await assert.rejects(create(), /0\.14\.0.*0\.13\.0/)
    assert.equal(await exists(url), false)
    await create()
    await append(path, 2)
    // A repeated create moves no cursor, and keeps what an operator has changed.
    await direct("PATCH", url, { lease_ttl_ms: 90_000, description: "changed" })
    await create()
    const worker = call("work", pool)
    await until(() => worker.items.length > 0)
    assert.deepEqual(messagesOf(worker, "job-0"), [2])
  },

  async "a state handle shares its state with a handle that has a lease"(context) {
    const { client, direct, proxy, stream, stored } = context
    const jobs = await pendingJobs(context, 1, POOL)
    const claimed = await direct("POST", `${jobs.url}/claim`, { worker: "ada", limit: 1 })
    const [{ lease }] = claimed.body.wakes
    const [call, path] = [await client(), await stream()]
    const update = (event, members) => call("state_update", { path, messages: [event], ...members })
    await update(1)
    const reads = proxy.matching(/^GET/).length
    await update(2, { lease })
    assert.deepEqual(await update(3), [1, 2, 3])
    assert.equal(proxy.matching(/^GET/).length, reads)
    await direct("POST", `${jobs.url}/release`, { lease })
    await assert.rejects(update(4, { lease }), { code: "FENCED" })
    await update(5)
    assert.deepEqual(await stored(path), [1, 2, 3, 5])
  },

  async "by default, a worker takes one stream at a time"(context) {
    const jobs = await pendingJobs(context, 3, PULLED)
    jobs.start("work")
    await finish(jobs)
    assert.deepEqual([jobs.handlers.most, jobs.handlers.calls], [1, 3])
  },

  async "the stream at which another worker has died comes last"(context) {
    const jobs = await pendingJobs(context, 3, { ...PULLED, lease_ms: 1000 })
    await context.direct("POST", `${jobs.url}/claim`, { worker: "dead" })
    await until(async () => (await jobs.info()).last_error?.includes('"job-0"'))
    await context.direct("PATCH", jobs.url, { lease_ttl_ms: 60_000 })
    const worker = jobs.start("work")
    await finish(jobs)
    assert.deepEqual(
      worker.items.map(({ stream }) => stream),
      ["job-1", "job-2", "job-0"],
    )
  },

  async "a concurrency or a batch size of 0 is an error"(context) {
    const jobs = await pendingJobs(context, 1, PULLED)
    await assert.rejects(jobs.start("work", { concurrency: 0 }), /concurrency/)
    await assert.rejects(jobs.start("work", { max_batch: 0 }), /max_?batch/i)
    assert.deepEqual(context.proxy.matching(/\/claim/), [])
  },

  async "a stopped worker acknowledges nothing unprocessed"(context) {
    const jobs = await pendingJobs(context, 6, PULLED)
    const worker = jobs.start("work", { concurrency: 3 })
    await jobs.areRunning(3)
    const processed = jobs.end()
    await jobs.areRunning(3)
    const stopped = worker.cancel()
    await until(async () => {
      while (jobs.handlers.running.length > 0) jobs.end(500)
      return worker.isDone() && (await jobs.info()).holder === null
    })
    await stopped
    const others = jobs.ids.filter((id) => id !== processed)
    assert.deepEqual(await jobs.pending(), others)
  },

  async "a worker that has lost its lease starts no further stream of that wake"(context) {
    const { direct, proxy } = context
    const jobs = await pendingJobs(context, 6, PULLED)
    jobs.start("work", { concurrency: 2 })
    await jobs.areRunning(2)
    // A seek ends the wake, and the pause prevents the next one.
    await direct("PATCH", jobs.url, { paused: true })
    await direct("POST", `${jobs.url}/seek`, { cursors: [{ stream: "job-0", offset: "oldest" }] })
    const claims = proxy.matching(/\/claim/).length
    jobs.end()
    jobs.end()
    await until(() => proxy.matching(/\/claim/).length > claims)
    assert.deepEqual([jobs.handlers.calls, await jobs.pending()], [2, jobs.ids])
    await direct("PATCH", jobs.url, { paused: false })
    await finish(jobs)
  },

  async "the streams of a webhook are processed side by side"(context) {
    const { jobs, webhook } = await jobsOfWebhook(context, 5)
    const processing = jobs.start("process_webhook", { ...webhook, concurrency: 3 })
    await jobs.areRunning(3)
    await finish(jobs)
    await processing
    assert.deepEqual([jobs.handlers.most, jobs.handlers.calls], [3, 5])
  },

  async "a receiver refuses the wake of another subscription or bucket"(context) {
    const { jobs, webhook } = await jobsOfWebhook(context, 1)
    for (const receiver of [{ subscription: "other" }, { bucket: "other" }]) {
      const processing = jobs.start("process_webhook", { ...webhook, ...receiver })
      await assert.rejects(processing, /the wake belongs to another subscription/)
    }
    assert.equal(jobs.handlers.calls, 0)
    const processing = jobs.start("process_webhook", webhook)
    await finish(jobs)
    await processing
    assert.equal(jobs.handlers.calls, 1)
  },
}
