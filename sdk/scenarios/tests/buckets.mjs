// One worker for the pools of many buckets. All buckets have streams of the same names.

import assert from "node:assert/strict"
import { json } from "node:stream/consumers"
import { range, until } from "./context.mjs"
import { hang, listen, pass, refuse } from "./proxy.mjs"

/** Buckets whose pools have a name that no other scenario uses. Each message names its bucket. */
async function customers(context, options) {
  const { t, bucket: name, direct } = context
  const call = await context.client(options)
  const running = []
  const handler_url = await listen(t, ({ url }, response) => {
    if (url.startsWith(`/${name}`)) running.push({ stream: url.slice(name.length + 2), response })
    else response.writeHead(404).end()
  })
  const bucketOf = (customer) => `${name}-${customer}`
  const poolOf = (customer, pool = name) => `/-/subscriptions/${bucketOf(customer)}/${pool}`
  const start = (members) => call("work_on_pools", { subscription: name, ...members })
  return {
    running,
    bucketOf,
    poolOf,
    async add(customer, streams, { pool = name, message = customer, ...config } = {}) {
      await direct("PUT", `/${bucketOf(customer)}`)
      await direct("PUT", poolOf(customer, pool), { type: "pool", pattern: "job-*", ...config })
      const appends = range(streams).map((number) => ({
        stream: `job-${number}`,
        create: true,
        messages: [message],
      }))
      await direct("POST", `/-/append/${bucketOf(customer)}`, { appends })
    },
    info: async (customer, pool) => (await direct("GET", poolOf(customer, pool))).body,
    work: (members) => start({ report_errors: true, ...members }),
    /** Each handler waits until the scenario ends it. */
    start: (members) => start({ handler_url, ...members }),
    areRunning: (count) => until(() => running.length >= count),
    /** A worker waits for its handlers when it stops. */
    async stop(worker) {
      worker.cancel()
      await until(() => {
        for (const { response } of running.splice(0)) response.end()
        return worker.isDone()
      })
    },
    /** Ends the oldest handler, and returns the stream that gets its slot. */
    async next() {
      const count = running.length
      running.shift().response.end()
      await until(() => running.length === count)
      return running.at(-1).stream
    },
  }
}

const handled = (worker) => worker.items.filter(({ messages }) => messages)
const errors = (worker) => worker.items.filter(({ error }) => error)

/**
 * Lets the proxy play the clusters a, b and c, which two splits have made in this order. The pools
 * of the customer `b` are in the cluster `b`: on the real server, they have that in their name.
 */
function playClusters({ proxy, bucket: name }) {
  const neighbors = { a: ["b"], b: ["a", "c"], c: ["b"] }
  const clusters = { faults: {}, routes: new Set(), pool: (cluster) => `${name}-${cluster}` }
  proxy.rule = (seen) => {
    const customer = new RegExp(`^/-/subscriptions/${name}-(.)`).exec(seen.url)?.[1]
    if (customer) {
      const path = seen.url.replace(`/${name}/`, `/${clusters.pool(customer)}/`)
      return ({ response, forward }) => pass({ response, forward: () => forward(path) })
    }
    if (!seen.url.startsWith("/-/pools/")) return
    const known = new URL(seen.url, proxy.url).searchParams.get("cluster")?.split(",") ?? []
    const [cluster = "a"] = known
    clusters.routes.add(known.join())
    if (!neighbors[cluster].every((it) => known.includes(it))) seen.headers.prefer = "wait=0"
    async function serve({ response, forward }) {
      const body = await json(await forward(`/-/pools/${clusters.pool(cluster)}/claim`))
      response.writeHead(200, { "content-type": "application/json" })
      response.end(JSON.stringify({ ...body, cluster, neighbors: neighbors[cluster] }))
    }
    return clusters.faults[cluster] ?? serve
  }
  return clusters
}

function refuseKey({ response }) {
  const code = "INVALID_CREDENTIAL"
  response.writeHead(401, { "content-type": "application/problem+json" })
  response.end(JSON.stringify({ type: `urn:headwater:error:${code}`, code, detail: "no such key" }))
}

