import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Headwater } from "headwater-client"
import { all, BINARY, range, setUp, until } from "./support.mjs"

const ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
process.env.HEADWATER_ROOT_KEY = ROOT_KEY
const { server } = await setUp("--auth")
const client = new Headwater(server.url, ROOT_KEY)

const idOf = (number) => `s${String(number).padStart(4, "0")}`
const isShared = (url) => url.pathname.startsWith("/-/read/")
const isFeed = (url) => url.pathname.startsWith("/-/changes/")
const isListing = (url) => url.pathname.endsWith("/streams")
const isBootstrap = (url) => url.pathname.endsWith("/bootstrap")
const isOwn = (url) => /\/s\d+/.test(url.pathname)
const summary = (batches) =>
  batches.map(({ id, messages, deleted }) => `${id} ${deleted ? "deleted" : messages}`)

async function send(method, path, body) {
  const headers = { authorization: `Bearer ${ROOT_KEY}`, "content-type": "application/json" }
  const response = await fetch(server.url + path, { method, headers, body: JSON.stringify(body) })
  assert.ok(response.ok)
  return response.json()
}

async function take(batches, count) {
  const taken = []
  while (taken.length < count) taken.push((await batches.next()).value)
  return taken
}

/** A bucket with `count` streams. A follower's `route` can change a URL, or answer by itself. */
async function filled(t, count, messagesOf = (number) => [number]) {
  const name = randomUUID()
  const bucket = await client.bucket(name).create()
  const appends = range(count).map((n) => ({
    stream: idOf(n),
    create: true,
    messages: messagesOf(n),
  }))
  while (appends.length > 0)
    await send("POST", `/-/append/${name}`, { appends: appends.splice(0, 1000) })
  const urls = []
  const follow = (options, { route, token = ROOT_KEY, multiplex } = {}) => {
    const through = async (url, init) => {
      urls.push(url)
      return (await route?.(url, init)) ?? fetch(url, init)
    }
    const reader = new Headwater(server.url, token, { fetch: through, multiplex })
    const batches = reader.bucket(name).follow(options)
    t.after(() => batches.return())
    return batches
  }
  return { name, bucket, urls, follow }
}

function shortListings({ searchParams }) {
  if (searchParams.has("max_listing")) searchParams.set("max_listing", 2)
  else searchParams.set("limit", 2)
}

test("a thousand streams share a request, and one request runs ahead", async (t) => {
  const { urls, follow } = await filled(t, 2002)
  const batches = follow()
  // If the first event of the feed takes a second, the client asks again without SSE.
  const requests = () => urls.filter((url) => !isFeed(url) || url.searchParams.has("live"))
  const taken = await take(batches, 1000)
  assert.equal(requests().length, 3)
  taken.push(...(await take(batches, 1002)))
  assert.deepEqual(
    summary(taken),
    range(2002).map((n) => `${idOf(n)} ${n}`),
  )
  assert.equal(requests().length, 4)
})

test("a group is limited in bytes, and its streams come whole from small pages", async (t) => {
  const messages = range(20).map((n) => `${n}`.padEnd(1000))
  const { urls, follow } = await filled(t, 60, () => messages)
  const sizes = []
  const route = (url, { body }) => {
    if (isShared(url)) sizes.push(Object.keys(JSON.parse(Buffer.from(body)).streams).length)
  }
  for (const batch of await take(follow({}, { route }), 60))
    assert.deepEqual(batch.messages, messages)
  assert.deepEqual([Math.max(...sizes), urls.some(isOwn)], [52, false])
})

