// The official producer with the `fetch` of the manual, while the server is restarted.
//
//   node restart.mjs URL MESSAGES
//
// Prints a line when half of the messages are stored, and one at the end. It sends the last message
// when its input has ended.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { DurableStream, IdempotentProducer } from "@durable-streams/client"
import "./this-machine.mjs"

const [url, messages] = [process.argv[2], Number(process.argv[3])]

const pageUrl = new URL("../../docs/migrating.md", import.meta.url)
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
