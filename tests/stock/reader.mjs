// A reader on Node's `fetch`. test_stock.py describes its input and output.

import { once } from "node:events"
import { setTimeout } from "node:timers/promises"

const stream = process.argv[2]
let offset

async function pause() {
  console.log("paused")
  await once(process.stdin.resume(), "data")
  process.stdin.pause()
}

/** Throws after a failure that a retry can cure, and ends the program after a refusal. */
async function get(suffix, headers) {
  const response = await fetch(stream + suffix, { headers })
  if (response.ok) return response
  const { status } = response
  const error = new Error(`${status}: ${await response.text()}`)
  if (status >= 500 || status === 408 || status === 429) throw error
  console.error(error)
  process.exit(1)
}

/** The value of an event's field, which can have several lines. */
function field(event, name) {
  const lines = event.split("\n").filter((line) => line.startsWith(`${name}:`))
  return lines.map((line) => line.replace(/^\w+: ?/, "")).join("\n")
}

async function bootstrap() {
  const response = await get("/bootstrap", { accept: "application/vnd.headwater.frames" })
  const body = Buffer.from(await response.arrayBuffer())
  const frames = []
  for (let start = 0; start < body.length; start += 4 + frames.at(-1).length) {
    frames.push(body.subarray(start + 4, start + 4 + body.readUInt32BE(start)))
  }
  console.log(`snapshot ${frames[0]}\nmessages [${frames.slice(1).join()}]`)
  offset = response.headers.get("stream-next-offset")
}

async function catchUp() {
  for (let isUpToDate = false; !isUpToDate; ) {
    const response = await get(`?offset=${offset}`)
    console.log(`messages ${await response.text()}`)
    offset = response.headers.get("stream-next-offset")
    isUpToDate = response.headers.has("stream-up-to-date")
  }
}

/** Reads one SSE response. Returns whether the stream is closed. */
async function follow() {
  const response = await get(`?live=sse&offset=${offset}`)
  let unread = ""
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const events = (unread + text).split("\n\n")
    unread = events.pop()
    for (const event of events) {
      offset = field(event, "id")
      if (field(event, "event") === "data") console.log(`messages ${field(event, "data")}`)
      else if (JSON.parse(field(event, "data")).streamClosed) return true
    }
  }
  return false
}

await bootstrap()
await pause()
await catchUp()
await pause()
while (!(await follow().catch(console.error))) await setTimeout(200)
