// Runs the requests of clients.mjs with the TypeScript package.

import { createInterface } from "node:readline"
import { Headwater, updateAll } from "../../sdk/typescript/dist/index.js"
import { COUNT, ledger } from "./model.mjs"

const [url, path] = process.argv.slice(2)
const client = new Headwater(url)
const stream = client.stream(path)
const handles = new Map()

function kept(path, version) {
  const name = `${version} ${path}`
  if (!handles.has(name)) {
    handles.set(name, client.stream(path).state(ledger(version), { snapshots: true }))
  }
  return handles.get(name)
}

function transfer({ version, key, paths, bookings }) {
  function decide(states) {
    const lists = states.map((state, index) => ledger(version).decide(state, bookings[index]))
    return lists.some((events) => events.length === 0) ? [] : lists
  }
  const accounts = paths.map((each) => kept(each, version))
  return updateAll(accounts, decide, { key })
}

async function run(request) {
  const { op, version, key, booking } = request
  const definition = ledger(version)
  if (op === "transfer") return transfer(request)
  if (op === "update") {
    return kept(path, version).update((state) => definition.decide(state, booking), { key })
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
