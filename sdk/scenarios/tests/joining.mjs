// Concurrent appends to one stream. A client joins them, and each call keeps its own result.

import assert from "node:assert/strict"
import { PATIENT, range, until } from "./context.mjs"
import { afterServer, drop, heldUntil, pass, refuse } from "./proxy.mjs"

const CALLS = 30

/** A client that collects its next appends, because many earlier requests are open. */
async function collecting({ client, stall, stream }) {
  const call = await client(PATIENT)
  await stall(call, await stream())
  const path = await stream()
  const append = (message, more) => call("append", { path, messages: [message], ...more })
  return { path, append }
}

const sorted = (numbers) => numbers.toSorted((a, b) => a - b)

export default {
  async "each call gets the offset after its own message"(context) {
    const { path, append } = await collecting(context)
    const messages = range(CALLS).map((number) => `${"ü😀".repeat(number)}\n`)
    const offsets = await Promise.all(messages.map((message) => append(message)))
    let end = 0
    for (const message of await context.stored(path)) {
      end += Buffer.byteLength(JSON.stringify(message)) + 1
      assert.equal(Number(offsets[messages.indexOf(message)]), end)
    }
    assert.equal(new Set(offsets).size, CALLS)
  },

  async "after a lost response, each call gets an offset behind its message"(context) {
    const { path, append } = await collecting(context)
    const loseAfterOther = async (exchange) => {
      await context.append(path, 123)
      drop(exchange)
    }
    context.proxy.inject(/^POST/, ...range(3).map(() => afterServer(loseAfterOther)))
    const offsets = await Promise.all(range(CALLS).map((number) => append(number)))
    const own = (await context.stored(path)).filter((number) => number < CALLS)
    assert.deepEqual(sorted(own), range(CALLS))
    for (const [number, offset] of offsets.entries()) {
      assert.ok(!(await context.stored(`${path}?offset=${offset}`)).includes(number))
    }
  },

  async "a message that a proxy refuses fails only its own call"(context) {
    const { proxy, stored } = context
    const { path, append } = await collecting(context)
    proxy.rule = (seen) => async (exchange) =>
      ((await seen.body).includes("too large") ? refuse(413) : pass)(exchange)
    const appends = range(CALLS).map((number) => append(number))
    await Promise.all([assert.rejects(append("too large"), { status: 413 }), ...appends])
    assert.deepEqual(sorted(await stored(path)), range(CALLS))
  },

  async "conditions and keys apply only to their own calls"(context) {
    const { path, append } = await collecting(context)
    const expect_offset = "9999".padStart(20, "0")
    await Promise.all([
      ...range(CALLS).map((number) => append(number)),
      assert.rejects(append(-1, { expect_offset }), { code: "OFFSET_MISMATCH" }),
      ...range(2).map(() => append(CALLS, { key: "once" })),
    ])
    assert.deepEqual(sorted(await context.stored(path)), range(CALLS + 1))
  },

  async "a cancelled call does not end the others"(context) {
    const { proxy, stored } = context
    const { path, append } = await collecting(context)
    let hasCancelled = false
    const hold = heldUntil(() => hasCancelled)
    proxy.always(/^POST/, hold)
    const appends = range(CALLS).map((number) => append(number))
    await until(() => proxy.matching(/^POST/).length > 0)
    const isOdd = (number) => number % 2 === 1
    for (const number of range(CALLS)) if (!isOdd(number)) await appends[number].cancel()
    hasCancelled = true
    await Promise.all(appends.filter((_, number) => isOdd(number)))
    assert.deepEqual(sorted((await stored(path)).filter(isOdd)), range(CALLS).filter(isOdd))
  },
}