for (const options of [{ skipGaps: true }, { bootstrap: true }]) {
  test(`shared and own requests yield the same, with ${Object.keys(options)}`, async (t) => {
    const { bucket, urls, follow } = await filled(t, 6)
    await (await bucket.stream("__proto__", BINARY).create()).append([Uint8Array.of(0, 255)])
    await (await bucket.stream("7", { contentType: "text/plain" }).create()).append(["ü\r\n"])
    await bucket.stream("empty").create()
    await bucket.stream("s0000").close()
    for (const id of ["s0001", "s0002", "s0003"]) {
      const stream = bucket.stream(id)
      const offset = await stream.append([8])
      await stream.publishSnapshot(offset, Uint8Array.of(1))
      if (id !== "s0001") await stream.retain(offset)
    }
    const positions = { s0003: "2", s0004: "now", s0005: "99" }
    const read = async (multiplex) => {
      const batches = await take(follow({ ...options, positions }, { multiplex }), 8)
      return batches.map((batch) => ({ snapshot: undefined, ...batch }))
    }
    const expected = await read(false)
    assert.ok(!urls.splice(0).some(isShared))
    assert.deepEqual(await read(true), expected)
    assert.equal(urls.filter(isOwn).length, options.bootstrap ? 4 : 1)
    await assert.rejects(all(follow()), { code: "OFFSET_TRIMMED" })
  })
}

/** Each stream has a snapshot of `size` bytes, and its number after it. */
async function filledWithSnapshots(t, count, size) {
  const setting = await filled(t, count, (number) => [0, number])
  for (const number of range(count))
    await setting.bucket.stream(idOf(number)).publishSnapshot("2", new Uint8Array(size))
  return { ...setting, bootstraps: () => setting.urls.filter(isBootstrap).length }
}

test("snapshots are read at the same time, and come in order", async (t) => {
  const { bucket, bootstraps, follow } = await filledWithSnapshots(t, 20, 1)
  const route = async (url) => {
    if (!isBootstrap(url) || url.pathname.includes(idOf(0))) return
    await until(() => bootstraps() >= 17)
    if (url.pathname.includes(idOf(3))) await bucket.stream(idOf(3)).delete().catch(String)
  }
  const seen = []
  for await (const { id, snapshot, messages } of follow({ bootstrap: true }, { route })) {
    if (id === idOf(1)) assert.equal(bootstraps(), 17)
    seen.push(...(snapshot ? [id] : []), ...messages)
    if (messages[0] === 19) break
  }
  const numbers = range(20).filter((number) => number !== 3)
  assert.deepEqual(
    seen,
    numbers.flatMap((number) => [idOf(number), number]),
  )
})

test("snapshots for discarded positions are read ahead too", async (t) => {
  const { bucket, bootstraps, follow } = await filledWithSnapshots(t, 3, 1)
  const ids = range(3).map(idOf)
  for (const id of ids) await bucket.stream(id).retain("2")
  const positions = Object.fromEntries(ids.map((id) => [id, "0"]))
  for await (const { id } of follow({ bootstrap: true, positions })) if (id === idOf(1)) break
  assert.equal(bootstraps(), 3)
})

test("a stream that is only a snapshot comes once, and an empty stream does not come", async (t) => {
  const { bucket, follow } = await filled(t, 1)
  const publish = async (id, ...bytes) =>
    (await bucket.stream(id).create()).publishSnapshot("0", Uint8Array.from(bytes))
  await bucket.stream("empty").create()
  await publish("empty-snapshot")
  await publish("imported", 7)
  const batches = follow({ bootstrap: true })
  const [imported, other] = await take(batches, 2)
  assert.deepEqual([imported.id, [...imported.snapshot], other.id], ["imported", [7], idOf(0)])
  for (const options of [{}, { bootstrap: true, positions: { imported } }]) {
    assert.deepEqual(summary(await take(follow(options), 1)), [`${idOf(0)} 0`])
  }

  await publish("empty", 8)
  const [later] = await take(batches, 1)
  assert.deepEqual([later.id, [...later.snapshot]], ["empty", [8]])
  await bucket.stream("imported").append([1])
  const [next] = await take(batches, 1)
  assert.deepEqual([next.id, next.snapshot, next.messages], ["imported", undefined, [1]])
})

