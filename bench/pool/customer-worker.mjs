// usage: node customer-worker.mjs URL
// Answers each line of JSON, which names a work and its arguments, with the work's result.

import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"

// The linters run without a build of the package.
const PACKAGE = "../../sdk/typescript/dist/index.js"
const { Headwater } = await import(PACKAGE)

/** The time in which a worker learns of a job in another cluster. */
const NOTICE_MS = 500

const client = new Headwater(process.argv[2])
/** @typedef {{ bucket: string, id: string }} Batch */

/**
 * Starts a worker, and returns the function that stops it. With a `bucket`, it has only that pool.
 * @param {{ pool: string, slots: number, bucket?: string }} job
 * @param {(batch: Batch, signal: AbortSignal) => unknown} handle
 */
function start({ pool, slots, bucket }, handle) {
  const stop = new AbortController()
  const source = bucket ? client.bucket(bucket).subscription(pool) : client.pools(pool)
  const working = source.work(handle, { concurrency: slots, signal: stop.signal })
  return () => {
    stop.abort()
    return working
  }
}

/** @param {() => unknown} condition */
async function until(condition) {
  while (!condition()) await sleep(1)
}

/** @param {string} bucket @param {number} number */
async function queueJob(bucket, number) {
  const stream = client.bucket(bucket).stream(`inbox.${number}`)
  await stream.create()
  await stream.append([number])
}

/** The seconds for so many turns. @param {{ pool: string, slots: number, turns: number }} job */
async function drain(job) {
  const began = performance.now()
  let left = job.turns
  const stop = start(job, () => left--)
  await until(() => left === 0)
  await stop()
  return (performance.now() - began) / 1000
}

/** The seconds for so many appends. @param {{ bucket: string, slots: number, requests: number }} job */
async function fetchAll({ bucket, slots, requests }) {
  await queueJob(bucket, 0)
  const url = `${process.argv[2]}/${bucket}/inbox.0`
  const append = { method: "POST", headers: { "content-type": "application/json" }, body: "0" }
  const began = performance.now()
  let left = requests
  const sendInTurn = async () => {
    while (left-- > 0) {
      const { status } = await fetch(url, append)
      if (status !== 204) throw new Error(`an append got ${status}`)
    }
  }
  await Promise.all(Array.from({ length: slots }, sendInTurn))
  return (performance.now() - began) / 1000
}

/** The worker runs until the process ends. @param {{ pool: string, slots: number }} job */
async function idle(job) {
  start(job, () => process.exit(1))
  return 0
}

/**
 * Frees the slots of a busy worker one by one. Returns which of them a job of `small` gets.
 * @param {{ pool: string, slots: number, small: string }} job
 */
async function place(job) {
  /** @type {{ bucket: string, end: (value?: unknown) => void }[]} */
  const started = []
  const stop = start(job, ({ bucket }) => new Promise((end) => started.push({ bucket, end })))
  await until(() => started.length === job.slots)
  await queueJob(job.small, 0)
  await sleep(NOTICE_MS)
  let freed = 0
  while (started.at(-1)?.bucket !== job.small) {
    started[freed++]?.end()
    await until(() => started.length === job.slots + freed)
  }
  const stopped = stop()
  for (const { end } of started) end()
  await stopped
  return freed
}

/**
 * The seconds that each job of `small` waits while the turns of another bucket fill all slots.
 * With `isSpread`, those have begun at even intervals, and otherwise all at once.
 * @param {{ pool: string, slots: number, small: string, jobs: number, seconds: number, isSpread: boolean }} job
 */
async function wait(job) {
  const { slots, small, seconds, isSpread } = job
  let [slow, handled] = [0, 0]
  const stop = start(job, ({ bucket }, signal) => {
    if (bucket === small) return handled++
    const share = ++slow <= slots && isSpread ? slow / slots : 1
    return sleep(1000 * seconds * share, undefined, { signal })
  })
  await until(() => slow >= slots)
  const waits = []
  for (let number = 0; number < job.jobs; number++) {
    if (isSpread) await sleep((1000 * seconds * Math.random()) / slots)
    await queueJob(small, number)
    const began = performance.now()
    await until(() => handled > number)
    waits.push((performance.now() - began) / 1000)
  }
  await stop()
  return waits
}

/** @type {Record<string, (job: any) => Promise<unknown>>} */
const WORKS = { drain, fetchAll, idle, place, wait }
for await (const line of createInterface(process.stdin)) {
  const job = JSON.parse(line)
  console.log(JSON.stringify(await WORKS[job.work]?.(job)))
}
process.exit()
