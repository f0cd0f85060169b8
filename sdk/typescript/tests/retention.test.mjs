import assert from "node:assert/strict"
import { test } from "node:test"
import { openSharedLog } from "headwater-client"
import { syncLoroDoc } from "headwater-client/loro"
import { syncPresence, syncYDoc } from "headwater-client/yjs"
import { LoroDoc } from "loro-crdt"
import { Awareness } from "y-protocols/awareness"
import { Doc } from "yjs"
import { refuse } from "../../scenarios/tests/proxy.mjs"
import { command, SUM } from "./state-support.mjs"
import {
  all,
  BINARY,
  messagesOf,
  newPath,
  proxyWithClient,
  setUp,
  until,
  watched,
} from "./support.mjs"

const { server, client } = await setUp()
const RULE = "max-messages=1"
const ZERO = "0".repeat(20)
await fetch(`${server.url}/ruled`, { method: "PUT", headers: { "stream-retention": RULE } })
const create = (options) => client.stream(newPath("/ruled"), options).create()

/** Appends two messages, waits until only the last one is left, and returns the boundary. */
async function trim(stream, last = 9) {
  const boundary = await stream.append([last])
  await stream.append([last])
  await until(async () => (await stream.head()).retainedOffset === boundary)
  return boundary
}

test("after a trim, readers of a log get what is left and a gap", async () => {
  const stream = await client.stream("/ruled/log").create()
  const seen = await stream.append([1])
  const follow = (options) => client.bucket("ruled").follow({ prefix: "log", ...options })
  const open = () => [
    stream.follow({ offset: "oldest" }),
    stream.follow({ bootstrap: true, skipGaps: true }),
    follow({ skipGaps: true }),
    follow({ bootstrap: true, skipGaps: true }),
  ]
  const early = open()
  for (const reader of early) assert.equal((await reader.next()).value.gap, undefined)
  const to = await trim(stream)
  const resumed = [
    stream.read({ offset: seen, skipGaps: true }),
    follow({ positions: { log: seen }, skipGaps: true }),
  ]
  for (const [from, readers] of [
    [seen, [...early, ...resumed]],
    [ZERO, open()],
  ]) {
    for (const reader of readers) {
      const { snapshot, gap, messages } = (await reader.next()).value
      assert.deepEqual([snapshot, gap], [undefined, { from, to }])
      assert.deepEqual(messages.length > 0 ? messages : (await reader.next()).value.messages, [9])
      await reader.return()
    }
  }
  assert.equal((await stream.head()).snapshotIsPlaceholder, true)
  const bootstrap = true
  for (const reader of [
    stream.follow(),
    stream.follow({ bootstrap }),
    stream.bootstrap(),
    follow(),
    follow({ bootstrap }),
  ]) {
    await assert.rejects(reader.next(), { code: "OFFSET_TRIMMED" })
  }
})

test("a running or resumed projection fails if it falls behind a trim", async () => {
  const stream = await client.stream("/ruled/projected").create()
  await stream.append([1])
  const follow = (options) => client.bucket("ruled").follow({ prefix: "projected", ...options })
  const running = follow()
  const { offset, incarnation } = (await running.next()).value
  await trim(stream)
  for (const projection of [
    running,
    follow({ positions: { projected: offset } }),
    follow({ positions: { projected: { offset, incarnation } } }),
    follow({ bootstrap: true }),
  ]) {
    await assert.rejects(projection.next(), {
      code: "OFFSET_TRIMMED",
      message: /while reading projected from offset \d{20}/,
    })
  }
})

test("update fails if it falls behind a trim", async () => {
  const stream = await create()
  const update = command(stream, SUM, async () => [Number(await trim(stream))])
  await assert.rejects(update, { code: "OFFSET_TRIMMED", message: /no snapshot covers them/ })
})

