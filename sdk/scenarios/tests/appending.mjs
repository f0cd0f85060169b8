import assert from "node:assert/strict"
import { base64, PATIENT, range, STALLED_REQUESTS, TEXT, until } from "./context.mjs"
import { afterServer, cutAfter, delayed, drop, hang, heldUntil, pass, refuse } from "./proxy.mjs"

const SHARED = /^POST \/-\/append/

/** The fewest concurrent appends of a scenario. */
const APPENDS_MIN = 10

/**
 * A client whose appends overlap: none gets a response until some have shared a request. Writers
 * that start slowly send their first appends alone, and those are then answered together.
 */
async function slowClient({ client, proxy, stall, stream }) {
  const call = await client(PATIENT)
  await stall(call, await stream())
  proxy.always(/^POST/, async (exchange) => {
    await until(
      () => proxy.matching(SHARED).length > 0 || proxy.matching(/^POST/).length >= APPENDS_MIN,
    )
    await delayed(100)(exchange)
  })
  return call
}

/** Text streams whose writers start together, even if each first asks for its incarnation. */
async function streamsOfWriters({ proxy, bucket }, call) {
  const streams = range(10).map((number) => ({ path: `/${bucket}/${number}`, ...TEXT }))
  for (const stream of streams) await call("create", stream)
  const lookups = /^(GET|HEAD)/
  const hold = heldUntil(() => proxy.matching(lookups).length >= streams.length)
  proxy.always(lookups, hold)
  return streams
}

const appendToEach = (call, paths) =>
  paths.map((path, number) => call("append", { path, messages: [number] }))

async function assertEachOnce({ stored }, paths) {
  for (const [number, path] of paths.entries()) assert.deepEqual(await stored(path), [number])
}

/** Stores one append each for 10,000 temporary producers, as so many page loads do. */
async function fillProducers({ direct, bucket }, name, label) {
  for (const thousand of range(10)) {
    const appends = range(1000).map((number) => ({
      stream: name,
      messages: [0],
      producer: { id: `hw-tmp-${label}-${thousand}-${number}`, epoch: 0, seq: 0 },
    }))
    const { results } = (await direct("POST", `/-/append/${bucket}`, { appends })).body
    assert.ok(results.every(({ status }) => status === 200))
  }
}

const FAULTS = { "is lost": afterServer(drop), "breaks off": cutAfter(40), "is 503": refuse(503) }

const forEachFault = Object.entries(FAULTS).map(([name, fault]) => [
  `each append is stored once if the shared response ${name}`,
  async (context) => {
    const [call, paths] = [await slowClient(context), await context.streams(30)]
    const unused = context.proxy.inject(SHARED, fault)
    await Promise.all(appendToEach(call, paths))
    await assertEachOnce(context, paths)
    assert.deepEqual(unused, [])
  },
])

