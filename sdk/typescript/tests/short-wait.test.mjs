// The short wait for a response, on a simulated clock. sdk/scenarios has the rules of all packages.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Headwater } from "headwater-client"

const stored = () => new Response(null, { status: 204, headers: { "stream-next-offset": "2" } })

/** A client that has had a response. Its further requests stay open until they get `respond()`. */
async function heldClient(t, options) {
  let now = performance.now()
  const requests = []
  const fetch = (_, { signal }) =>
    new Promise((resolve) => requests.push({ signal, respond: (it = stored()) => resolve(it) }))
  const client = new Headwater("http://127.0.0.1:1", "key", { fetch, ...options })
  t.mock.timers.enable({ apis: ["setTimeout"] })
  t.mock.method(performance, "now", () => now)
  async function pass(seconds) {
    for (let step = 0; step < 4 * seconds; step++) {
      await nextTurn()
      now += 250
      t.mock.timers.tick(250)
    }
    await nextTurn()
  }
  /** The seconds until the client abandons its newest request. */
  async function patience() {
    await nextTurn()
    const { signal } = requests.at(-1)
    let seconds = 0
    for (; !signal.aborted && seconds < 200; seconds++) await pass(1)
    return seconds
  }
  const stream = client.stream("demo/a")
  /** Appends, and responds after so many seconds. */
  async function appendIn(seconds) {
    const appended = stream.append([1])
    await pass(seconds)
    requests.at(-1).respond()
    await appended
  }
  await appendIn(0)
  return { client, stream, requests, pass, patience, appendIn }
}

test("each late response makes the client patient for one more minute", async (t) => {
  const { stream, requests, pass, patience, appendIn } = await heldClient(t)
  await appendIn(9)
  assert.equal(requests.length, 3)
  for (const _ of [1, 2]) {
    await pass(50)
    await appendIn(9)
  }
  assert.equal(requests.length, 5)
  await pass(50)
  await appendIn(1)
  await pass(10)
  void stream.append([1])
  // The body adds a moment to the 7 seconds.
  assert.equal(await patience(), 8)
})

test("an append has the whole timeout if no retry could follow a short wait", async (t) => {
  const { stream, patience } = await heldClient(t)
  stream.append(["x".repeat(900_000)]).catch(() => {})
  assert.equal(await patience(), 97)
})

test("the last attempt of a call has the whole timeout", async (t) => {
  const { stream, requests, pass } = await heldClient(t)
  const appended = stream.append([1])
  await nextTurn()
  requests.at(-1).respond(new Response(null, { status: 503, headers: { "retry-after": "55" } }))
  await pass(55 + 9)
  requests.at(-1).respond()
  await appended
})

for (const [name, call] of Object.entries({
  "a raw read": ({ client }) => client.request("/demo/a"),
  "a listing": ({ client }) => client.keys.list(),
})) {
  test(`${name} has the whole timeout`, async (t) => {
    const held = await heldClient(t)
    call(held).catch(() => {})
    assert.equal(await held.patience(), 40)
  })
}
