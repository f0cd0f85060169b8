// The official client follows a JSON stream whose long backlog a deploy cuts off.
//
//   node backlog.mjs URL
//
// Prints a line when its first response has begun, and reads that once its input has ended. Prints
// the number of messages so far after each failure and each batch, until the stream is closed.

import { setTimeout as sleep } from "node:timers/promises"
import { stream } from "@durable-streams/client"
import "./this-machine.mjs"

const ATTEMPTS_MAX = 5
let [offset, count] = ["-1", 0]

for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
  const response = await stream({ url: process.argv[2], offset, live: true })
  if (attempt === 0) {
    console.log("begun")
    await process.stdin.toArray()
  }
  response.subscribeJson((batch) => {
    // `response.offset` is at the end of the backlog as soon as the headers have arrived.
    offset = batch.offset
    count += batch.items.length
    if (batch.items.length > 0) console.log(`has ${count}`)
    if (batch.streamClosed) process.exit(0)
  })
  await response.closed.then(
    () => new Promise(() => {}),
    () => console.log(`failed with ${count}`),
  )
  await sleep(100)
}
process.exit(1)
