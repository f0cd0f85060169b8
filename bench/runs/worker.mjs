// usage: node worker.mjs URL BUCKET
// The TypeScript side of ./run. It prints a number when it is ready, and one for each job.

import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"

const { Headwater, RunStore } = await import(
  `${import.meta.dirname}/../../sdk/typescript/dist/index.js`
)
const [url, bucket] = process.argv.slice(2)
const runs = new RunStore(new Headwater(url).bucket(bucket))
const TOKEN_MS = 10
/** Between two questions, so that each finds the worker idle. */
const PAUSE_MS = 20

let unfinished = 0
let onFinished = () => {}

/** Without a count, it prints a line and stays silent. @param {number | null} count @param {AbortSignal} signal */
async function* tokens(count, signal) {
  if (count === null) {
    console.log(0)
    await once(signal, "abort")
  }
  for (let index = 0; index < Number(count); index++) {
    yield { text: "token " }
    await sleep(TOKEN_MS)
  }
  if (--unfinished === 0) onFinished()
}

/** @param {string} method @param {number | null} count */
function begin(method, count) {
  unfinished++
  if (method === "submit") return runs.submit(randomUUID(), count, { key: "question" })
  return runs.start(randomUUID(), (/** @type {AbortSignal} */ signal) => tokens(count, signal))
}

/** @param {string} method */
async function firstEventMs(method) {
  await sleep(PAUSE_MS)
  const beganAt = performance.now()
  const run = await begin(method, 1)
  const items = run.follow()
  await items.next()
  const ms = performance.now() - beganAt
  await items.next()
  await items.return()
  return ms
}

/** No reader follows the runs while they stream. @param {{ method: string, runs: number, tokens: number }} job */
async function stream(job) {
  const finished = new Promise((resolve) => {
    onFinished = () => resolve(0)
  })
  const begun = await Promise.all(
    Array.from({ length: job.runs }, () => begin(job.method, job.tokens)),
  )
  await finished
  for (const run of begun)
    if ((await run.wait()) !== "complete") throw new Error("a run has failed")
  return 0
}

const stop = new AbortController()
process.once("SIGTERM", () => stop.abort())
/** @param {{ input: number | null }} run @param {AbortSignal} signal */
const agent = ({ input }, signal) => tokens(input, signal)
runs.work(agent, { concurrency: 1000, signal: stop.signal }).then(() => process.exit())
console.log(0)
for await (const line of createInterface({ input: process.stdin })) {
  const job = JSON.parse(line)
  if (job.work === "silent") await begin("submit", null)
  else console.log(await (job.work === "first" ? firstEventMs(job.method) : stream(job)))
}
