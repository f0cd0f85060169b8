// Concurrent loads of states share a request.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { afterEach, mock, test } from "node:test"
import { promisify } from "node:util"
import { Headwater } from "headwater-client"
import { command, recreate, SUM } from "./state-support.mjs"
import { newPath, range, SURFACES, setUp } from "./support.mjs"

const { server } = await setUp()
const { fetch, setTimeout } = globalThis
afterEach(() => mock.restoreAll())
const sumsOf = (streams, definition = SUM) =>
  Promise.all(streams.map(async (stream) => (await stream.state(definition).load()).state))

/** Extends the two seconds and the upload time after which a shared load gives up on the server. */
const patientTimeout = (run, ms, ...args) =>
  setTimeout(run, ms >= 2000 && ms < 3000 ? 60_000 : ms, ...args)

/** Streams with their numbers as events. */
async function accounts(count, { surface, token = "key", sharedRead = fetch, ...options } = {}) {
  const reads = []
  const observed = (url, init) => {
    const kind = /\/(bootstrap|read)\b/.exec(url.pathname)?.[1]
    if (kind) reads.push(kind)
    return (kind === "read" ? sharedRead : fetch)(url, init)
  }
  mock.method(globalThis, "fetch", observed)
  if (sharedRead === fetch) mock.method(globalThis, "setTimeout", patientTimeout)
  const client = new Headwater(server.url, token, options)
  const streams = await Promise.all(
    range(count).map(() => client.stream(newPath(surface)).create()),
  )
  await Promise.all(streams.map((stream, number) => stream.append([number])))
  return { streams, reads }
}

for (const surface of SURFACES) {
  test(`${surface}: only a stream with a snapshot needs its own request`, async () => {
    const { streams, reads } = await accounts(4, { surface })
    await streams[0].publishSnapshot((await streams[0].head()).offset, 70)
    const updates = streams.map((stream) =>
      command(stream, { ...SUM, migrate: { 0: Number } }, (sum) => [sum]),
    )
    assert.deepEqual(await Promise.all(updates), [[70], [1], [2], [3]])
    assert.deepEqual(reads, ["read", "bootstrap"])
  })
}

test("a request has at most 100 streams, and a long one is read to its end", async () => {
  const { streams, reads } = await accounts(102)
  for (const _ of range(3)) await streams[0].append(range(4).map(() => "x".repeat(200_000)))
  const counts = await sumsOf(streams, { ...SUM, fold: (count) => count + 1 })
  assert.deepEqual(counts, [13, ...range(101).map(() => 1)])
  assert.deepEqual(reads, ["read", "read"])
})

test("each load has its own error", async () => {
  const { streams, reads } = await accounts(4)
  const replaced = streams[0].withIncarnation((await streams[0].head()).incarnation)
  await recreate(streams[0], [9])
  await streams[1].delete()
  const cancelled = new AbortController()
  const checks = Promise.all([
    assert.rejects(sumsOf([replaced]), { code: "STREAM_REPLACED" }),
    assert.rejects(sumsOf([streams[1]]), { code: "STREAM_NOT_FOUND" }),
    assert.rejects(streams[2].state(SUM).load({ signal: cancelled.signal }), {
      name: "AbortError",
    }),
  ])
  cancelled.abort()
  assert.deepEqual(await sumsOf([streams[3], streams[3]]), [3, 3])
  await checks
  assert.ok(reads.includes("read"))
})

test("a shared load makes a retention rule wait for the first snapshot", async () => {
  const { streams, reads } = await accounts(2)
  await streams[0].setRetentionRule("max-messages=5")
  await Promise.all(streams.map((stream) => stream.state(SUM, { snapshots: true }).load()))
  assert.deepEqual(reads, ["read"])
  const heads = await Promise.all(streams.map((stream) => stream.head()))
  assert.deepEqual(
    heads.map(({ snapshotOffset }) => Boolean(snapshotOffset)),
    [true, false],
  )
})

const ROUTES = {
  "refuses it, like an older server": async () => new Response("", { status: 400 }),
  "answers with other JSON": async () => Response.json({ streams: 1 }),
  "is a stub that throws": () => assert.fail("unexpected URL"),
  "is a catch-all": async () =>
    new Response("<p>Hi</p>", { headers: { "content-type": "text/html" } }),
  "never answers": () => new Promise(() => {}),
}
for (const [name, sharedRead] of Object.entries(ROUTES)) {
  test(`loads try the shared request once if a route ${name}`, async () => {
    const { streams, reads } = await accounts(2, { sharedRead })
    for (const _ of range(2)) assert.deepEqual(await sumsOf(streams), [0, 1])
    assert.deepEqual(reads, ["read", ...range(4).map(() => "bootstrap")])
  })
}

test("the first loads of a client use only the URLs that a stub knows", async () => {
  const { streams, reads } = await accounts(2)
  const client = new Headwater(server.url, "key")
  const same = streams.map(({ url }) => client.stream(decodeURIComponent(new URL(url).pathname)))
  assert.deepEqual(await sumsOf(same), [0, 1])
  assert.deepEqual(reads, ["bootstrap", "bootstrap"])
})

const ownFetch = (...all) => globalThis.fetch(...all)

const ONE_IDENTITY = {
  "a cached token": { token: () => "key", cacheToken: true },
  "multiplex and its own fetch": { fetch: ownFetch, multiplex: true },
  "multiplex and no token": { token: null, multiplex: true },
}
for (const [name, options] of Object.entries(ONE_IDENTITY)) {
  test(`a client with ${name} shares loads`, async () => {
    const { streams, reads } = await accounts(2, options)
    assert.deepEqual(await sumsOf(streams), [0, 1])
    assert.deepEqual(reads, ["read"])
  })
}

const OPTIONS = {
  "without multiplex": { multiplex: false },
  "with a fetch that may add its caller's key": { token: null, fetch: ownFetch },
  "with a fetch that may replace the token": { fetch: ownFetch },
  "without a token": { token: null },
  "with a function that returns no token": { token: () => null, cacheToken: true },
  "with a token for each request": { token: () => "key", cacheToken: false },
}
for (const [name, options] of Object.entries(OPTIONS)) {
  test(`${name}, each load has its own request`, async () => {
    const { streams, reads } = await accounts(2, options)
    assert.deepEqual(await sumsOf(streams), [0, 1])
    assert.deepEqual(reads, ["bootstrap", "bootstrap"])
  })
}

test("no load or append waits for timers that were faked before the import", async () => {
  const program = `
    import { mock } from "node:test"
    mock.timers.enable({ apis: ["setImmediate"] })
    const { Headwater } = await import("headwater-client")
    mock.timers.reset()
    const stream = await new Headwater("${server.url}", "key").stream("${newPath()}").create()
    await Promise.all([stream.append([1]), stream.append([2])])
    const sum = { name: "sum", version: 1, initial: 0, fold: (sum, amount) => sum + amount }
    console.log(String((await stream.state(sum).update((total) => [total])).events))`
  const args = ["--input-type=module", "--eval", program]
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname })
  assert.equal(stdout, "3\n")
})
