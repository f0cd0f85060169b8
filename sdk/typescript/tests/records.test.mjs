// Record numbers in batches, and reads that end before a record.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { openStream, recreate } from "./state-support.mjs"
import { all, BINARY, messagesOf, newPath, range, SURFACES, setUp } from "./support.mjs"

const { server, client } = await setUp()

const between = (from, to) => range(Math.max(to - from, 0)).map((index) => from + index)
/** Three of them fill a page. */
const large = (n) => ({ n, text: "x".repeat(20_000) })
const small = (n) => ({ n })

async function filled(count, message = small, surface = undefined) {
  const opened = await openStream(server, { surface })
  if (count > 0) await opened.other.append(range(count).map(message))
  return opened
}

async function discardBefore(stream, record) {
  const { offset } = (await all(stream.read({ last: 0, before: record })))[0]
  await stream.publishSnapshot(offset, {})
  await stream.retain(offset)
  return offset
}

/** The numbers that a read returns. Checks the `record` of each batch. */
async function numbers(batches) {
  const received = await all(batches)
  assert.ok(received.length > 0)
  for (const { record, messages } of received) {
    assert.deepEqual(
      messages.map(({ n }) => n),
      between(record, record + messages.length),
    )
  }
  return received.flatMap(({ messages }) => messages.map(({ n }) => n))
}

for (const [size, message] of Object.entries({ small, large })) {
  test(`before gives each range of ${size} messages, as far as they exist`, async () => {
    const { stream } = await filled(12, message)
    for (const oldest of [0, 4]) {
      if (oldest > 0) await discardBefore(stream, oldest)
      for (const before of [0, 3, 4, 5, 12, 13, 16, 100, Infinity]) {
        const end = Math.min(before, 12)
        for (const last of [0, 1, 7, 20]) {
          const expected = between(Math.max(end - last, oldest), end)
          const actual = await numbers(stream.read({ last, before }))
          assert.deepEqual(actual, expected, `the last ${last} before ${before}, from ${oldest}`)
        }
        for (const record of [oldest, 12]) {
          assert.deepEqual(await numbers(stream.read({ record, before })), between(record, end))
        }
      }
    }
  })
}

test("a range is the same on each surface, in a fork, and with times", async () => {
  for (const surface of SURFACES) {
    const { stream } = await filled(6, small, surface)
    const fork = await stream.fork(newPath(surface))
    await fork.append(between(6, 9).map(small))
    assert.deepEqual(await numbers(fork.read({ last: 4, before: 8 })), [4, 5, 6, 7])
    const [batch] = await all(fork.read({ record: 1, before: 3, times: true }))
    assert.deepEqual([batch.record, batch.messages, batch.times.length], [1, [1, 2].map(small), 2])
  }
})

test("the last batch of a range says where to continue, even if it is empty", async () => {
  const { stream } = await filled(6)
  await stream.close()
  for (const oldest of [0, 2]) {
    if (oldest > 0) await discardBefore(stream, oldest)
    for (const before of range(8)) {
      for (const last of [0, 2]) {
        const batch = (await all(stream.read({ last, before }))).at(-1)
        const rest = await numbers(stream.read({ offset: batch.offset }))
        assert.deepEqual(rest, between(Math.max(before, oldest), 6))
        assert.equal(batch.record + batch.messages.length, 6 - rest.length)
        assert.deepEqual([batch.upToDate, batch.closed], [before >= 6, before >= 6])
      }
    }
  }
})

test("a range transfers only its own messages, in one request if they fit a page", async () => {
  const { stream, network } = await filled(40, large)
  let bytes = 0
  network.intercept = async (_request, send) => {
    const response = await send()
    bytes += (await response.clone().arrayBuffer()).byteLength
    return response
  }
  const ranges = [
    { last: 2, before: 20 },
    { last: 10, before: 20 },
    { last: 10, before: 45 },
    { last: 10, before: 1000 },
    { last: 10, before: 0 },
    { record: 5, before: 9 },
  ]
  for (const options of ranges) {
    bytes = network.requests.length = 0
    const { length } = await messagesOf(stream.read(options))
    assert.ok(bytes < length * 20_000 + 1000, `${bytes} bytes for ${JSON.stringify(options)}`)
    if (length <= 3) assert.equal(network.requests.length, 1)
  }
})

