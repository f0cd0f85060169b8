// Workers that take several streams side by side. Each handler waits until the scenario ends it.

import assert from "node:assert/strict"
import { text } from "node:stream/consumers"
import { range, until } from "./context.mjs"
import { listen } from "./proxy.mjs"

/** A subscription to `count` streams, each with the message 1. */
async function pendingJobs({ t, bucket, client, direct, stream, append }, count, options) {
  const call = await client()
  const subscription = { bucket, subscription: "jobs" }
  const url = `/-/subscriptions/${bucket}/jobs`
  await stream("wakes")
  if (options === POOL) await direct("PUT", url, { pattern: "job-*", ...POOL })
  else await call("subscribe", { ...subscription, pattern: "job-*", ...options })
  await direct("PATCH", url, { paused: true })
  const ids = range(count).map((number) => `job-${number}`)
  await Promise.all(ids.map(async (id) => append(await stream(id), 1)))
  const info = async () => (await direct("GET", url)).body
  // So the first wake has all of them.
  await until(async () => (await info()).pending_streams === count)
  await direct("PATCH", url, { paused: false })

  const handlers = { running: [], most: 0, calls: 0 }
  const handler_url = await listen(t, (request, response) => {
    const handler = { id: request.url.slice(1), response }
    handlers.calls++
    handlers.most = Math.max(handlers.most, handlers.running.push(handler))
  })
  return {
    ids,
    url,
    handlers,
    info,
    start: (op, members) => call(op, { ...subscription, handler_url, ...members }),
    areRunning: (wanted) => until(() => handlers.running.length >= wanted),
    /** Ends the oldest handler, and returns the id of its stream. */
    end(status = 200) {
      const { id, response } = handlers.running.shift()
      response.writeHead(status).end()
      return id
    },
    async pending() {
      const { streams } = await info()
      return streams.filter(({ has_pending }) => has_pending).map(({ path }) => path)
    },
  }
}

/** Like `pendingJobs`, with the body and the signature of the subscription's first webhook. */
async function jobsOfWebhook(context, count) {
  const webhooks = []
  const webhook_url = await listen(context.t, async (request, response) => {
    webhooks.push({ body: await text(request), signature: request.headers["webhook-signature"] })
    response.end()
  })
  const jobs = await pendingJobs(context, count, { webhook_url })
  await until(() => webhooks.length > 0)
  return { jobs, webhook: webhooks[0] }
}

const PULLED = { wake_stream: "wakes" }
const POOL = { type: "pool" }

/** Ends each handler until no stream is pending. */
const finish = (jobs) =>
  until(async () => {
    while (jobs.handlers.running.length > 0) jobs.end()
    return (await jobs.pending()).length === 0
  })

const messagesOf = (worker, id) =>
  worker.items.filter(({ stream }) => stream === id).flatMap(({ messages }) => messages)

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
})

export default {
  ...scenariosOf("a worker", PULLED),
  ...scenariosOf("a pool's worker", POOL),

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

  async "a concurrency of 0 is an error"(context) {
    const jobs = await pendingJobs(context, 1, PULLED)
    await assert.rejects(jobs.start("work", { concurrency: 0 }))
    assert.deepEqual(context.proxy.matching(/\/claim/), [])
  },

  async "a stopped worker acknowledges nothing unprocessed"(context) {
    const jobs = await pendingJobs(context, 6, { ...PULLED, lease_ms: 3000 })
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
