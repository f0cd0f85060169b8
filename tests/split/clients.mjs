// usage: node clients.mjs URL KEY_OF_EARLY KEY_OF_LATE KEY_OF_STAY
//
// Each client appends numbers to its own stream, and follows it. Any error ends the program.
// For the line `progress`, it waits until each client has read new numbers. For `verified`, it
// stops the clients, and compares what they have written and read. It then repeats the line.

import assert from "node:assert/strict"
import { createRequire } from "node:module"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import { startDriver } from "../../sdk/scenarios/tests/driver.mjs"
import { until } from "../support/server.mjs"

const file = (path) => fileURLToPath(new URL(`../../${path}`, import.meta.url))
const require = createRequire(file("tests/editing/"))
const { DurableStream, IdempotentProducer } = require("@durable-streams/client")
const { EventSource } = require("undici")

const PAUSE_MS = 100
const PROGRAMS = process.env.TEST_PROGRAMS ?? file("target/debug")
const DRIVERS = {
  typescript: `${process.env.PACKAGE_NODE ?? "node"} ${file("sdk/typescript/tests/driver.mjs")}`,
  python: `${file("sdk/python/.venv/bin/python")} ${file("sdk/python/tests/driver.py")} async`,
  rust: `${PROGRAMS}/examples/scenario-driver async`,
}
const [url, early, late, stay] = process.argv.slice(2)
const keys = { early, late, stay }
const range = (length) => Array.from({ length }, (_, index) => index)

let isStopped = false

/** `append` gets each number after the one before is stored. `read` returns all so far. */
function startClient(path, token, append, read) {
  const client = { path, token, read, written: 0 }
  async function write() {
    for (; !isStopped; await sleep(PAUSE_MS)) {
      await append(client.written)
      client.written++
    }
  }
  return Object.assign(client, { writing: write() })
}

async function send(method, path, token, body) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" }
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) })
  const text = await response.text()
  assert.ok(response.ok, `${method} ${path}: ${text}`)
  return text && JSON.parse(text)
}

async function startPackage(name, driver, bucket) {
  const path = `/${bucket}/${name}`
  const token = keys[bucket]
  const call = (op, members) => driver.call({ op, client: bucket, path, ...members })
  await driver.call({ op: "client", client: bucket, url, token })
  await call("create")
  const follower = call("follow")
  follower.then(() => assert.fail(`the follower of ${path} has ended`))
  const append = (number) => call(number % 2 ? "append" : "write", { messages: [number] })
  return startClient(path, token, append, () => follower.items.flatMap((it) => it.messages))
}

/** The official producer and `EventSource`, with their default settings and a signed link. */
async function startOfficial(bucket) {
  const path = `/${bucket}/official`
  const token = keys[bucket]
  const headers = { authorization: `Bearer ${token}` }
  const options = { url: url + path, headers, contentType: "application/json" }
  const producer = new IdempotentProducer(await DurableStream.create(options), "one", {
    onError: assert.ifError,
  })
  const link = await send("POST", "/-/links", token, { path })
  const source = new EventSource(`${url}${path}?offset=-1&live=sse&token=${link.token}`)
  const read = []
  source.addEventListener("data", ({ data }) => read.push(...JSON.parse(data)))
  source.addEventListener("error", () => assert.notEqual(source.readyState, EventSource.CLOSED))
  function append(number) {
    producer.append(String(number))
    return producer.flush()
  }
  return startClient(path, token, append, () => read)
}

const starting = Object.entries(DRIVERS).flatMap(([name, command]) => {
  const driver = startDriver(command)
  return Object.keys(keys).map((bucket) => startPackage(name, driver, bucket))
})
const clients = await Promise.all([...starting, startOfficial("early"), startOfficial("stay")])

async function waitForProgress(client) {
  const count = client.written + 2
  await until(() => client.read().length >= count)
}

async function verify({ path, token, read, written }) {
  await until(() => read().length >= written)
  assert.deepEqual(read(), range(written), path)
  assert.deepEqual(await send("GET", path, token), range(written), path)
}

for await (const line of createInterface({ input: process.stdin })) {
  if (line !== "progress") break
  await Promise.all(clients.map(waitForProgress))
  console.log(line)
}
isStopped = true
await Promise.all(clients.map(({ writing }) => writing))
await Promise.all(clients.map(verify))
console.log("verified")
process.exit()
