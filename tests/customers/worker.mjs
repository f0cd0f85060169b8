// usage: node worker.mjs URL KEY
// Logs each job twice with its lease: before and after it runs.

import { setTimeout as sleep } from "node:timers/promises"
import { Headwater } from "../../sdk/typescript/dist/index.js"

const client = new Headwater(process.argv[2], process.argv[3])

async function handle({ bucket, id, messages, lease }) {
  const log = client.bucket(bucket).withLease(lease).stream("log")
  for (const job of messages) {
    if (job.is_bad) throw new Error("a bad message")
    await log.append([{ ...job, stream: id, lease, step: "begin" }])
    await sleep(10)
    await log.append([{ ...job, stream: id, lease, step: "end" }])
  }
}

await client.pools("jobs").work(handle, { concurrency: 50, onError() {} })