export default {
  async "an append and a key work after 10,000 clients have appended"(context) {
    const { client, proxy, stream, stored } = context
    const [call, path] = [await client({ retry_for_ms: 30_000 }), await stream("votes")]
    await fillProducers(context, "votes", "a")
    proxy.inject(/^POST/, afterServer(drop))
    await call("append", { path, messages: [1] })
    await call("append", { path, messages: [2], key: "two" })
    assert.deepEqual((await stored(path)).filter(Boolean), [1, 2])
  },

  async "a retry fails instead of storing twice if its producer is forgotten"(context) {
    const { client, proxy, stream, stored } = context
    const [call, path] = [await client({ timeout_ms: 100_000 }), await stream("votes")]
    // The server allows a retry one second for its way. After the second fill, it has forgotten
    // later producers too, so that a retry on a busy machine may take longer.
    async function lateLoss(exchange) {
      for (const label of ["b", "c"]) await fillProducers(context, "votes", label)
      drop(exchange)
    }
    proxy.inject(/^POST/, afterServer(lateLoss))
    await assert.rejects(call("append", { path, messages: [1] }), { code: "PRODUCER_FORGOTTEN" })
    assert.deepEqual((await stored(path)).filter(Boolean), [1])
  },

  ...Object.fromEntries(forEachFault),

  async "100 concurrent appends share requests, and each gets its offset"(context) {
    const [call, paths] = [await slowClient(context), await context.streams(100)]
    const offsets = await Promise.all(appendToEach(call, paths))
    await assertEachOnce(context, paths)
    assert.deepEqual(
      offsets.map(Number),
      range(100).map((number) => `${number},`.length),
    )
    assert.ok(context.proxy.requests.length <= 30)
  },

  async "concurrent appends to one stream are stored once through a lost response"(context) {
    const [call, path] = [await context.client(), await context.stream()]
    context.proxy.inject(/^POST/, afterServer(drop), pass, afterServer(drop))
    await Promise.all(range(30).map((number) => call("append", { path, messages: [number] })))
    const stored = await context.stored(path)
    assert.deepEqual(
      stored.sort((a, b) => a - b),
      range(30),
    )
  },

  async "writers of text keep their order through lost responses"(context) {
    const { proxy, stored } = context
    const call = await slowClient(context)
    const streams = await streamsOfWriters(context, call)
    const { rule } = proxy
    let posts = 0
    proxy.rule = (seen) =>
      seen.line.startsWith("POST") && ++posts % 3 === 0 ? afterServer(drop) : rule(seen)
    const words = range(60).map((number) => `${number} `)
    const messages = words.map(base64)
    await Promise.all(streams.map((stream) => call("write", { ...stream, messages, pause_ms: 10 })))
    for (const { path } of streams) assert.equal(await stored(path), words.join(""))
    assert.ok(proxy.matching(SHARED).length > 0)
  },

  // `append-batch` takes a producer number for each message, and `/-/append` one for all. A client
  // can send the shared form with the next epoch: `PRODUCER_FENCED` then means that it is stored.
  async "text is stored once if the shared route fails after a lost response"(context) {
    const { proxy, stored } = context
    const call = await slowClient(context)
    const streams = await streamsOfWriters(context, call)
    proxy.always(SHARED, refuse(404))
    proxy.inject(SHARED, afterServer(drop))
    const messages = ["a", "b", "c"].map(base64)
    await Promise.all(streams.map((stream) => call("write", { ...stream, messages })))
    for (const { path } of streams) assert.equal(await stored(path), "abc")
  },

  async "a refused append does not fail the others of its request"(context) {
    const { bucket, stream, streams, close } = context
    const [call, paths, closed] = [await slowClient(context), await streams(20), await stream()]
    await close(closed)
    const appends = appendToEach(call, paths)
    const refused = (code, members) =>
      assert.rejects(call("append", { path: paths[0], messages: [9], ...members }), { code })
    await Promise.all([
      refused("STREAM_CLOSED", { path: closed }),
      refused("STREAM_NOT_FOUND", { path: `/${bucket}/missing` }),
      refused("OFFSET_MISMATCH", { expect_offset: "00000000000000000099" }),
      // The server refuses a whole request for this one.
      refused("INVALID_STREAM_ID", { path: `/${bucket}/${"x".repeat(200)}` }),
      ...appends,
    ])
    await assertEachOnce(context, paths)
  },

  async "a key stores once, alone or in a shared request"(context) {
    const [call, paths] = [await slowClient(context), await context.streams(20)]
    const keyed = (path, number) => call("append", { path, messages: [number], key: "ü 7%" })
    await Promise.all(paths.map(keyed))
    await keyed(paths[19], 0)
    await Promise.all(paths.toReversed().map(keyed))
    await assertEachOnce(context, paths)
  },

  async "appends go alone to an older server"(context) {
    const [call, paths] = [await slowClient(context), await context.streams(40)]
    context.proxy.always(SHARED, refuse(404))
    await Promise.all(appendToEach(call, paths))
    await assertEachOnce(context, paths)
    const tries = context.proxy.matching(SHARED).length
    await Promise.all(appendToEach(call, paths))
    assert.equal(context.proxy.matching(SHARED).length, tries)
  },

  async "requests without a response do not block the appends to other streams"(context) {
    const { client, proxy, streams } = context
    const [call, [last, ...paths]] = [await client(PATIENT), await streams(3)]
    for (const path of paths) {
      const unused = proxy.inject(/^POST/, hang)
      call("append", { path, messages: [0] })
      await until(() => unused.length === 0)
    }
    await call("append", { path: last, messages: [1] })
  },

  async "appends wait briefly behind a few open requests, and longer behind many"(context) {
    const { client, stall, stream } = context
    const times = await stall(await client(PATIENT), await stream(), STALLED_REQUESTS + 3)
    // A busy machine only adds time, so the test takes the shortest wait, and a lower bound.
    const waits = times.map(({ calledAt, arrivedAt }) => arrivedAt - calledAt)
    assert.ok(Math.min(...waits.slice(2)) < 200, `${waits}`)
    assert.ok(times.at(-1).arrivedAt - times.at(-4).calledAt >= 250 + 500 + 1000, `${waits}`)
  },

  async "a backlog of full requests also waits behind many open ones"(context) {
    const { client, proxy, stall, stream } = context
    const call = await client(PATIENT)
    const paths = await context.streams(12)
    const times = await stall(call, await stream(), STALLED_REQUESTS)
    const threeHaveArrived = () => until(() => proxy.matching(/^POST/).length >= 3)
    proxy.always(/^POST/, (exchange) => threeHaveArrived().then(() => pass(exchange)))
    const appends = paths.map((path) => call("append", { path, messages: ["x".repeat(200_000)] }))
    await threeHaveArrived()
    const waitedMs = performance.now() - times.at(-1).calledAt
    await Promise.all(appends)
    assert.ok(waitedMs >= 250 + 500 + 1000, `${waitedMs}`)
  },
}