for (const isEarly of [false, true]) {
  const when = isEarly ? "just before" : "after"
  test(`a re-created stream's snapshot comes if it is published ${when} the first read`, async (t) => {
    // A shared request needs two streams.
    const { bucket, follow } = await filled(t, 2)
    const stream = bucket.stream(idOf(0))
    const [old] = await take(follow(), 1)
    await stream.delete()
    await stream.create()
    let written
    const write = () =>
      (written ??= stream.publishSnapshot("0", Uint8Array.of(9)).then(() => stream.append([5])))
    const route = async (url) => {
      if (isEarly && (isShared(url) || isOwn(url))) await write()
    }
    const batches = follow({ bootstrap: true, positions: { [old.id]: old } }, { route })
    const taken = await take(batches, 1)
    assert.equal(taken[0].replaced, true)
    await write()
    while (taken.at(-1).messages.length === 0) {
      taken.push(...(await take(batches, 1)).filter(({ id }) => id === old.id))
    }
    const content = taken.flatMap(({ snapshot = [], messages }) => [...snapshot, ...messages])
    assert.deepEqual(content, [9, 5])
  })
}

test("fewer large snapshots are read at once", async (t) => {
  const { bootstraps, follow } = await filledWithSnapshots(t, 4, 6 << 20)
  for await (const { id } of follow({ bootstrap: true })) if (id === idOf(1)) break
  assert.equal(bootstraps(), 3)
})

/** A route that passes on bootstraps in small chunks, on demand, and counts their bytes. */
function metered(cutAt = Infinity) {
  const meter = { bytes: 0, open: 0 }
  async function* chunksOf(body) {
    for (let start = 0, size = 5; start < body.length; start += size, size = 64 << 10) {
      if (start >= cutAt) throw new TypeError("cut")
      const chunk = body.subarray(start, start + size)
      meter.bytes += chunk.length
      yield chunk
    }
  }
  meter.route = async (url, init) => {
    if (!isBootstrap(url)) return undefined
    const response = await fetch(url, init)
    const body = new Uint8Array(await response.arrayBuffer())
    meter.open++
    init.signal.addEventListener("abort", () => meter.open--)
    return new Response(ReadableStream.from(chunksOf(body)), response)
  }
  return meter
}

async function contentsOf(batches, last) {
  const seen = []
  for await (const { snapshot, messages } of batches) {
    seen.push(...(snapshot ? [snapshot.length] : []), ...messages)
    if (messages.includes(last)) return seen
  }
}

test("a stream with a snapshot takes one request, and more only after a cut", async (t) => {
  const { urls, follow } = await filledWithSnapshots(t, 5, 1)
  const expected = range(5).flatMap((number) => [1, number])
  assert.deepEqual(await contentsOf(follow({ bootstrap: true }, metered()), 4), expected)
  assert.equal(urls.filter(isOwn).length, 5)
  assert.deepEqual(await contentsOf(follow({ bootstrap: true }, metered(5)), 4), expected)
})

/** After a small snapshot, four of 3 MiB. Returns a follower that is past the first of these. */
async function atLargeSnapshot(t, meter) {
  const setting = await filledWithSnapshots(t, 5, 1)
  for (const number of [1, 2, 3, 4]) {
    const stream = setting.bucket.stream(idOf(number))
    await stream.publishSnapshot(await stream.append([0]), new Uint8Array(3 << 20))
    await stream.append([number])
  }
  const batches = setting.follow({ bootstrap: true }, meter)
  while (!(await batches.next()).value.messages.includes(1));
  await until(() => meter.bytes >= 6 << 20)
  return { ...setting, batches }
}

const LAST_THREE = [2, 3, 4].flatMap((number) => [3 << 20, number])

test("of a large snapshot, only the beginning is read before its turn", async (t) => {
  const meter = metered()
  const { batches, bootstraps } = await atLargeSnapshot(t, meter)
  assert.ok(meter.bytes < 7 << 20, `${meter.bytes} bytes`)
  assert.deepEqual(await contentsOf(batches, 4), LAST_THREE)
  assert.equal(bootstraps(), 5)
})

test("the end of the loop closes the responses that wait for their turn", async (t) => {
  const meter = metered()
  const { batches } = await atLargeSnapshot(t, meter)
  const open = meter.open
  await batches.return()
  assert.ok(meter.open <= open - 3)
})

