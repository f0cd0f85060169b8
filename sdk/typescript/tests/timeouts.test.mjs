// A timer fires at once if its delay does not fit into 32 bits.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { drainAnswers, Headwater, writeAnswer } from "headwater-client"
import { messagesOf, newPath, setUp } from "./support.mjs"

const { server } = await setUp()
const slowFetch = (url, init) => sleep(20).then(() => fetch(url, init))
const slowToken = () => sleep(20, null)

for (const timeoutMs of [Infinity, 2 ** 31 - 1, 2 ** 32]) {
  test(`a timeout of ${timeoutMs} ms does not end a call early`, async (t) => {
    const timers = ["setTimeout", "setInterval"].map((name) => t.mock.method(globalThis, name))
    const failures = []
    const options = {
      timeoutMs,
      fetch: slowFetch,
      retryForMs: 0,
      onRetry: (it) => failures.push(it),
    }
    const client = new Headwater(server.url, slowToken, { ...options, multiplex: false })
    const stream = await client.stream(newPath()).create()
    const following = messagesOf(stream.follow())
    // A large body adds to the timeout.
    await stream.append(["x".repeat(1000)])
    // Above the limit on open requests, a call waits with a timer of its own.
    await Promise.all(Array.from({ length: 40 }, () => stream.head()))
    const writer = stream.writer()
    writer.append("last")
    await writer.close({ timeoutMs })
    await stream.close()
    assert.equal((await following).at(-1), "last")

    const answer = await client.stream(newPath()).create()
    const writing = writeAnswer(answer, async function* () {
      yield await sleep(20, "Hi")
    })
    await drainAnswers(client.bucket("demo"), { timeoutMs })
    await writing
    assert.equal((await messagesOf(answer.read())).at(-1).reason, "complete")

    assert.deepEqual(failures, [])
    const delays = timers.flatMap(({ mock }) => mock.calls.map((call) => call.arguments[1]))
    assert.equal(Math.max(...delays.filter(Boolean)), 2 ** 31 - 1)
  })
}

test("a timeout that would end each request at once is refused", () => {
  for (const timeoutMs of [0, -1, Number.NaN]) {
    assert.throws(() => new Headwater(server.url, null, { timeoutMs }), RangeError)
  }
})
