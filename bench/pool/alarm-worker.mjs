// usage: node alarm-worker.mjs URL BUCKET POOL TURNS SLOTS
// Takes so many turns. Prints their seconds, and the milliseconds from each alarm to its handler.

// The linters run without a build of the package.
const PACKAGE = "../../sdk/typescript/dist/index.js"
const { Headwater } = await import(PACKAGE)

const [url, bucket, pool, turns, slots] = process.argv.slice(2)
const stop = new AbortController()
/** @type {number[]} */
const delays = []
let left = Number(turns)

/** @param {{ alarm?: Date }} batch */
function handle({ alarm }) {
  if (alarm) delays.push(Date.now() - alarm.getTime())
  if (--left === 0) setImmediate(() => stop.abort())
}

const began = performance.now()
const options = { concurrency: Number(slots), signal: stop.signal }
await new Headwater(url).bucket(bucket).subscription(pool).work(handle, options)
const seconds = (performance.now() - began) / 1000
process.stdout.write(JSON.stringify([seconds, delays]), () => process.exit())