test("a range from a discarded record throws, unless it skips gaps", async () => {
  const { stream } = await filled(8)
  const to = await discardBefore(stream, 4)
  await assert.rejects(all(stream.read({ record: 2, before: 6 })), { code: "OFFSET_TRIMMED" })
  const [batch] = await all(stream.read({ record: 2, before: 6, skipGaps: true }))
  assert.deepEqual([batch.record, batch.messages.length, batch.gap.to], [4, 2, to])
  await assert.rejects(all(stream.read({ record: 9, before: 20 })), { code: "RECORD_OUT_OF_RANGE" })
})

test("a range hides no discard and no other stream between its pages", async () => {
  const { stream, other } = await filled(12, large)
  const begin = async (options) => {
    const batches = stream.read({ last: 10, before: 10, ...options })
    return { batches, first: (await batches.next()).value }
  }
  const [strict, lenient, late] = [await begin(), await begin({ skipGaps: true }), await begin()]
  const to = await discardBefore(other, 6)
  await assert.rejects(strict.batches.next(), { code: "OFFSET_TRIMMED" })
  const { value } = await lenient.batches.next()
  assert.deepEqual([value.record, value.gap], [6, { from: lenient.first.offset, to }])
  await recreate(other, range(12).map(small))
  await assert.rejects(late.batches.next(), { code: "STREAM_REPLACED" })
})

test("before is refused on other streams than JSON, and with unfit options", async () => {
  for (const options of [BINARY, { contentType: "text/plain" }]) {
    const stream = await client.stream(newPath(), options).create()
    for (const before of [0, 5]) {
      await assert.rejects(all(stream.read({ last: 1, before })), { code: "RECORDS_NEED_JSON" })
    }
    assert.equal((await stream.head()).nextRecord, undefined)
    assert.ok(!("record" in (await all(stream.read()))[0]))
  }
  const { stream, network } = await filled(3)
  const starts = [{}, { offset: "-1" }, { since: 0 }, { last: 1, record: 1 }, { last: -1 }]
  for (const start of [...starts, { last: 1, bootstrap: true }]) {
    await assert.rejects(all(stream.read({ ...start, before: 2 })), TypeError)
  }
  for (const before of [-1, 1.5, Number.NaN, "2"]) {
    await assert.rejects(all(stream.read({ last: 1, before })), /before must be a whole number/)
  }
  await assert.rejects(all(stream.follow({ last: 1, before: 2 })), /only read takes before/)
  assert.deepEqual(network.requests, [])
})

test("a range fails if a proxy drops its end", async () => {
  const { other } = await filled(6)
  const withoutEnd = (url, init) => {
    url.searchParams.delete("max_records")
    return fetch(url, init)
  }
  const proxied = new Headwater(server.url, null, { fetch: withoutEnd })
  const stream = proxied.stream(decodeURIComponent(new URL(other.url).pathname))
  await assert.rejects(all(stream.read({ last: 2, before: 4 })), { code: "FOREIGN_RESPONSE" })
})

for (const multiplex of [true, false]) {
  test(`a follower's batches have their record, with multiplex: ${multiplex}`, async () => {
    const stream = await new Headwater(server.url, null, { multiplex }).stream(newPath()).create()
    await stream.append(range(8).map(large))
    async function* withAppends() {
      for await (const batch of stream.follow({ last: 7 })) {
        yield batch
        if (!batch.upToDate || batch.closed || batch.messages.length === 0) continue
        const { nextRecord } = await stream.head()
        if (nextRecord < 12) await stream.append([nextRecord, nextRecord + 1].map(small))
        else await stream.close()
      }
    }
    assert.deepEqual(await numbers(withAppends()), between(1, 12))
  })
}

test("a bootstrap has no record, and a projection's batch has that of its first message", async () => {
  const bucket = await client.bucket("records").create()
  for (const id of ["a", "b"]) await (await bucket.stream(id).create()).append(range(8).map(large))
  for (const batch of await all(bucket.stream("a").bootstrap())) assert.ok(!("record" in batch))
  let count = 0
  for await (const batch of bucket.follow()) {
    count += (await numbers([batch])).length
    if (count === 16) break
  }
})

test("a batch that is passed as the options continues after that batch", async () => {
  const { stream, other } = await filled(3)
  const [batch] = await all(stream.read())
  await other.append([small(3), small(4)])
  const { messages: _, ...position } = batch
  assert.deepEqual(await numbers(stream.read(batch)), [3, 4])
  assert.deepEqual(await numbers(stream.read(position)), [3, 4])
})
