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

async function bootstrap() {
  const headers = { accept: "application/vnd.headwater.frames" }
  const response = await fetch(`${stream}/bootstrap`, { headers })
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
    const response = await fetch(`${stream}?offset=${offset}`)
    console.log(`messages ${await response.text()}`)
    offset = response.headers.get("stream-next-offset")
    isUpToDate = response.headers.has("stream-up-to-date")
  }
}

/** Reads one SSE response. Returns whether the stream is closed. */
async function follow() {
  const response = await fetch(`${stream}?live=sse&offset=${offset}`)
  if (!response.ok) throw new Error(`${response.status}: ${await response.text()}`)
  let unread = ""
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const events = (unread + text).split("\n\n")
    unread = events.pop()
    for (const event of events) {
      const field = (name) => event.match(new RegExp(`^${name}: ?(.*)`, "m"))[1]
      offset = field("id")
      if (field("event") === "data") console.log(`messages ${field("data")}`)
      else if (JSON.parse(field("data")).streamClosed) return true
    }
  }
  return false
}

await bootstrap()
await pause()
await catchUp()
await pause()
while (!(await follow().catch(console.error))) await setTimeout(200)