test("a document with lost history is never live, and publishes nothing", async (t) => {
  const stream = await create(BINARY)
  await trim(stream, Uint8Array.of(0, 0))
  for (const [sync, doc] of [
    [syncYDoc, new Doc()],
    [syncLoroDoc, new LoroDoc()],
  ]) {
    doc.getText("text").insert(0, "draft")
    doc.commit?.()
    const { log, events } = watched(t, (options) =>
      sync(doc, stream, { ...options, snapshotEvery: 1 }),
    )
    await until(() => log.signal.aborted)
    await log.publish()
    assert.deepEqual(events, ["gone", "OFFSET_TRIMMED"])
  }
  assert.equal((await stream.head()).snapshotIsPlaceholder, true)
})

test("a shared log that falls behind a trim fails, and a current one can publish", async (t) => {
  const path = newPath()
  const [stream, proxy] = [await client.stream(path).create(), await proxyWithClient(t, server)]
  await stream.append([1])
  const [behind, current] = [proxy.client.stream(path), stream].map((handle) => {
    const state = []
    const replica = {
      apply: (updates) => state.push(...updates),
      makeSnapshot: () => Uint8Array.from(state),
    }
    return { state, ...watched(t, (options) => openSharedLog(handle, { ...options, ...replica })) }
  })
  await until(() => behind.state.length === 1)
  proxy.blocks = () => true
  await stream.append([2])
  await until(() => behind.log.status === "retrying")
  await stream.append([3, 4])
  await until(() => current.state.length === 4)
  await stream.setRetentionRule(RULE)
  await until(async () => (await stream.head()).snapshotIsPlaceholder)
  proxy.blocks = () => false
  await until(() => behind.events.includes("OFFSET_TRIMMED"))
  await assert.rejects(behind.log.publish())
  await current.log.publish()
  assert.deepEqual((await all(stream.bootstrap()))[0].snapshot, Uint8Array.of(1, 2, 3, 4))
})

for (const surface of ["/ruled", "/ds/ruled"]) {
  test(`${surface}: an inherited rule waits for the snapshots of a document`, async (t) => {
    const stream = await client.stream(newPath(surface), BINARY).create()
    const [written, late] = [new Doc(), new Doc()]
    const log = syncYDoc(written, stream)
    for (const letter of "cba") written.getText("text").insert(0, letter)
    await log.flush()
    log.close()
    await until(async () =>
      (await fetch(stream.url, { method: "HEAD" })).headers.has("stream-retention-waits-for"),
    )
    watched(t, (options) => syncYDoc(late, stream, options))
    await until(() => `${late.getText("text")}` === "abc")
    assert.equal((await messagesOf(stream.read())).length, 3)
    assert.equal((await all(stream.bootstrap()))[0].snapshot, undefined)
  })
}

test("an editor that may not make a rule wait stores no update", async (t) => {
  const [proxy, path] = [await proxyWithClient(t, server), newPath("/ruled")]
  const stream = await client.stream(path, BINARY).create()
  proxy.always(/^PUT .*snapshot/, refuse(403))
  const doc = new Doc()
  const { log } = watched(t, (options) => syncYDoc(doc, proxy.client.stream(path, BINARY), options))
  await until(() => log.status === "live")
  doc.getText("text").insert(0, "a")
  await assert.rejects(log.flush(), { status: 403, message: /allow the action publish/ })
  assert.deepEqual(await messagesOf(stream.read()), [])
})

test("presence goes on after a trim", async (t) => {
  const stream = await create(BINARY)
  await trim(stream, Uint8Array.of(0))
  const awareness = new Awareness(new Doc())
  const { log } = watched(t, (options) => syncPresence(awareness, stream, options))
  t.after(() => awareness.destroy())
  await until(() => log.status === "live")
  await log.flush()
})

test("create without the inherited rule accepts an existing stream", async () => {
  const [old, fresh] = [await create(), client.stream(newPath("/ruled"))]
  for (const stream of [old, fresh, fresh]) await stream.create({ inheritRule: false })
  assert.equal((await old.head()).retentionRule, RULE)
  assert.equal((await fresh.head()).retentionRule, null)
  await assert.rejects(old.create({ inheritRule: false, ttlSeconds: 9 }), { code: "STREAM_EXISTS" })
})