test("in a browser, a large snapshot takes no connection while it waits", async (t) => {
  globalThis.XMLHttpRequest = class {}
  t.after(() => delete globalThis.XMLHttpRequest)
  const meter = metered()
  const { batches } = await atLargeSnapshot(t, meter)
  await until(() => meter.open <= 2)
  assert.deepEqual(await contentsOf(batches, 4), LAST_THREE)
})

const WITHOUT_ROUTE = {
  "a 404": () => new Response(null, { status: 404 }),
  "a 500": () => new Response(null, { status: 500 }),
  "a web page": () => new Response("<p>Hello</p>", { headers: { "content-type": "text/html" } }),
  "no streams": () => Response.json({ streams: [] }),
  "an exception": () => Promise.reject(new Error("unknown URL")),
}
for (const [name, answer] of Object.entries(WITHOUT_ROUTE)) {
  test(`each stream is read by itself after ${name} from /-/read`, async (t) => {
    const { urls, follow } = await filled(t, 2)
    const batches = follow({}, { route: (url) => (isShared(url) ? answer() : undefined) })
    assert.deepEqual(summary(await take(batches, 2)), ["s0000 0", "s0001 1"])
    assert.equal(urls.filter(isShared).length, 1)
  })
}

for (const [failures, expected] of [
  [1, [2, 1]],
  [Infinity, [4, 30]],
]) {
  test(`a group is requested again after a 502, of which there are ${failures}`, async (t) => {
    const { urls, follow } = await filled(t, 30)
    const fails = (url) => isShared(url) && urls.filter(isShared).length <= failures
    const route = (url) => (fails(url) ? new Response(null, { status: 502 }) : undefined)
    assert.deepEqual(
      summary(await take(follow({}, { route }), 30)),
      range(30).map((n) => `${idOf(n)} ${n}`),
    )
    assert.deepEqual([urls.filter(isShared).length, urls.filter(isOwn).length], expected)
  })
}

const WITHOUT_BODY = {
  "a 408": () => new Response(null, { status: 408 }),
  "no response": () => new Promise(() => {}),
}
for (const [name, answer] of Object.entries(WITHOUT_BODY)) {
  test(`later groups do not wait for /-/read after ${name}`, async (t) => {
    const { urls, follow } = await filled(t, 6, () => ["x".repeat(400_000)])
    await take(follow({}, { route: (url) => (isShared(url) ? answer() : undefined) }), 6)
    // The second group is requested together with the first.
    assert.ok(urls.filter(isShared).length <= 2)
  })
}

test("after a success, one stalled request does not end the groups", async (t) => {
  const { urls, follow } = await filled(t, 20, () => ["x".repeat(400_000)])
  const isThird = (url) => url === urls.filter(isShared)[2]
  const route = (url) => (isThird(url) ? WITHOUT_BODY["a 408"]() : undefined)
  await take(follow({}, { route }), 20)
  // The fourth is requested together with the third.
  assert.ok(urls.filter(isShared).length > 4)
})

test("a live reader uses its stream's URL if /-/read only gets 408", async (t) => {
  const { name, bucket } = await filled(t, 1)
  const route = async (url, init) => (isShared(url) ? WITHOUT_BODY["a 408"]() : fetch(url, init))
  const reader = new Headwater(server.url, ROOT_KEY, { fetch: route })
  const batches = reader.bucket(name).stream("s0000").follow()
  t.after(() => batches.return())
  await batches.next()
  await bucket.stream("s0000").append([1])
  assert.deepEqual((await batches.next()).value.messages, [1])
})

test("a reader that was busy gets all changes of that time in one group", async (t) => {
  const { bucket, urls, follow } = await filled(t, 20)
  const batches = follow()
  await take(batches, 20)
  for (const number of range(20)) {
    await bucket.stream(idOf(number)).append([1])
    // So each change is an event of the feed.
    await sleep(25)
  }
  urls.length = 0
  await take(batches, 20)
  assert.deepEqual([urls.filter(isShared).length, urls.filter(isOwn).length], [1, 0])
})

