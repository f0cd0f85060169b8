// usage: node package.mjs URL appends|answers COUNT SECONDS
// A load through one client of the TypeScript package. Prints the milliseconds of each message.

import { randomUUID } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"

// The linters run without a build of the package.
const PACKAGE = "../../sdk/typescript/dist/index.js"
const { Headwater, writeAnswer } = await import(PACKAGE)

/** Each source has a message about this often, whether or not its last one is stored. */
const INTERVAL_MS = 25
const WARM_UP_MS = 500

const [url = "", load, count, seconds] = process.argv.slice(2)
const bucket = new Headwater(url).bucket("demo")
const names = Array.from({ length: Number(count) }, () => randomUUID())
await Promise.all(names.map((name) => bucket.stream(name).create()))
const measuredFrom = performance.now() + WARM_UP_MS
/** @type {number[]} */
const latencies = []

/** Each message is the time of its creation. */
async function* messages() {
  while (performance.now() < measuredFrom + 1000 * Number(seconds)) {
    await sleep(2 * INTERVAL_MS * Math.random())
    yield `${performance.now()}`
  }
}

/** @param {string} message */
function record(message) {
  if (Number(message) >= measuredFrom) latencies.push(performance.now() - Number(message))
}

/** @param {string} name */
async function appendIndependently(name) {
  const stream = bucket.stream(name)
  const appends = []
  for await (const message of messages()) {
    appends.push(stream.append([message]).then(() => record(message)))
  }
  await Promise.all(appends)
}

/** @param {string} name */
async function writeAndFollowAnswer(name) {
  const stream = bucket.stream(name)
  const written = writeAnswer(stream, messages())
  for await (const batch of stream.follow()) {
    for (const event of batch.messages) if (event.type === "token") record(event.text)
  }
  await written
}

await Promise.all(names.map(load === "answers" ? writeAndFollowAnswer : appendIndependently))
console.log(JSON.stringify(latencies))
