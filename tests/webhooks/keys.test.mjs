// Many webhooks reach a receiver that has no keys yet.

import assert from "node:assert/strict"
import { generateKeyPairSync, sign } from "node:crypto"
import { describe, test } from "node:test"
import { range } from "../../sdk/scenarios/tests/context.mjs"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { newVerifier, PACKAGES } from "./packages.mjs"

const CLUSTERS = ["east", "west", "north"]
const PAIRS = new Map([...CLUSTERS, "forger"].map((kid) => [kid, generateKeyPairSync("ed25519")]))

/** A webhook of the bucket with this number in a cluster. */
function webhook(cluster, number, kid = cluster) {
  const body = JSON.stringify({
    subscription_id: "hook",
    bucket_id: `${cluster}-${number}`,
    wake_id: "w",
    generation: 1,
    streams: [],
    callback_token: "t",
  })
  const time = Math.floor(Date.now() / 1000)
  const proof = sign(null, Buffer.from(`${time}.${body}`), PAIRS.get(kid).privateKey)
  return { body, signature: `t=${time},kid=${kid},ed25519=${proof.toString("base64url")}` }
}

/** A client behind a proxy that routes by bucket. `outcomes` verifies webhooks concurrently. */
async function setUp(t, name) {
  const proxy = { requests: 0, isBlocked: false }
  const url = await listen(t, (request, response) => {
    proxy.requests++
    if (proxy.isBlocked) return response.writeHead(403).end()
    const [, kid] = /bucket=([a-z]+)/.exec(request.url)
    const keys = [{ ...PAIRS.get(kid).publicKey.export({ format: "jwk" }), kid }]
    response.writeHead(200, { "content-type": "application/jwk-set+json" })
    response.end(JSON.stringify({ keys }))
  })
  const verify = await newVerifier(name, url)
  const began = performance.now()
  return {
    proxy,
    async outcomes(webhooks) {
      const results = await Promise.allSettled(webhooks.map(verify))
      return results.map(({ reason }) => (reason ? reason.status : "valid"))
    },
    /** The requests that may have missed their key so far. */
    allowance: () => 8 * Math.ceil((performance.now() - began) / 1000),
  }
}

for (const name of PACKAGES) {
  describe(name, { timeout: 120_000 }, () => {
    test("the webhooks of many buckets in three clusters are all valid", async (t) => {
      const { proxy, outcomes } = await setUp(t, name)
      const all = CLUSTERS.flatMap((cluster) => range(30).map((no) => webhook(cluster, no)))
      assert.deepEqual(await outcomes(all), Array(90).fill("valid"))
      assert.ok(proxy.requests <= 8 * CLUSTERS.length, `${proxy.requests} requests`)
    })

    test("forged webhooks cause few requests, and displace no genuine one", async (t) => {
      const { proxy, outcomes, allowance } = await setUp(t, name)
      const forged = range(100).map((no) => webhook("east", no, "forger"))
      const seen = await outcomes([...forged, webhook("east", 100)])
      assert.deepEqual(seen, [...Array(100).fill(401), "valid"])
      assert.ok(proxy.requests <= 1 + allowance(), `${proxy.requests} requests`)
    })

    test("a failure to get the keys is no invalid signature", async (t) => {
      const { proxy, outcomes, allowance } = await setUp(t, name)
      proxy.isBlocked = true
      assert.deepEqual(await outcomes([webhook("east", 0)]), [403])
      proxy.isBlocked = false
      assert.deepEqual(await outcomes([webhook("east", 0)]), ["valid"])

      proxy.isBlocked = true
      const others = range(30).map((no) => webhook("west", no))
      assert.deepEqual(await outcomes(others), Array(30).fill(403))
      for (const _ of range(30)) assert.deepEqual(await outcomes([others[0]]), [403])
      assert.ok(proxy.requests <= 2 + allowance(), `${proxy.requests} requests`)
    })
  })
}
