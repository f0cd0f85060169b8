// 1,000 subscriptions recover through one receiver with a rate limit. The variants run side by
// side, and mostly wait for the delays of the outage. tests/stores/run provides $STORE_URL.

import assert from "node:assert/strict"
import { once } from "node:events"
import { Agent, createServer, request } from "node:http"
import { text } from "node:stream/consumers"
import { describe, test } from "node:test"
import { range, sleep } from "../../sdk/scenarios/tests/context.mjs"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { startServer } from "../support/server.mjs"
import { newVerifier, PACKAGES } from "./packages.mjs"

const BUCKETS = range(50).map((number) => `customer-${number}`)
const IDS = range(20).map((number) => `hook-${number}`)
const SUBSCRIPTIONS = BUCKETS.length * IDS.length
const REQUESTS_A_SECOND = 100
/** After so many failures, a subscription has the longest delay. */
const FAILURES = 7

const agent = new Agent({ keepAlive: true })
process.env.HEADWATER_LOG = "error"

/** Answers 429 beyond its rate. The path names the subscription. */
class Receiver {
  /** The time of each subscription's delivery. */
  delivered = new Map()
  refused = 0
  errors = []
  #second = 0
  #taken = 0

  constructor(verify) {
    this.verify = verify
  }

  async answer(request, response) {
    const { url, headers } = request
    if (!this.#admits()) {
      this.refused++
      return response.writeHead(429).end()
    }
    const webhook = { body: await text(request), signature: headers["webhook-signature"] }
    await this.verify(webhook).catch((error) => this.errors.push(error))
    this.delivered.set(url, performance.now())
    response.end('{"done":true}')
  }

  async listen(t, { hostname, port }) {
    const listener = createServer((request, response) => this.answer(request, response))
    await once(listener.listen({ host: hostname, port, backlog: SUBSCRIPTIONS }), "listening")
    t.after(() => listener.close().closeAllConnections())
  }

  #admits() {
    const second = Math.floor(performance.now() / 1000)
    this.#taken = second === this.#second ? this.#taken + 1 : 1
    this.#second = second
    return this.#taken <= REQUESTS_A_SECOND
  }
}

/** Only the timeout of the test limits this wait, since one delay can exceed a minute. */
async function until({ signal }, condition) {
  while (!(await condition())) await sleep(1000, undefined, { signal })
}

async function send(server, method, path, body) {
  const headers = { "content-type": "application/json" }
  const sent = request(server.url + path, { method, headers, agent }).end(JSON.stringify(body))
  const [response] = await once(sent, "response")
  const answer = await text(response)
  assert.ok(response.statusCode < 300, `${method} ${path}: ${answer}`)
  return answer
}

async function metric(server, name) {
  const lines = (await send(server, "GET", "/-/metrics")).split("\n")
  return Number(lines.find((line) => line.startsWith(`headwater_${name} `)).split(" ")[1])
}

const commits = (server) => metric(server, "commit_groups_count")
const failures = (server) => metric(server, 'subscription_delivery_failures_total{type="webhook"}')

/** A URL that refuses connections. A listener on another loopback address reserves its port. */
async function closedUrl(t) {
  return (await listen(t, assert.fail)).replace("127.0.0.1", "127.0.0.2")
}

async function subscribe(server, bucket, receiverUrl) {
  await send(server, "PUT", `/${bucket}`)
  for (const id of IDS) {
    const webhook = { url: `${receiverUrl}/${bucket}/${id}` }
    const config = { type: "webhook", pattern: "*", webhook }
    await send(server, "PUT", `/-/subscriptions/${bucket}/${id}`, config)
  }
  await send(server, "PUT", `/${bucket}/orders`, ["new"])
}

async function isAcknowledged(server, bucket) {
  const { subscriptions } = JSON.parse(await send(server, "GET", `/-/subscriptions/${bucket}`))
  return subscriptions.filter((found) => found.pending_streams === 0).length === IDS.length
}

let allStarts = Promise.resolve()

/** Starts one server at a time, before any load: a start fails if its store takes 3 s to answer. */
async function startInTurn(t, flags) {
  const start = allStarts.then(() => startServer(process.env.HEADWATER_BINARY, ["serve", ...flags]))
  allStarts = Promise.allSettled([start])
  const server = await start
  t.after(() => server.kill())
  await allStarts
  return server
}

async function recover(t, name, flags) {
  const server = await startInTurn(t, flags)
  const receiver = new Receiver(await newVerifier(name, server.url))
  const url = await closedUrl(t)
  await Promise.all(BUCKETS.map((bucket) => subscribe(server, bucket, url)))
  await until(t, async () => (await failures(server)) >= FAILURES * SUBSCRIPTIONS)

  const commitsBefore = await commits(server)
  const began = performance.now()
  await receiver.listen(t, new URL(url))
  // In a longer outage, a retry is due every 60 ms. This one saves the wait for the first.
  await send(server, "PATCH", `/-/subscriptions/${BUCKETS[0]}/${IDS[0]}`, { retry_now: true })
  await until(t, () => receiver.delivered.size === SUBSCRIPTIONS)
  for (const bucket of BUCKETS) await until(t, () => isAcknowledged(server, bucket))

  const seconds = ((Math.max(...receiver.delivered.values()) - began) / 1000).toFixed(1)
  const committed = (await commits(server)) - commitsBefore
  t.diagnostic(
    `last delivery after ${seconds} s, ${receiver.refused} refused, ${committed} commits`,
  )
  assert.deepEqual(receiver.errors, [])
  assert.ok(receiver.refused < SUBSCRIPTIONS, `${receiver.refused} requests were refused`)
}

describe("1,000 subscriptions recover", { concurrency: true, timeout: 600_000 }, () => {
  for (const name of PACKAGES) {
    const store = `${process.env.STORE_URL}/${name}`
    test(`${name}, on a disk`, (t) => recover(t, name, []))
    test(`${name}, with --durable-in`, (t) => recover(t, name, ["--durable-in", store]))
  }
})
