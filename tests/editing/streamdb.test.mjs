// `headwater-client/durable-streams` with StreamDB and the official client.
//
//   HEADWATER_BINARY=PATH [SEED=N] node --test streamdb.test.mjs

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { test } from "node:test"
import { DurableStream, stream as read } from "@durable-streams/client"
import { MaterializedState } from "@durable-streams/state"
import { cutAfter, drop, openProxy, pass, refuse } from "../../sdk/scenarios/tests/proxy.mjs"
import { until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"
import { openReader, rowsOf, state } from "./streamdb-reader.mjs"
import {
  change,
  followHistory,
  snapshotFetch,
  startGuarded,
  stateProtocolRows,
  trim,
} from "./streamdb-support.mjs"

const guarded = await startGuarded()
const withSettings = await startGuarded(["--whole-reads", "--state-offsets"])
const { server, root, headers } = guarded
const [, { openDb }, { publishRows }] = await importRecipes("docs/migrating.md", (code) =>
  code.includes("headwater-client/durable-streams") ? code : "",
)

const insert = (key, value = {}) => change("insert", key, value)
const summary = (events) =>
  events.map((event) => event.headers.control ?? `${event.headers.operation} ${event.key}`)
const open = (options) => openReader({ ...options, fetch: snapshotFetch() })

async function streamWith(events, path = `/v1/stream/${randomUUID()}`) {
  const stream = await root.stream(path).create()
  return { stream, path, offset: await stream.append(events) }
}

async function readAll(url, options) {
  return (await read({ url, headers, live: false, fetch: snapshotFetch(), ...options })).json()
}

test("StreamDB equals a full replay through deletes, trims and kill -9", (t) =>
  followHistory(t, guarded, "/demo/rows", open))

test("it does so under /v1/stream with --whole-reads and --state-offsets", (t) =>
  followHistory(t, withSettings, "/v1/stream/app/rows", open))

test("after 100,000 changes of 200 rows, a new reader loads under 100 kB", async (t) => {
  const stream = await root.stream("/v1/stream/long").create()
  const { token } = await root.keys.create({ scopes: ["/long:read,publish"] })
  const stop = new AbortController()
  t.after(() => stop.abort())
  const publishing = publishRows(new Headwater(server.url, token), "/v1/stream/long", stop.signal)
  const valueAt = (n) => ({ n, text: "x".repeat(90) })
  const changeAt = (n) => change("upsert", `row-${n % 200}`, valueAt(n))
  const range = (from, length) => Array.from({ length }, (_, n) => from + n)
  let offset
  for (let n = 0; n < 100_000; n += 5000) offset = await stream.append(range(n, 5000).map(changeAt))
  await until(async () => (await stream.head()).snapshotOffset === offset)
  stop.abort()
  await publishing
  // Nearly the most that can follow a snapshot before the next one is due.
  await stream.append(range(100_000, 190).map(changeAt))

  let bytes = 0
  const proxy = await openProxy(t, server.url)
  proxy.rule = () => (exchange) =>
    pass({
      ...exchange,
      forward: async () => {
        const upstream = await exchange.forward()
        return upstream.on("data", (chunk) => {
          bytes += chunk.length
        })
      },
    })
  const db = openDb(`${proxy.url}/v1/stream/long`, headers, state)
  t.after(() => db.close())
  await db.preload()
  const rowAt = (n) => ({ name: "todos", id: `row-${n % 200}`, ...valueAt(n) })
  assert.deepEqual(rowsOf(db), range(99_990, 200).map(rowAt))
  t.diagnostic(`${bytes} bytes instead of ${Number(offset)}`)
  assert.ok(bytes > 30_000 && bytes < 100_000 && Number(offset) > 17e6)
})

test("the state merges changes, follows a reset, and skips other messages", async () => {
  const { stream } = await streamWith([
    insert("before"),
    { headers: { control: "reset" } },
    insert("a", { x: 1, y: 1 }),
    change("insert", "a", "plain", "setting"),
    ...[null, 7, [], { headers: null }, { headers: { control: "snapshot-end" } }],
    {
      ...change("update", "a", { y: 2 }),
      headers: { operation: "update", txid: "t", offset: "1" },
    },
  ])
  await trim(stream)
  const setting = change("insert", "a", "plain", "setting")
  const merged = { ...insert("a", { x: 1, y: 2 }), headers: { operation: "insert", txid: "t" } }
  const last = { ...insert("a", { y: 2 }), headers: { operation: "update", txid: "t" } }
  const expected = [setting, { ...merged, lastValue: last.value }]
  const loaded = await stream.state(stateProtocolRows).load()
  assert.deepEqual([...loaded.state.values()], expected)
  assert.deepEqual(loaded.state.get('["todo","a"]'), expected[1])
  assert.deepEqual(await readAll(stream.url), [setting, merged, last])
  assert.equal(stateProtocolRows.initial.size, 0)
})

test("readers that replace rows, and those that merge them, equal their replay", async (t) => {
  const { stream } = await streamWith([
    insert("a", { title: "report", assignee: "ada" }),
    change("update", "a", { title: "final report" }),
    insert("b", { title: "plan", due: 1 }),
    change("upsert", "b", { title: "plan" }),
    change("update", "b", { title: "plan", due: 2 }),
    insert("c", { title: "old" }),
    insert("c", { done: true }),
  ])
  async function rowsWith(fetch) {
    const replaced = new MaterializedState()
    replaced.applyBatch(await readAll(stream.url, { fetch }))
    const reader = await openReader({ url: stream.url, headers, live: false, fetch })
    t.after(reader.close)
    return { replaced: replaced.getType("todo"), merged: reader.rows() }
  }
  const replay = await rowsWith(fetch)
  assert.deepEqual(replay.replaced.get("a"), { title: "final report" })
  assert.equal(replay.merged[0].assignee, "ada")
  await trim(stream)
  assert.deepEqual(await rowsWith(snapshotFetch()), replay)
  assert.equal((await readAll(stream.url)).length, 5)

  // The second snapshot is folded from the first one.
  await stream.append([insert("d"), change("delete", "d")])
  await trim(stream)
  assert.deepEqual(await rowsWith(snapshotFetch()), replay)
})

test("another snapshot is refused: the reader gets the history, or 410", async () => {
  const events = [insert("a"), insert("b")]
  const wrong = { initial: [], fold: () => [insert("wrong")] }
  const publishAs = (label) => (stream) =>
    stream.state({ ...wrong, ...label }, { snapshotEvery: 1 }).load()
  for (const publish of [
    publishAs({ name: "other", version: 1 }),
    publishAs({ name: stateProtocolRows.name, version: 2 }),
    publishAs({ name: stateProtocolRows.name, version: 1, fold: () => "no array" }),
    (stream, offset) => stream.publishSnapshot(offset, [insert("wrong")]),
    (stream, offset) => stream.publishSnapshot(offset, new Uint8Array()),
  ]) {
    const { stream, offset } = await streamWith(events)
    await publish(stream, offset)
    assert.deepEqual(await readAll(stream.url), events)
    await stream.retain(offset)
    await assert.rejects(readAll(stream.url), { status: 410, message: /another state/ })
  }
})

test("the placeholder of a retention rule stays a 410", async () => {
  const { stream, offset } = await streamWith([insert("a")])
  await stream.append([insert("b"), insert("c")])
  await stream.setRetentionRule("max-messages=1")
  await until(async () => (await stream.head()).snapshotIsPlaceholder)
  await assert.rejects(open({ url: stream.url, headers }), { status: 410 })
  await assert.rejects(readAll(stream.url, { offset }), { status: 410 })
})

test("the empty snapshot that protects against a rule hides no event", async () => {
  const stream = await root.stream("/demo/ruled").create({ retentionRule: "max-messages=1" })
  await stream
    .state(stateProtocolRows, { snapshots: true })
    .update(() => [insert("a"), insert("b")])
  assert.equal(Number((await stream.head()).snapshotOffset ?? NaN), 0)
  assert.deepEqual(await readAll(stream.url), [insert("a"), insert("b")])
})

test("a reader that began at a saved offset gets reset", async () => {
  const { stream, offset } = await streamWith([insert("a")])
  await stream.append([change("delete", "a"), insert("b")])
  await trim(stream)
  assert.deepEqual(summary(await readAll(stream.url, { offset })), ["reset", "insert b"])
})

test("readers and streams can share one fetch", async () => {
  const fetch = snapshotFetch()
  const other = await streamWith([insert("other")])
  const { stream, offset } = await streamWith([insert("a"), insert("b")])
  const eventsFrom = async (from) => summary(await readAll(stream.url, { fetch, offset: from }))
  await eventsFrom("-1")
  await readAll(other.stream.url, { fetch })
  const later = await stream.append([change("delete", "a")])
  assert.deepEqual(await eventsFrom(offset), ["delete a"])
  await stream.append([insert("c")])
  await trim(stream)
  assert.deepEqual(await eventsFrom(later), ["delete b", "insert b", "insert c"])
  assert.ok((await eventsFrom(offset)).includes("delete a"))

  // Beyond the limit of deleted rows, only a reader that has got them all is still known.
  const tail = (await stream.head()).offset
  const last = await stream.append(
    Array.from({ length: 10_001 }, (_, n) => change("delete", `${n}`)),
  )
  await eventsFrom(tail)
  await stream.append([change("delete", "c")])
  await trim(stream)
  assert.deepEqual(await eventsFrom(last), ["delete b", "delete c", "insert b"])
  assert.deepEqual(await eventsFrom(tail), ["reset", "insert b"])
})

test("a reader that has fallen behind on a re-created stream loses its old rows", async () => {
  const fetch = snapshotFetch()
  const { stream, offset } = await streamWith([insert("old")])
  await readAll(stream.url, { fetch })
  await stream.delete()
  await (await stream.create()).append([insert("new"), insert("newer")])
  await trim(stream)
  const events = await readAll(stream.url, { fetch, offset })
  assert.deepEqual(summary(events), ["delete old", "insert new", "insert newer"])
})

test("a reader that reconnects to a re-created stream gets only its rows", async (t) => {
  // The old offset is beyond the tail, between two messages, and inside a message.
  const successors = [["x"], ["x", "y", "z"], ["long", "y", "z"]]
  async function recreate(live, keys) {
    const { stream, path } = await streamWith([insert("a"), insert("b")])
    const proxy = await openProxy(t, server.url)
    const reader = await open({ url: proxy.url + path, headers, live })
    t.after(reader.close)
    proxy.rule = () => drop
    proxy.disconnect()
    await stream.delete()
    await (await stream.create()).append(keys.map((key) => insert(key)))
    proxy.rule = () => undefined
    const ids = () => reader.rows().map(({ id }) => id)
    await until(() => ids().join() === keys.join())
    await stream.append([insert("zz")])
    await until(() => ids().join() === [...keys, "zz"].join())
  }
  const modes = ["sse", "long-poll"]
  await Promise.all(modes.flatMap((live) => successors.map((keys) => recreate(live, keys))))
})

test("a re-created stream with another snapshot is 409", async () => {
  const fetch = snapshotFetch()
  const { stream, offset } = await streamWith([insert("a")])
  await readAll(stream.url, { fetch })
  await stream.delete()
  const tail = await (await stream.create()).append([insert("x"), insert("y")])
  await stream.publishSnapshot(tail, { other: true })
  await assert.rejects(readAll(stream.url, { fetch, offset }), { status: 409 })
})

test("streams that a proxy selects by a parameter do not count as re-created", async (t) => {
  const fetch = snapshotFetch()
  const first = await streamWith([insert("a")])
  const second = await streamWith([insert("b")])
  const proxy = await openProxy(t, server.url)
  proxy.rule = ({ line }) => {
    const { pathname, search, searchParams } = new URL(line.split(" ")[1], proxy.url)
    if (pathname !== "/api") return refuse(404)
    const path = searchParams.get("path") + search
    return ({ response, forward }) => pass({ response, forward: () => forward(path) })
  }
  const eventsOf = ({ path }, offset) =>
    readAll(`${proxy.url}/api`, { fetch, offset, params: { path } })
  await eventsOf(first, "-1")
  await eventsOf(second, "-1")
  await first.stream.append([insert("c")])
  assert.deepEqual(await eventsOf(first, first.offset), [insert("c")])
})

test("a closed stream ends its SSE reader after the bootstrap", async (t) => {
  const { stream, path } = await streamWith([insert("a")])
  const proxy = await openProxy(t, server.url)
  proxy.always(/live=sse/, drop)
  const response = await read({
    url: proxy.url + path,
    headers,
    live: "sse",
    fetch: snapshotFetch(),
  })
  const events = []
  response.subscribeJson(({ items }) => void events.push(...items))
  await stream.close(insert("b"))
  await trim(stream)
  proxy.rule = () => undefined
  await response.closed
  await until(() => events.length === 4)
  assert.deepEqual(summary(events), ["insert a", "delete a", "insert a", "insert b"])
})

test("a hidden tab stays disconnected, and catches up behind a trim", async (t) => {
  const document = Object.assign(new EventTarget(), { hidden: false })
  globalThis.document = document
  t.after(() => delete globalThis.document)
  const setHidden = (hidden) =>
    Object.assign(document, { hidden }).dispatchEvent(new Event("visibilitychange"))
  for (const live of ["sse", "long-poll"]) {
    const { stream, path } = await streamWith([insert("a")])
    const proxy = await openProxy(t, server.url)
    const reader = await open({ url: proxy.url + path, headers, live })
    t.after(reader.close)
    const isConnected = () => proxy.requests.some(({ isOpen }) => isOpen)
    await stream.append([insert("b")])
    await until(() => reader.rows().length === 2 && isConnected())
    setHidden(true)
    await until(() => !isConnected())
    await stream.append([change("delete", "a")])
    await trim(stream)
    assert.equal(reader.rows().length, 2)
    setHidden(false)
    await until(() => reader.rows().length === 1)
    reader.close()
  }
})

test("a failed or cut bootstrap is repeated", async (t) => {
  const { stream, path } = await streamWith([insert("a")])
  await trim(stream)
  await stream.append([insert("b")])
  const proxy = await openProxy(t, server.url)
  const snapshotFrame = 4 + JSON.stringify([insert("a")]).length
  const cuts = [2, snapshotFrame, snapshotFrame + 9].map(cutAfter)
  const unused = proxy.inject(/bootstrap/, refuse(503), refuse(429), drop, ...cuts)
  assert.deepEqual(await readAll(proxy.url + path), [insert("a"), insert("b")])
  assert.equal(unused.length, 0)
})

test("a live read that breaks in a response delivers each event once", async (t) => {
  const breakAfterData = async ({ response, forward }) => {
    const upstream = await forward()
    const [chunk] = await once(upstream, "data")
    response.writeHead(200, upstream.headers)
    const [data] = String(chunk).split(/event: control|\]$/)
    response.write(data, () => response.destroy())
  }
  for (const live of ["sse", "long-poll"]) {
    const { stream, path, offset } = await streamWith([insert("a")])
    const proxy = await openProxy(t, server.url)
    const hasGrown = async () => (await stream.head()).offset > offset
    const fault = (exchange) => until(hasGrown).then(() => breakAfterData(exchange))
    const unused = proxy.inject(/live=/, fault, fault, fault, fault)
    const url = proxy.url + path
    const response = await read({ url, headers, offset, live, fetch: snapshotFetch() })
    const events = []
    response.subscribeJson(({ items }) => void events.push(...items))
    t.after(() => response.cancel())
    await stream.append([insert("b")])
    await until(() => events.length > 0)
    await stream.close(insert("c"))
    await until(() => events.at(-1).key === "c")
    assert.deepEqual(summary(events), ["insert b", "insert c"])
    assert.equal(unused.length, 0)
  }
})

