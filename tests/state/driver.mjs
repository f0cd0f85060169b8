// Runs the requests of clients.mjs with the TypeScript package.

import { createInterface } from "node:readline"
import { Headwater } from "../../sdk/typescript/dist/index.js"
import { COUNT, ledger } from "./model.mjs"

const [url, path] = process.argv.slice(2)
const stream = new Headwater(url).stream(path)
const kept = new Map(
  [1, 2].map((version) => [version, stream.state(ledger(version), { snapshots: true })]),
)

async function run({ op, version, key, booking }) {
  const definition = ledger(version)
  if (op === "update") {
    return kept.get(version).update((state) => definition.decide(state, booking), { key })
  }
  if (op === "load") return stream.state(definition).load()
  if (op === "count") return stream.state(COUNT, { snapshots: true, onError() {} }).load()
  const states = []
  for await (const loaded of stream.state(definition).follow()) states.push(loaded)
  return states
}

for await (const line of createInterface({ input: process.stdin })) {
  const reply = await run(JSON.parse(line)).catch(({ message, code }) => ({ error: message, code }))
  console.log(JSON.stringify(reply))
}
