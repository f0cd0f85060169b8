// usage: node worker.mjs CHECKOUT SIDE URL
// Answers each line of JSON, which names a work and its queue, with the work's seconds.

import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { Redis } from "ioredis"

const [checkout = "", side = "", url = ""] = process.argv.slice(2)
const { Headwater } = await import(`${checkout}/sdk/typescript/dist/index.js`)

/** The name of the pool, and of the consumer group. */
const WORKERS = "workers"
/** Between two appends, so that each finds the workers idle. */
const PAUSE_MS = 150

/**
 * To drain a queue, `count` is the messages of all streams, and a slot takes `size` at a time.
 * @typedef {{ work: string, queue: string, count: number, slots: number, size: number }} Job
 */
/** @typedef {[string, [string, string[]][]][] | null} RedisRead */

const client = side === "headwater" ? new Headwater(url) : new Redis(url, { protocol: 2 })

/** Returns the time at which all messages were acknowledged, before the stop. @param {Job} job */
async function drainPool({ queue, count, slots }) {
  const stop = new AbortController()
  const pool = client.bucket(queue).subscription(WORKERS)
  let left = count
  let working
  await new Promise((finish) => {
    const handle = (/** @type {{ messages: unknown[] }} */ { messages }) => {
      left -= messages.length
      if (left === 0) finish(undefined)
    }
    working = pool.work(handle, { concurrency: slots, signal: stop.signal })
  })
  const show = () => client.request(`/-/subscriptions/${queue}/${WORKERS}`, { query: { limit: 1 } })
  while ((await (await show()).json()).pending_streams > 0);
  const ended = performance.now()
  stop.abort()
  await working
  return ended
}

/** @param {Job} job */
async function drainRedis({ queue, slots, size }) {
  const [readers, count] = side === "redis" ? [slots, size] : [1, slots * size]
  const consume = async (/** @type {unknown} */ _, /** @type {number} */ reader) => {
    const group = ["GROUP", WORKERS, `reader-${reader}`, "COUNT", count]
    for (;;) {
      /** @type {RedisRead} */
      const read = await client.xreadgroup(...group, "STREAMS", queue, ">")
      const entries = read?.[0]?.[1]
      if (!entries) return
      for (const [, fields] of entries) JSON.parse(fields[1] ?? "")
      await client.xack(queue, WORKERS, ...entries.map(([id]) => id))
    }
  }
  await Promise.all(Array.from({ length: readers }, consume))
  return performance.now()
}

/** @param {Job} job */
async function drain(job) {
  const began = performance.now()
  const ended = await (side === "headwater" ? drainPool(job) : drainRedis(job))
  return [(ended - began) / 1000]
}

/**
 * The times of the appends, and then those from each response to the handler.
 * @param {Job} job
 */
async function wakeUp({ queue, count, slots }) {
  const bucket = client.bucket(queue)
  const stop = new AbortController()
  let handled = (/** @type {number} */ _) => {}
  const options = { concurrency: slots, signal: stop.signal }
  const working = bucket.subscription(WORKERS).work(() => handled(performance.now()), options)
  const appends = []
  const delays = []
  for (let number = 0; number < count; number++) {
    const stream = bucket.stream(`inbox.${number}`)
    await stream.create()
    await sleep(PAUSE_MS)
    /** @type {Promise<number>} */
    const arrival = new Promise((resolve) => {
      handled = resolve
    })
    const began = performance.now()
    await stream.append([number])
    const stored = performance.now()
    appends.push((stored - began) / 1000)
    delays.push(((await arrival) - stored) / 1000)
  }
  stop.abort()
  await working
  return [...appends, ...delays]
}

/** Starts `count` workers, which run until the process ends. @param {Job} job */
async function idle({ queue, count, slots }) {
  for (let number = 0; number < count; number++) {
    const pool = new Headwater(url).bucket(queue).subscription(WORKERS)
    pool.work(() => process.exit(1), { concurrency: slots })
  }
  return []
}

/** @type {Record<string, (job: Job) => Promise<number[]>>} */
const WORKS = { drain, wakeUp, idle }
for await (const line of createInterface(process.stdin)) {
  const job = JSON.parse(line)
  console.log(JSON.stringify(await WORKS[job.work]?.(job)))
}
process.exit()
