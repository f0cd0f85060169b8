import assert from "node:assert/strict"
import { test } from "node:test"
import { Conflict, frame, Headwater, HeadwaterError, Unframer } from "headwater-client"
import { command, SUM } from "./state-support.mjs"
import { all, BINARY, messagesOf, newPath, range, SURFACES, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const SAMPLES = {
  "application/json": [{ text: "🐄" }, [1, 2], null, "", 0],
  "text/plain; charset=utf-8": ["\ufeffone\r\n", "🐄"],
  "application/octet-stream": [Uint8Array.of(0, 255), new Uint8Array(200_000), Uint8Array.of(1)],
}

for (const surface of SURFACES) {
  const create = (options) => client.stream(newPath(surface), options).create()

  for (const [contentType, messages] of Object.entries(SAMPLES)) {
    test(`${surface}: messages of ${contentType} keep their boundaries`, async () => {
      const stream = await create({ contentType })
      const offset = await stream.append(messages, { expectOffset: "-1", key: "first" })
      await stream.append(messages, { expectOffset: "-1", key: "first" })
      await assert.rejects(stream.append(messages, { expectOffset: "-1" }), Conflict)
      assert.deepEqual(await messagesOf(stream.read()), messages)
      assert.deepEqual(await messagesOf(stream.bootstrap()), messages)
      assert.equal((await all(stream.bootstrap())).at(-1).offset, offset)
      assert.deepEqual(await messagesOf(stream.read({ offset: "now" })), [])
      await stream.close(messages[0])
      assert.deepEqual(await messagesOf(stream.follow({ offset })), [messages[0]])
      await assert.rejects(stream.append(messages), { status: 409, code: "STREAM_CLOSED" })
    })
  }

  test(`${surface}: metadata, close and delete`, async () => {
    const attrs = { title: "Grüße 🐄\n\x7f" }
    const stream = client.stream(newPath(surface))
    await stream.create({ attrs, ttlSeconds: 600, retentionRule: "max-messages=5" })
    assert.equal((await fetch(stream.url, { method: "HEAD" })).headers.get("stream-ttl"), "600")
    assert.deepEqual(await stream.attrs(), attrs)
    await stream.setAttrs({ title: "new" })
    assert.deepEqual(await stream.attrs(), { title: "new" })
    assert.equal((await stream.head()).retentionRule, "max-messages=5")
    assert.deepEqual(await stream.link(), { url: stream.url, token: null, expiresAtMs: null })
    await stream.close()
    assert.equal((await stream.head()).closed, true)
    await stream.delete()
    await stream.delete()
    await assert.rejects(stream.head(), { name: "HeadwaterError", status: 404 })
  })

  test(`${surface}: writers and readers go through kill -9`, async () => {
    const numbers = range(10_000)
    const cases = [
      { stream: await create(), messages: numbers },
      { stream: await create({ contentType: "text/plain" }), messages: numbers.map(String) },
    ]
    const runs = cases.map(({ stream, messages }) => {
      const states = []
      const read = messagesOf(stream.follow({ onState: (state) => states.push(state) }))
      return { stream, messages, states, read, writer: stream.writer({ producerId: "one" }) }
    })
    const write = (from, to) => {
      for (const { writer, messages } of runs) {
        for (const message of messages.slice(from, to)) writer.append(message)
      }
    }
    const allAre = (state) => until(() => runs.every(({ states }) => states.at(-1) === state))
    await allAre("live")
    write(0, 5000)
    await until(() => runs[1].writer.unsent < 5000)
    await server.crash(async () => {
      write(5000)
      await allAre("retrying")
    })
    for (const { stream, messages, states, read, writer } of runs) {
      await writer.flush()
      await stream.close()
      assert.deepEqual(await read, messages)
      assert.equal(states.at(-1), "live")
    }
  })

  test(`${surface}: eight workers update one stream through kill -9`, async () => {
    const stream = await create()
    let crashed
    const decide = (count) => {
      if (count === 10) crashed ??= server.crash()
      return [count]
    }
    const work = async () => {
      for (const _ of range(3)) await command(stream, { ...SUM, fold: (n) => n + 1 }, decide)
    }
    await Promise.all(range(8).map(work))
    await crashed
    assert.deepEqual(await messagesOf(stream.read()), range(24))
    await assert.rejects(stream.append([0], { expectRecord: 23 }), Conflict)
    await stream.append([0], { expectRecord: 24 })
  })

  test(`${surface}: update continues from the snapshot after a 410`, async () => {
    const stream = await create()
    await stream.append([1])
    const decide = async (total) => {
      if (total > 1) return [total]
      const offset = await stream.append([2])
      await stream.publishSnapshot(offset, 3)
      await stream.retain(offset)
      await stream.append([4])
      return [-1]
    }
    const migrating = { ...SUM, migrate: { 0: (total) => total } }
    assert.deepEqual(await command(stream, migrating, decide), [7])
    assert.deepEqual(await command(stream, migrating, () => []), [])
    await assert.rejects(all(stream.read()), { status: 410, code: "OFFSET_TRIMMED" })
    assert.deepEqual(await messagesOf(stream.bootstrap()), [4, 7])
  })

  test(`${surface}: migrate[0] gets a snapshot without a label, as JSON or as bytes`, async () => {
    for (const [snapshot, convert] of [
      [{ total: 30 }, ({ total }) => total],
      [new TextEncoder().encode('{"total":30}'), ({ total }) => total],
      [Uint8Array.of(30, 255), (bytes) => bytes[0]],
    ]) {
      const stream = await create()
      const offset = await stream.append([1, 2])
      await stream.publishSnapshot(offset, snapshot)
      await stream.append([4])
      const totalWith = async (migrate) => (await stream.state({ ...SUM, migrate }).load()).state
      assert.equal(await totalWith({ 0: convert }), 34)
      if (surface !== "/ds/demo") assert.equal(await totalWith(undefined), 7)
      await stream.retain(offset)
      assert.equal(await totalWith({ 0: convert }), 34)
      await assert.rejects(totalWith(undefined), {
        code: "OFFSET_TRIMMED",
        message: /migrate\[0\]/,
      })
    }
  })

  test(`${surface}: update does not decide on history that a rule has cut`, async () => {
    const stream = await create()
    await stream.append([1, 2, 3])
    await stream.setRetentionRule("max-messages=1")
    await until(async () => Number((await stream.head()).retainedOffset) > 0)
    await assert.rejects(
      command(stream, SUM, () => [1]),
      { code: "OFFSET_TRIMMED" },
    )
  })
}

test("follow ends quietly on abort, and reports a deleted stream", async () => {
  const stream = await client.stream(newPath()).create()
  const stop = new AbortController()
  const states = []
  const aborted = stream.follow({ signal: stop.signal })
  const deleted = stream.follow({ onState: (state) => states.push(state) })
  await Promise.all([aborted.next(), deleted.next()])
  const waiting = aborted.next()
  stop.abort()
  assert.equal((await waiting).done, true)
  await Promise.all([assert.rejects(deleted.next(), HeadwaterError), stream.delete()])
  assert.deepEqual(states, ["live", "gone"])
})

test("a writer's queue is bounded, and a newer writer fences it off", async () => {
  const stream = await client.stream(newPath()).create()
  const older = stream.writer({ producerId: "one", epoch: 1, maxQueueBytes: 3 })
  older.append(10)
  assert.throws(() => older.append(11), { code: "QUEUE_FULL" })
  await older.flush()
  const newer = stream.writer({ producerId: "one" })
  newer.append(20)
  await newer.flush()
  older.append(12)
  await assert.rejects(older.flush(), { code: "PRODUCER_FENCED" })
  assert.throws(() => older.append(1), { code: "PRODUCER_FENCED" })
  assert.deepEqual(await messagesOf(stream.read()), [10, 20])
})

test("bad input is refused and stores nothing", async () => {
  assert.throws(() => new Headwater("localhost:4437"), TypeError)
  for (const path of ["", "/demo", "/ds/demo", "/demo/..", "/demo/a/attrs", "/v1/stream/a/~/b"]) {
    assert.throws(() => client.stream(path), TypeError, path)
  }
  assert.throws(() => client.bucket("demo/a"), TypeError)
  assert.throws(() => client.bucket("demo").stream("../other"), TypeError)
  const stream = await client.stream(newPath()).create()
  for (const messages of ["text", [1, undefined], [Uint8Array.of(1)]]) {
    await assert.rejects(stream.append(messages), TypeError)
  }
  await assert.rejects(stream.append([]), { code: "EMPTY_ARRAY" })
  await assert.rejects(client.stream(newPath(), BINARY).append([{}]), TypeError)
  assert.deepEqual(await messagesOf(stream.read()), [])
})

test("a key of any text is escaped as in the other clients", async () => {
  const stream = await client.stream(newPath()).create()
  await stream.append([1], { key: "pay:7 5%🐄" })
  const headers = {
    "content-type": "application/json",
    "producer-id": "pay:7%205%25%F0%9F%90%84",
    "producer-epoch": "0",
    "producer-seq": "0",
  }
  assert.equal((await fetch(stream.url, { method: "POST", headers, body: "2" })).status, 204)
  assert.deepEqual(await messagesOf(stream.read()), [1])
})

test("update gives up if another writer always comes first", async () => {
  const stream = await client.stream(newPath()).create()
  const decide = async () => [await stream.append([1])]
  await assert.rejects(command(stream, { ...SUM, fold: () => 0 }, decide), Conflict)
})

test("frames are found in chunks of every size", () => {
  const messages = [0, 1, 9, 0, 300].map((length) => Uint8Array.from(range(length)))
  const bytes = Buffer.concat(messages.map(frame))
  for (let size = 1; size <= bytes.length; size++) {
    const unframer = new Unframer()
    const starts = range(Math.ceil(bytes.length / size)).map((index) => index * size)
    const found = starts.flatMap((start) => unframer.push(bytes.subarray(start, start + size)))
    assert.deepEqual(found, messages)
  }
})

test("text that is read as JSON fails with the name of the option", async () => {
  const path = newPath()
  const text = await client.stream(path, { contentType: "text/plain" }).create()
  await text.append(["42"])
  assert.deepEqual(await messagesOf(client.stream(path).read()), [42])
  await text.append(["Hello"])
  const error = { name: "SyntaxError", message: /option contentType/ }
  await assert.rejects(messagesOf(client.stream(path).read()), error)
})