const STARTS = {
  "an empty bucket": { count: 0, unread: 0 },
  "nothing unread": { count: 1, unread: 0, positions: { s0000: "2" } },
  "a listing in pages": { count: 5, unread: 5, route: shortListings },
}
for (const [name, { count, unread, positions, route }] of Object.entries(STARTS)) {
  test(`a reader learns each time that it has caught up, from ${name}`, async (t) => {
    const { bucket, follow } = await filled(t, count)
    const [controller, reports] = [new AbortController(), []]
    let processed = 0
    const onCaughtUp = () => reports.push(processed)
    async function project() {
      for await (const _ of follow(
        { positions, onCaughtUp, signal: controller.signal },
        { route },
      )) {
        await sleep(1)
        if (++processed === unread + 2) controller.abort()
      }
    }
    const running = project()
    for (const reported of [1, 2]) {
      await until(() => reports.length === reported)
      await (await bucket.stream("later").create()).append([1])
    }
    await running
    assert.deepEqual(reports, [unread, unread + 1])
  })
}

test("a key for a prefix follows a bucket with a rate limit", async (t) => {
  const { name, follow } = await filled(t, 12)
  const { token } = await send("POST", "/-/keys", { scopes: [`${name}/s001*:read`] })
  await send("PUT", `/-/limits/${name}`, { max_request_rate: 1 })
  const batches = follow({ prefix: "s001" }, { token })
  assert.deepEqual(summary(await take(batches, 2)), ["s0010 10", "s0011 11"])
})

test("a signal ends the loop inside a group", async (t) => {
  const controller = new AbortController()
  const batches = (await filled(t, 3)).follow({ signal: controller.signal })
  await batches.next()
  controller.abort()
  assert.deepEqual(await all(batches), [])
})

test("deletions come on request: earlier ones, those during a read, and later ones", async (t) => {
  const { bucket, follow } = await filled(t, 3)
  const options = { prefix: "s", positions: { s0000: "99", s9: "2", other: "2" } }
  assert.deepEqual(summary(await take(follow(options), 1)), ["s0000 0"])
  const route = (url) => (isShared(url) ? bucket.stream("s0000").delete() : undefined)
  const batches = follow({ ...options, deletions: true }, { route })
  assert.deepEqual(summary(await take(batches, 4)), [
    "s9 deleted",
    "s0000 deleted",
    "s0001 1",
    "s0002 2",
  ])
  await bucket.stream("s0002").delete()
  assert.deepEqual(summary(await take(batches, 1)), ["s0002 deleted"])
})

test("a long listing comes in pages, and misses no change through kill -9", async (t) => {
  const { bucket, urls, follow } = await filled(t, 5)
  const options = { positions: { s0003: "2", gone: "2" }, deletions: true }
  const batches = follow(options, { route: shortListings })
  assert.deepEqual(summary(await take(batches, 2)), ["s0000 0", "s0001 1"])
  assert.equal(urls.filter(isListing).length, 2)
  await bucket.stream("s0000").delete()
  await bucket.stream("s0001").append([9])
  await server.crash()
  const rest = summary(await take(batches, 5)).sort()
  assert.deepEqual(rest, ["gone deleted", "s0000 deleted", "s0001 9", "s0002 2", "s0004 4"])
})

const WITHOUT_PAGES = {
  "refuses listings": WITHOUT_ROUTE["a 404"],
  "drops their cursor": (url) => url.searchParams.delete("after"),
}
for (const [name, answer] of Object.entries(WITHOUT_PAGES)) {
  test(`a long listing comes from the feed if a route ${name}`, async (t) => {
    const { urls, follow } = await filled(t, 3)
    const route = (url) => {
      shortListings(url)
      return isListing(url) ? answer(url) : undefined
    }
    const batches = follow({ deletions: true }, { route })
    assert.deepEqual(summary(await take(batches, 3)), ["s0000 0", "s0001 1", "s0002 2"])
    assert.ok(urls.some(isListing))
  })
}