export default {
  async "each handler gets the messages of its own bucket, also of a later one"(context) {
    const all = await customers(context)
    await all.add("a", 3)
    // Such messages do not come with their wakes.
    await all.add("b", 3, { message: "b".repeat(70_000) })
    const worker = all.work({ concurrency: 8 })
    await until(() => worker.items.length >= 6)
    await all.add("c", 3)
    // A pool also has no pending streams before it has noticed the appends.
    await until(() => worker.items.length >= 9)
    for (const customer of "abc") {
      await until(async () => (await all.info(customer)).pending_streams === 0)
      const own = worker.items.filter(({ messages }) => messages[0][0] === customer)
      const expected = range(3).map((number) => `${all.bucketOf(customer)}/job-${number}`)
      assert.deepEqual(own.map(({ stream }) => stream).sort(), expected)
    }
    assert.equal(worker.items.length, 9)
  },

  async "a small customer gets one of the next two slots"(context) {
    const all = await customers(context)
    await all.add("big", 50)
    const worker = all.start({ concurrency: 3 })
    await all.areRunning(3)
    await all.add("small", 1)
    await until(async () => (await all.info("small")).pending_streams === 1)
    assert.ok([await all.next(), await all.next()].includes("small/job-0"))
    assert.equal(all.running.length, 3)
    await all.stop(worker)
  },

  async "heartbeats keep the leases in each bucket, and a stop gives them back"(context) {
    const all = await customers(context)
    for (const customer of "ab") await all.add(customer, 1, { lease_ttl_ms: 6000 })
    const worker = all.start({ concurrency: 2 })
    await all.areRunning(2)
    for (const customer of "ab") {
      await until(() => context.proxy.matching(new RegExp(`-${customer}/.*/ack`)).length > 0)
    }
    await all.stop(worker)
    for (const customer of "ab") {
      await until(async () => (await all.info(customer)).leased_streams === 0)
    }
  },

  async "a bad message and a deleted pool concern only their own bucket"(context) {
    const all = await customers(context)
    await all.add("bad", 1)
    await all.add("gone", 1)
    const worker = all.start({ concurrency: 2, fail_at: "bad", error: "no", report_errors: true })
    await all.areRunning(1)
    await context.direct("DELETE", all.poolOf("gone"))
    all.running.shift().response.end()
    await until(() => errors(worker).some(({ place }) => place === `${all.bucketOf("bad")}/job-0`))
    await all.add("good", 1)
    await all.areRunning(1)
    assert.equal(all.running[0].stream, "good/job-0")
    assert.ok(!worker.isDone())
    await all.stop(worker)
  },

  async "a key for one bucket ends the call"(context) {
    const { token } = await context.key(`${context.bucket}:admin`)
    await assert.rejects((await customers(context, { token })).work(), { status: 403 })
  },

  async "a worker finds each cluster, and they take turns"(context) {
    const [all, clusters] = [await customers(context), playClusters(context)]
    await all.add("a", 50, { pool: clusters.pool("a") })
    const worker = all.start({ concurrency: 3 })
    await all.areRunning(3)
    await until(() => clusters.routes.has("c,b,a"))
    const waiting = context.proxy.matching(/cluster=c/).filter(({ isOpen }) => isOpen)
    await all.add("c", 1, { pool: clusters.pool("c") })
    await until(() => waiting.every(({ isOpen }) => !isOpen))
    // The response to the waiting claim may still be on its way to the worker.
    const next = [await all.next(), await all.next(), await all.next()]
    assert.ok(next.includes("c/job-0"), `${next}`)
    assert.equal(all.running.length, 3)
    await all.stop(worker)
  },

  async "a cluster that fails is reported, and does not stop the others"(context) {
    const [all, clusters] = [await customers(context), playClusters(context)]
    const worker = all.work()
    await until(() => clusters.routes.has("c,b,a"))
    for (const [cluster, fault] of Object.entries({ b: refuseKey, c: refuse(503) })) {
      clusters.faults[cluster] = fault
      await all.add(cluster, 1, { pool: clusters.pool(cluster) })
      await until(() => errors(worker).some(({ place }) => place === cluster))
    }
    clusters.faults.c = hang
    await all.add("a", 1, { pool: clusters.pool("a") })
    await until(() => handled(worker).length === 1)
    clusters.faults = {}
    context.proxy.disconnect()
    await until(() => new Set(handled(worker).map(({ stream }) => stream)).size === 3)

    clusters.faults = { a: refuseKey, b: refuseKey, c: refuseKey }
    context.proxy.disconnect()
    await assert.rejects(worker, { status: 401 })
  },
}
