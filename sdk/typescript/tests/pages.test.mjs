// A page of JSON is parsed in one step.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { cutAfter } from "../../scenarios/tests/proxy.mjs"
import { all, messagesOf, newPath, proxyWithClient, range, setUp } from "./support.mjs"

const { server, client } = await setUp()
const VALUES = [0, "", [], [1, [2]], "],[", { "ü😀": null }, "x".repeat(44), true]

test("reads and bootstraps return each value, and offsets at which to continue", async () => {
  const stream = await client.stream(newPath()).create()
  const messages = range(20_000).map((number) => VALUES[number % VALUES.length])
  await stream.append(messages)
  for (const batches of [await all(stream.read()), await all(stream.bootstrap())]) {
    assert.ok(batches.length > 1)
    assert.deepEqual(await messagesOf(batches), messages)
    const [{ offset, messages: first }] = batches
    assert.deepEqual(await messagesOf(stream.read({ offset })), messages.slice(first.length))
  }
})

test("a page that is cut at any byte is read again", async (t) => {
  const proxy = await proxyWithClient(t, server)
  const path = newPath()
  await (await client.stream(path).create()).append([12, 34])
  proxy.inject(/^GET/, ...range(11).map((bytes) => cutAfter(bytes + 1)))
  const reads = range(11).map(() => messagesOf(proxy.client.stream(path).read()))
  assert.deepEqual(await Promise.all(reads), Array(11).fill([12, 34]))
})

test("a long message keeps each character, and has its invalid bytes replaced", async () => {
  const path = newPath()
  const text = `\ufeff${"aü東😀".repeat(1000)}`
  const bytes = new TextEncoder().encode(text)
  const raw = await client.stream(path, { contentType: "application/octet-stream" }).create()
  await raw.append([
    Uint8Array.of(0x22, ...bytes, 0x22),
    Uint8Array.of(0x22, ...bytes, 0xff, 0xed, 0xa0, 0x22),
  ])
  const expected = [text, text + "\ufffd".repeat(3)]
  assert.deepEqual(await messagesOf(client.stream(path).read()), expected)
})

test("a read leaves the size of its pages to the server once its messages are large", async () => {
  const limits = []
  const fetch = (url, init) => {
    limits.push(url.searchParams.has("max_bytes"))
    return globalThis.fetch(url, init)
  }
  const path = newPath()
  const messages = [...range(20_000), ...["a", "b", "c"].map((letter) => letter.repeat(60_000))]
  await (await client.stream(path).create()).append(messages)
  const stream = new Headwater(server.url, null, { fetch }).stream(path)
  assert.deepEqual(await messagesOf(stream.read()), messages)
  assert.deepEqual(limits, [true, true, true, false, false])
})

test("messages of another type do not combine into JSON values", async () => {
  const path = newPath()
  const text = await client.stream(path, { contentType: "text/plain" }).create()
  await text.append(["[1", "2]", "3,4"])
  await assert.rejects(all(client.stream(path).read()), /a message is not valid JSON/)
})
