// The official producer with the `fetch` of the manual, while the server is restarted.
//
//   node restart.mjs URL MESSAGES
//
// Prints a line when half of the messages are stored, and one at the end. It sends the last message
// when its input has ended. The host of the URL is on this machine, whatever its name, and its
// certificate is nobody's.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { lookup } from "node:dns"
import { DurableStream, IdempotentProducer } from "@durable-streams/client"
import { Agent, fetch as fetchByAgent } from "undici"

const LIMIT_MS = 300_000
const [url, messages] = [process.argv[2], Number(process.argv[3])]

setTimeout(() => {
  console.error(`not finished after ${LIMIT_MS} ms`)
  process.exit(1)
}, LIMIT_MS).unref()

const here = (_name, options, done) => lookup("127.0.0.1", options, done)
const dispatcher = new Agent({ connect: { lookup: here, rejectUnauthorized: false } })
globalThis.fetch = (input, options) => fetchByAgent(input, { ...options, dispatcher })
globalThis.Response = (await fetch("data:,")).constructor

const pageUrl = new URL("../../docs/reference/official-clients.md", import.meta.url)
const [, page] = readFileSync(pageUrl, "utf8").split("### Writers during a restart")
const [functionText, callText] = [...page.matchAll(/^```js\n(.*?)^```$/gms)].map(([, text]) => text)
const { patientFetch } = await import(`data:text/javascript,${encodeURIComponent(functionText)}`)
const stream = await DurableStream.create({ url, contentType: "text/plain" })
const make = new Function("IdempotentProducer", "stream", "patientFetch", `${callText}; return producer`)
const producer = make(IdempotentProducer, stream, patientFetch)

for (let number = 0; number < messages; number++) {
  if (number === messages - 1) await process.stdin.toArray()
  producer.append(`${number};`)
  if (number % 10 === 9) await producer.flush()
  if (number === messages / 2) console.log("half")
  await new Promise((resolve) => setTimeout(resolve, 1))
}
await producer.flush()
const expected = Array.from({ length: messages }, (_, number) => `${number};`).join("")
assert.equal(await (await patientFetch(url)).text(), expected)
console.log("all")
process.exit(0)
