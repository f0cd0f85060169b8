// A subscription with pending streams, for the scenarios of workers.

import { text } from "node:stream/consumers"
import { range, until } from "./context.mjs"
import { listen } from "./proxy.mjs"

export const PULLED = { wake_stream: "wakes" }
export const POOL = { type: "pool" }

/** A subscription to `count` streams. Each handler of `start` waits until the scenario ends it. */
export async function pendingJobs(context, count, options, messages = [1]) {
  const { t, bucket, client, direct, stream } = context
  const call = await client()
  const subscription = { bucket, subscription: "jobs" }
  const url = `/-/subscriptions/${bucket}/jobs`
  await stream("wakes")
  if (options === POOL) await direct("PUT", url, { pattern: "job-*", ...POOL })
  else await call("subscribe", { ...subscription, pattern: "job-*", ...options })
  await direct("PATCH", url, { paused: true })
  const ids = range(count).map((number) => `job-${number}`)
  const appends = ids.map((id) => ({ stream: id, create: true, messages }))
  if (count > 0) await direct("POST", `/-/append/${bucket}`, { appends })
  const info = async () => (await direct("GET", url)).body
  // So the first wake has all of them.
  await until(async () => (await info()).pending_streams === count)
  await direct("PATCH", url, { paused: false })

  const handlers = { running: [], most: 0, calls: 0 }
  const prefix = `/${bucket}/`
  const origin = await listen(t, (request, response) => {
    // A webhook of an earlier scenario may still be retried at this port.
    if (!request.url.startsWith(prefix)) return response.writeHead(404).end()
    const handler = { id: request.url.slice(prefix.length), response }
    handlers.calls++
    handlers.most = Math.max(handlers.most, handlers.running.push(handler))
  })
  const handler_url = `${origin}/${bucket}`
  return {
    ids,
    url,
    handlers,
    info,
    start: (op, members) => call(op, { ...subscription, handler_url, ...members }),
    /** Its handlers do not wait. */
    work: (members) => call("work", { ...subscription, ...members }),
    cursor: async (id) => (await info()).streams.find(({ path }) => path === id),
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
export async function jobsOfWebhook(context, count) {
  const webhooks = []
  const webhook_url = await listen(context.t, async (request, response) => {
    webhooks.push({ body: await text(request), signature: request.headers["webhook-signature"] })
    response.end()
  })
  const jobs = await pendingJobs(context, count, { webhook_url })
  await until(() => webhooks.length > 0)
  return { jobs, webhook: webhooks[0] }
}

/** Ends each handler until no stream is pending. */
export const finish = (jobs) =>
  until(async () => {
    while (jobs.handlers.running.length > 0) jobs.end()
    return (await jobs.pending()).length === 0
  })

export const batchesOf = (worker, id) =>
  worker.items.filter(({ stream }) => stream === id).map(({ messages }) => messages)

export const messagesOf = (worker, id) => batchesOf(worker, id).flat()

/** The elements of the requests to a pool's `ack`. */
export async function sentAcks({ proxy }) {
  const bodies = await Promise.all(proxy.matching(/\/ack/).map(({ body }) => body))
  return bodies.flatMap((body) => JSON.parse(body).wakes)
}
