// The ack that ends a turn of a pool also claims the next stream, and returns its first messages.

import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { range, until } from "./context.mjs"
import { batchesOf, finish, POOL, pendingJobs } from "./jobs.mjs"
import { afterServer, drop } from "./proxy.mjs"

/** The member `claim` of each request to `ack`. */
async function claimsOfAcks({ proxy }) {
  const bodies = await Promise.all(proxy.matching(/\/ack/).map(({ body }) => body))
  return bodies.map((body) => JSON.parse(body).claim)
}

export default {
  async "a turn takes one request"(context) {
    // Such a message must not make the response look like a refusal.
    const messages = ["urn:headwater:error:FENCED"]
    const jobs = await pendingJobs(context, 5, POOL, messages)
    const worker = jobs.work()
    await finish(jobs)
    await until(() => worker.items.length === 5)
    for (const id of jobs.ids) assert.deepEqual(batchesOf(worker, id), [messages])
    const limits = (await claimsOfAcks(context)).map(({ limit }) => limit)
    assert.deepEqual(limits, [1, 1, 1, 1, 1])
    // The first claim needs a read, and the second one waits for new messages.
    assert.equal(context.proxy.matching(/\/job-|\/-\/read/).length, 1)
    assert.ok(context.proxy.matching(/\/claim/).length <= 2)
  },

  async "the messages that come with an ack are cut into batches too"(context) {
    const jobs = await pendingJobs(context, 3, POOL, range(3))
    const worker = jobs.work({ max_batch: 2 })
    await until(() => worker.items.length === 6)
    for (const id of jobs.ids) assert.deepEqual(batchesOf(worker, id), [[0, 1], [2]])
  },

  async "a worker claims separately if the server ignores the claim of an ack"(context) {
    const { proxy } = context
    const jobs = await pendingJobs(context, 6, POOL)
    proxy.rule = (seen) => {
      seen.body = seen.body.then((body) => `${body}`.replace('"claim":', '"other":'))
    }
    const worker = jobs.work({ concurrency: 2 })
    await finish(jobs)
    await until(() => worker.items.length === 6)
    assert.ok(proxy.matching(/\/claim/).length >= 3)
  },

  async "a repeated ack claims nothing, and a lost wake comes again when it expires"(context) {
    const jobs = await pendingJobs(context, 2, POOL)
    const setLease = (lease_ttl_ms) => context.direct("PATCH", jobs.url, { lease_ttl_ms })
    context.proxy.inject(/\/ack/, async (exchange) => {
      await setLease(1000)
      await afterServer(() => setLease(600_000))(exchange)
      drop(exchange)
    })
    const worker = jobs.work()
    await finish(jobs)
    await until(() => worker.items.length >= 2)
    const [first, repeated] = await claimsOfAcks(context)
    assert.deepEqual([first.limit, repeated], [1, undefined])
    assert.deepEqual(worker.items.map(({ stream }) => stream).sort(), jobs.ids)
  },

  async "a wake that an ack brings after a stop is released"(context) {
    const jobs = await pendingJobs(context, 2, POOL)
    await context.direct("PATCH", jobs.url, { lease_ttl_ms: 600_000 })
    // A stopped worker waits only 2 s for the ack, so the proxy holds it for just one read.
    const [call, path] = [await context.connectedClient(), await context.stream()]
    const stopped = new Promise((resolve) => {
      context.proxy.inject(/\/ack/, async ({ response, forward }) => {
        const upstream = await forward()
        const body = await buffer(upstream)
        const cancelled = worker.cancel()
        // The driver has begun the stop when it has run a later request.
        await call("read", { path })
        response.writeHead(upstream.statusCode, upstream.headers).end(body)
        resolve(cancelled)
      })
    })
    const worker = jobs.work()
    await stopped
    await until(async () => (await jobs.info()).leased_streams === 0)
    const { streams, pending_streams } = await jobs.info()
    assert.deepEqual([pending_streams, ...streams.map(({ attempt }) => attempt)], [1, 1, 1])
    assert.equal(worker.items.length, 1)
  },
}
