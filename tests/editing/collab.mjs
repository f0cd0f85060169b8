// Two people write one text at the same time; a third joins late. All three end with one text.
//
//   node collab.mjs --url URL        against a running server
//   node collab.mjs --binary PATH    starts one on a temporary directory
//
// Every participant owns a Loro document and talks to the others only through one stream: each
// commit is one append, and whoever tails the stream imports what the others wrote. The server
// knows nothing about text or CRDTs.

import { parseArgs } from "node:util"
import { DurableStream } from "@durable-streams/client"
import { randomFrom } from "../support/random.mjs"
import { openServer } from "../support/server.mjs"
import { Participant } from "./participant.mjs"

const EDITS = 200
const LIMIT_MS = 300_000

/** Makes `count` edits, waiting now and then so that the other's edits come in between. */
async function write(who, seed, count) {
  const random = randomFrom(seed)
  for (let i = 0; i < count; i++) {
    who.edit(random)
    if (random() < 0.3) await who.flushed()
  }
  await who.flushed()
}

async function collaborate(base) {
  // 409: the bucket is there from an earlier run.
  const bucket = await fetch(`${base}/demo`, { method: "PUT" })
  if (![201, 409].includes(bucket.status)) throw new Error(`PUT /demo: ${bucket.status}`)
  const url = `${base}/demo/${crypto.randomUUID()}`
  await DurableStream.create({ url, contentType: "application/octet-stream" })

  const [ada, ben, cleo] = ["Ada", "Ben", "Cleo"].map((name) => new Participant(name, url))
  await Promise.all([ada.join(), ben.join()])
  await Promise.all([write(ada, 1, EDITS / 2), write(ben, 2, EDITS / 2)])
  await ada.reach((await ada.stream.head()).offset)
  const published = await ada.publishSnapshot()

  // Cleo arrives while the others go on writing.
  const writing = Promise.all([write(ada, 3, EDITS / 2), write(ben, 4, EDITS / 2)])
  const start = await cleo.join()
  await writing

  const { offset: tail } = await ada.stream.head()
  const everyone = [ada, ben, cleo]
  await Promise.all(everyone.map((who) => who.reach(tail)))
  for (const who of everyone) who.leave()

  console.log(`snapshot at ${published}; Cleo started from ${start.snapshotOffset}`)
  for (const who of everyone) {
    console.log(`${who.name}: ${who.text.length} characters, ${who.imported} updates read`)
  }
  const late = start.snapshotOffset === published && cleo.imported === EDITS
  if (!late) throw new Error("the late joiner did not start from the snapshot")
  if (ada.text.length === 0) throw new Error("nothing was written")
  if (!everyone.every((who) => who.text === ada.text)) throw new Error("the texts differ")
  console.log("all texts are equal")
}

const { values: options } = parseArgs({
  options: { url: { type: "string" }, binary: { type: "string" } },
})
const server = await openServer(options)
setTimeout(() => {
  console.error(`not finished after ${LIMIT_MS} ms`)
  process.exit(1)
}, LIMIT_MS).unref()
await collaborate(server.url)
await server.stop()
