// How far a live projection in TypeScript is behind its writers: `node live-lag.mjs URL KEY SECONDS`.
// Prints the milliseconds from the start of a write to its batch, as JSON.

import { strictEqual } from "node:assert"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { connect, createServer } from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { Headwater } from "../../sdk/typescript/dist/index.js"

const ORDERS_A_SECOND = 30
const ROUND_TRIP_MS = 40
const HANG_MS = 120_000

const [url, key, seconds] = process.argv.slice(2)
const orders = ORDERS_A_SECOND * Number(seconds)
const headwater = new Headwater(url, key)
const bucket = await headwater.bucket(randomUUID()).create()

/** The server's URL behind a delay. A new connection takes one round trip more. */
async function distantUrl() {
  const { hostname: host, port } = new URL(url)
  const relay = createServer({ noDelay: true }, (client) => {
    const server = connect({ host, port: Number(port), noDelay: true })
    for (const [from, to] of [
      [client, server],
      [server, client],
    ]) {
      from.pause().on("error", () => {})
      from.on("data", (bytes) => setTimeout(() => to.write(bytes), ROUND_TRIP_MS / 2))
      from.on("close", () => setTimeout(() => to.destroy(), ROUND_TRIP_MS / 2))
      setTimeout(() => from.resume(), ROUND_TRIP_MS)
    }
  })
  await once(relay.listen(0, "127.0.0.1"), "listening")
  return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (relay.address()).port}`
}

/**
 * One request creates an order with its event, so that the feed gets the orders at an even rate.
 * @param {number} number
 */
async function place(number) {
  await sleep((1000 * number) / ORDERS_A_SECOND)
  const headers = { "content-type": "application/json" }
  const request = { method: "PUT", headers, body: Buffer.from(`${performance.now()}`) }
  await (await headwater.request(`/${bucket.id}/order-${number}`, request)).arrayBuffer()
}

async function project() {
  const distant = new Headwater(await distantUrl(), key).bucket(bucket.id)
  const signal = AbortSignal.timeout(1000 * Number(seconds) + HANG_MS)
  const lags = []
  for await (const { messages } of distant.follow({ signal })) {
    for (const sentAt of messages) lags.push(performance.now() - Number(sentAt))
    if (lags.length >= orders) break
  }
  strictEqual(lags.length, orders)
  return lags.sort((a, b) => a - b)
}

const [lags] = await Promise.all([project(), ...Array.from({ length: orders }, (_, n) => place(n))])
console.log(JSON.stringify({ median: lags[Math.floor(orders / 2)], maximum: lags.at(-1) }))
process.exit()
