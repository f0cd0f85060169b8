// Record numbers in batches, and reads that end before a record.

import assert from "node:assert/strict"
import { range, receives, TEXT } from "./context.mjs"
import { pass } from "./proxy.mjs"

const between = (from, to) => range(Math.max(to - from, 0)).map((index) => from + index)
const small = (n) => ({ n })
/** Three of them fill a page. */
const large = (n) => ({ n, text: "x".repeat(20_000) })

/** A stream with 12 messages. */
async function filled({ client, stream, append, direct }, message) {
  const [call, path] = [await client(), await stream()]
  await append(path, ...range(12).map(message))
  async function discardBefore(record) {
    await direct("PUT", `${path}/snapshot?record=${record}`, {})
    await direct("PUT", `${path}/retention?record=${record}`)
  }
  return { call, path, discardBefore, read: (options) => call("read", { path, ...options }) }
}

/** The numbers that a read has returned. Checks the `record` of each batch. */
function numbers({ messages, batches }) {
  const received = messages.map(({ n }) => n)
  assert.ok(batches.length > 0)
  assert.deepEqual(
    batches.flatMap(({ record, count }) => between(record, record + count)),
    received,
  )
  return received
}

const forEachSize = Object.entries({ small, large }).map(([size, message]) => [
  `before gives each range of ${size} messages, as far as they are kept`,
  async (context) => {
    const { read, discardBefore } = await filled(context, message)
    for (const oldest of [0, 4]) {
      if (oldest > 0) await discardBefore(oldest)
      for (const before of [0, 4, 5, 12, 13, 19, 100]) {
        const end = Math.min(before, 12)
        for (const last of [1, 7, 20]) {
          const expected = between(Math.max(end - last, oldest), end)
          const text = `the last ${last} before ${before}, from ${oldest}`
          assert.deepEqual(numbers(await read({ last, before })), expected, text)
        }
        for (const record of [oldest, 12]) {
          assert.deepEqual(numbers(await read({ record, before })), between(record, end))
        }
      }
    }
  },
])

const forEachLiveRead = Object.entries({ SSE: true, "long-polls": false }).map(
  ([name, multiplex]) => [
    `a follower with ${name} starts at a record, and its batches have theirs`,
    async ({ client, stream, append, close }) => {
      const [call, path] = [await client({ multiplex }), await stream()]
      await append(path, 0, 1, 2)
      const follower = call("follow", { path, record: 1 })
      for (const next of [3, 5, 7]) {
        await receives(follower, between(1, next))
        await append(path, next, next + 1)
      }
      await receives(follower, between(1, 9))
      await close(path)
      await follower
      let expected = 1
      for (const { record, messages } of follower.items) {
        assert.equal(record, expected)
        expected += messages.length
      }
    },
  ],
)

export default {
  ...Object.fromEntries([...forEachSize, ...forEachLiveRead]),

  async "a read starts at a record, and a range has times"(context) {
    const { read } = await filled(context, large)
    assert.deepEqual(numbers(await read({ record: 5 })), between(5, 12))
    const timed = await read({ record: 1, before: 6, times: true })
    assert.deepEqual(numbers(timed), between(1, 6))
    assert.equal(timed.times.filter(Number.isInteger).length, 5)
  },

  async "an empty range says where to continue"(context) {
    const { read, discardBefore } = await filled(context, small)
    for (const oldest of [0, 2]) {
      if (oldest > 0) await discardBefore(oldest)
      for (const before of [0, 2, 3, 12, 13]) {
        const [batch] = (await read({ last: 0, before })).batches
        const next = Math.min(Math.max(before, oldest), 12)
        assert.deepEqual([batch.record, batch.count, batch.up_to_date], [next, 0, next === 12])
        assert.deepEqual(numbers(await read({ offset: batch.offset })), between(next, 12))
      }
    }
  },

  async "a range that fits a page takes one request, for only its messages"(context) {
    const { read } = await filled(context, small)
    assert.deepEqual(numbers(await read({ last: 2, before: 7 })), [5, 6])
    assert.equal(context.proxy.requests.length, 1)
    assert.equal(context.proxy.matching(/record=5&max_records=2\b/).length, 1)
  },

  async "a range from a discarded record fails, unless it skips gaps"(context) {
    const { read, discardBefore } = await filled(context, small)
    await discardBefore(4)
    await assert.rejects(read({ record: 2, before: 6 }), { code: "OFFSET_TRIMMED" })
    const skipped = await read({ record: 2, before: 6, skip_gaps: true })
    assert.deepEqual([numbers(skipped), skipped.batches[0].gap], [[4, 5], true])
    await assert.rejects(read({ record: 13, before: 20 }), { code: "RECORD_OUT_OF_RANGE" })
  },

  async "a range hides no discard and no other stream between its pages"(context) {
    const { proxy, direct, append } = context
    const { read, path, discardBefore } = await filled(context, large)
    const beforeSecondPage = (change) =>
      proxy.inject(/max_records/, pass, async (exchange) => {
        await change()
        await pass(exchange)
      })
    beforeSecondPage(() => discardBefore(6))
    await assert.rejects(read({ last: 10, before: 10 }), { code: "OFFSET_TRIMMED" })
    beforeSecondPage(async () => {
      await direct("DELETE", path)
      await direct("PUT", path)
      await append(path, ...range(12).map(small))
    })
    await assert.rejects(read({ record: 6, before: 12 }), { code: "STREAM_REPLACED" })
  },

  async "a range fails if a proxy drops its end"(context) {
    const { read } = await filled(context, small)
    context.proxy.rule = ({ line }) => {
      const path = line.replace(/^GET /, "").replace(/&max_records=\d+/, "")
      return ({ response, forward }) => pass({ response, forward: () => forward(path) })
    }
    await assert.rejects(read({ last: 2, before: 4 }), /other records than the requested ones/)
  },

  async "before needs a JSON stream, and last or record"({ client, stream, proxy }) {
    const call = await client()
    const path = await stream("text", { "content-type": TEXT.content_type })
    await assert.rejects(call("read", { path, before: 2 }), /before.* needs/)
    assert.equal(proxy.requests.length, 0)
    for (const before of [0, 5]) {
      const read = call("read", { path, last: 1, before, ...TEXT })
      await assert.rejects(read, { code: "RECORDS_NEED_JSON" })
    }
    assert.equal((await call("read", { path, ...TEXT })).batches[0].record, null)
  },
}
