// When a busy client starts its append requests. The clock is simulated.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Headwater } from "headwater-client"

/** A client whose requests stay open until a test calls their `refuse`. */
function stalledClient(t) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] })
  t.mock.method(performance, "now", () => Date.now())
  const requests = []
  const fetch = () =>
    new Promise((resolve) => {
      const refuse = () => resolve(new Response("", { status: 503 }))
      requests.push({ sentAt: Date.now(), refuse })
    })
  const client = new Headwater("http://127.0.0.1:1", "key", { fetch, retryForMs: 0 })
  let streams = 0
  /** Each append has a stream of its own, so none waits for an earlier one. */
  async function appendEvery(stepMs, totalMs, bucket = "demo") {
    for (let elapsedMs = 0; elapsedMs < totalMs; elapsedMs += stepMs) {
      client
        .stream(`${bucket}/${streams++}`)
        .append([1])
        .catch(() => {})
      await nextTurn()
      t.mock.timers.tick(stepMs)
      await nextTurn()
    }
  }
  return { requests, appendEvery }
}

test("appends do not wait for the responses of a commit of 100 ms", async (t) => {
  const { requests, appendEvery } = stalledClient(t)
  await appendEvery(1, 100)
  const times = [...requests.map(({ sentAt }) => sentAt), Date.now()]
  const pauses = times.slice(1).map((time, index) => time - times[index])
  assert.ok(Math.max(...pauses) <= 10, `${pauses}`)
})

test("a client opens 32 requests until the first one times out", async (t) => {
  const { requests, appendEvery } = stalledClient(t)
  await appendEvery(50, 39_000)
  assert.equal(requests.length, 32)
})

test("a browser opens four requests, and the next one at a response or after 250 ms", async (t) => {
  globalThis.XMLHttpRequest = class {}
  t.after(() => delete globalThis.XMLHttpRequest)
  const { requests, appendEvery } = stalledClient(t)
  await appendEvery(50, 100, "other")
  await appendEvery(50, 250)
  assert.equal(requests.length, 4)
  requests[2].refuse()
  await appendEvery(1, 20)
  assert.equal(requests.length, 5)
  await appendEvery(50, 250)
  assert.equal(requests.length, 6)
})

test("lost requests cause no pause after one that has got a response", async (t) => {
  const { requests, appendEvery } = stalledClient(t)
  await appendEvery(50, 20_000)
  const lost = requests.length
  for (let count = 1; count <= 5; count++) {
    requests.at(-1).refuse()
    await appendEvery(1, 1)
    assert.equal(requests.length, lost + count)
  }
})

test("appends of separate tasks share a request once that has worked", async (t) => {
  const paths = []
  const offset = "00000000000000000002"
  const result = { status: 200, next_offset: offset }
  const fetch = async ({ pathname }) => {
    paths.push(pathname)
    if (pathname.startsWith("/-/")) return Response.json({ results: [result, result] })
    return new Response(null, { status: 204, headers: { "stream-next-offset": offset } })
  }
  t.mock.method(globalThis, "fetch", fetch)
  const bucket = new Headwater("http://127.0.0.1:1").bucket("demo")
  const append = (id) => bucket.stream(id).append([1])
  const inOwnTask = (id) => nextTurn(id).then(append)

  await Promise.all(["a", "b"].map(inOwnTask))
  await Promise.all(["a", "b"].map(append))
  await Promise.all(["a", "b"].map(inOwnTask))
  assert.deepEqual(paths, ["/demo/a", "/demo/b", "/-/append/demo", "/-/append/demo"])
})
