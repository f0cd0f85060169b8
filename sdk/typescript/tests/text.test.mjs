// Text streams whose messages end inside characters.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { Headwater, writeAnswer } from "headwater-client"
import { all, messagesOf, newPath, SURFACES, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

const TEXT = { contentType: "text/plain; charset=utf-8" }
const LINE = "\ufeffé✓🐄 a\r\n"
const COW = Buffer.from("🐄")

const create = (path = newPath()) => client.stream(path, TEXT).create()
const textOf = async (batches) => (await messagesOf(batches)).join("")

/** Appends `bytes` in messages of `size`, and returns the offset after each. */
async function appendChunks(stream, bytes, size) {
  const offsets = []
  for (let at = 0; at < bytes.length; at += size) {
    offsets.push(await stream.append([bytes.subarray(at, at + size)]))
  }
  return offsets
}

test("each way of reading joins characters, even across pages", async () => {
  const text = "🐄".repeat(50_000)
  const stream = await create()
  await appendChunks(stream, Buffer.from(text), 40_001)
  await stream.close()
  for (const batches of [stream.read(), stream.follow(), stream.bootstrap()]) {
    const messages = await messagesOf(batches)
    assert.equal(messages.length, 5)
    assert.ok(messages.join("") === text)
  }
  const definition = { name: "text", version: 1, initial: "", fold: (sum, part) => sum + part }
  assert.ok((await stream.state(definition).load()).state === text)
})

for (const multiplex of [true, false]) {
  test(`a live reader gets a character with its last byte, multiplex ${multiplex}`, async () => {
    const path = newPath()
    const stream = await create(path)
    const follower = new Headwater(server.url, null, { multiplex }).stream(path, TEXT).follow()
    await follower.next()
    const received = []
    for (const byte of COW) {
      const offset = await stream.append([Uint8Array.of(byte)])
      for (let batch; batch?.offset !== offset; received.push(...batch.messages)) {
        batch = (await follower.next()).value
      }
    }
    await follower.return()
    assert.deepEqual(received, ["", "", "", "🐄"])
  })
}

test("a reader that starts at any offset continues the text before it", async () => {
  for (const [index, surface] of SURFACES.entries()) {
    const stream = await create(newPath(surface))
    const bytes = Buffer.from(LINE)
    const offsets = await appendChunks(stream, bytes, index + 1)
    for (const offset of offsets) {
      const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
      const before = decoder.decode(bytes.subarray(0, Number(offset)), { stream: true })
      assert.equal(before + (await textOf(stream.read({ offset }))), LINE, offset)
    }
  }
})

test("a reader from `now` or from a snapshot gets the character that it starts in", async () => {
  const stream = await create()
  const offset = await stream.append([COW.subarray(0, 2)])
  await stream.publishSnapshot(offset, "")
  const follower = stream.follow({ offset: "now" })
  await follower.next()
  await stream.close(COW.subarray(2))
  assert.equal(await textOf(follower), "🐄")
  assert.equal(await textOf(stream.bootstrap()), "🐄")
})

test("`tail-N` reads and follows from the character that it starts in", async () => {
  const stream = await create()
  await appendChunks(stream, Buffer.from("one\ntwo 🐄\nend\n"), 5)
  assert.equal(await textOf(stream.read({ offset: "tail-4" })), "🐄\nend\n")
  const follower = stream.follow({ offset: "tail-1" })
  assert.deepEqual((await follower.next()).value.messages, ["d\n"])
  await stream.close("live")
  assert.equal(await textOf(follower), "live")
})

test("what cannot be a character is U+FFFD", async () => {
  const broken = await create()
  const bytes = Buffer.concat([
    COW.subarray(0, 3),
    Buffer.from("a\xff", "latin1"),
    COW.subarray(0, 2),
  ])
  await appendChunks(broken, bytes, 1)
  assert.equal(await textOf(broken.read()), "\ufffda\ufffd")
  const follower = broken.follow()
  await follower.next()
  await broken.close()
  assert.equal(await textOf(follower), "\ufffd")
  assert.equal(await textOf(broken.read()), bytes.toString())

  const trimmed = await create()
  const offsets = await appendChunks(trimmed, Buffer.from("aé🐄"), 1)
  await trimmed.publishSnapshot(offsets.at(-1), "")
  await trimmed.retain(offsets[2])
  assert.equal(await textOf(trimmed.read({ offset: offsets[3] })), "🐄")
  await trimmed.retain(offsets[5])
  assert.equal(await textOf(trimmed.read({ offset: "oldest" })), "\ufffd")
})

test("a reader goes on if a proxy passes on only the stream's own URL", async () => {
  const path = newPath()
  const stream = await create(path)
  const [offset] = await appendChunks(stream, Buffer.from("éa"), 1)
  await stream.close()
  const page = { headers: { "content-type": "text/html" } }
  for (const init of [{ status: 404 }, { status: 403 }, page]) {
    const narrow = (url, request) =>
      String(url).includes("/boundary") ? new Response("<p>No</p>", init) : fetch(url, request)
    const reader = new Headwater(server.url, null, { fetch: async (...args) => narrow(...args) })
    assert.equal(await textOf(reader.stream(path, TEXT).follow({ offset })), "\ufffda")
  }
})

test("projections and workers join characters between their requests", async (t) => {
  const bucket = await client.bucket(randomUUID()).create()
  await bucket.stream("wakes").create()
  const subscription = bucket.subscription("texts")
  await subscription.create({ pattern: "log-*", wakeStream: "wakes" })
  const ids = ["log-1", "log-2"]
  const streams = await Promise.all(ids.map((id) => bucket.stream(id, TEXT).create()))
  const stop = new AbortController()
  t.after(() => stop.abort())
  const { signal } = stop
  const projected = new Map()
  const handled = new Map()
  const add = (results, { id, messages, offset }) =>
    results.set(id, { text: (results.get(id)?.text ?? "") + messages.join(""), offset })
  const project = async () => {
    for await (const batch of bucket.follow({ prefix: "log-", signal })) add(projected, batch)
  }
  const work = subscription.work((batch) => add(handled, batch), { ...TEXT, signal })
  const running = Promise.all([project(), work])
  const results = () => ids.flatMap((id) => [projected.get(id), handled.get(id)])
  const bytes = Buffer.from(LINE)
  for (let at = 0; at < bytes.length; at += 2) {
    const chunk = bytes.subarray(at, at + 2)
    const [offset] = await Promise.all(streams.map((stream) => stream.append([chunk])))
    await until(() => results().every((result) => result?.offset === offset))
  }
  stop.abort()
  await running
  for (const { text } of results()) assert.equal(text, LINE)

  // Here, both streams begin in one shared request.
  const positions = Object.fromEntries(ids.map((id) => [id, "00000000000000000004"]))
  const caughtUp = new AbortController()
  const options = { prefix: "log-", positions, signal: caughtUp.signal }
  const resumed = await all(bucket.follow({ ...options, onCaughtUp: () => caughtUp.abort() }))
  assert.deepEqual(
    resumed.map(({ messages }) => messages.join("")),
    ids.map(() => LINE.slice(1)),
  )
})

test("half an emoji in a plain answer goes with the next token", async () => {
  const answer = await client.stream(newPath()).create()
  await writeAnswer(answer, ["a\ud83d", undefined, "\udc04", "b\ud83d"])
  const tokens = (await messagesOf(answer.read())).filter(({ type }) => type === "token")
  assert.deepEqual(
    tokens.map(({ text }) => text),
    ["a", undefined, "🐄", "b", "\ud83d"],
  )
})