test("an application's proxy with its own path works, even if it refuses the bootstrap", async (t) => {
  const { stream } = await streamWith([insert("a"), insert("a")], "/v1/stream/proxied")
  await stream.state(stateProtocolRows, { snapshotEvery: 1 }).load()
  const proxy = await openProxy(t, server.url)
  proxy.rule = ({ line }) => {
    const path = line.replace("GET /api/", "/v1/stream/")
    return ({ response, forward }) => pass({ response, forward: () => forward(path) })
  }
  assert.deepEqual(await readAll(`${proxy.url}/api/proxied`), [insert("a")])
  const forwarding = proxy.rule
  // A browser reports a 404 without CORS headers like a dropped connection.
  for (const fault of [refuse(403), refuse(401), refuse(500), drop]) {
    const failAt = (path) => (request) => (path.test(request.line) ? fault : forwarding(request))
    proxy.rule = failAt(/bootstrap/)
    assert.deepEqual(await readAll(`${proxy.url}/api/proxied`), [insert("a"), insert("a")])
    proxy.rule = failAt(/proxied\/bootstrap/)
    assert.deepEqual(await readAll(`${proxy.url}/api/proxied`), [insert("a")])
  }
})

test("a signed link and a Request load the snapshot", async () => {
  const { stream } = await streamWith([insert("a")])
  await trim(stream)
  assert.deepEqual(await readAll((await stream.link()).url, { headers: {} }), [insert("a")])
  const response = await snapshotFetch()(new Request(`${stream.url}?offset=-1`, { headers }))
  assert.deepEqual(await response.json(), [insert("a")])
})

test("a first read of more than a page is whole, with and without snapshotFetch", async () => {
  const { stream } = await streamWith([insert("a", { text: "x".repeat(3 << 20) })], "/demo/large")
  await stream.append([insert("b", { text: "x".repeat(3 << 20) })])
  assert.equal((await readAll(stream.url, { fetch })).length, 2)
  assert.equal((await readAll(stream.url)).length, 2)
})

test("writes, other content and refusals pass unchanged", async () => {
  const rootHeaders = { authorization: `Bearer ${process.env.HEADWATER_ROOT_KEY}` }
  for (const contentType of ["text/plain", "application/octet-stream"]) {
    const url = `${server.url}/v1/stream/${contentType}`
    const options = { url, contentType, headers: rootHeaders, fetch: snapshotFetch() }
    const stream = await DurableStream.create(options)
    await stream.append("one")
    const response = await stream.stream({ live: "sse" })
    let text = ""
    response.subscribeText((chunk) => {
      text += chunk.text
    })
    await stream.append(" two\n\n  three")
    await until(() => text === "one two\n\n  three")
    response.cancel()
  }

  const { stream } = await streamWith([insert("a")])
  await assert.rejects(readAll(stream.url, { headers: {} }), { status: 401 })
  await assert.rejects(readAll(`${stream.url}-missing`), { status: 404 })
  await stream.fork("/v1/stream/holder")
  await stream.delete()
  await assert.rejects(readAll(stream.url), { status: 410, message: /STREAM_DELETED/ })
})
