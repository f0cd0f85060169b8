// What sdk/scenarios does not cover, because only this package has it.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { once } from "node:events"
import { buffer } from "node:stream/consumers"
import { test } from "node:test"
import { promisify } from "node:util"
import { Headwater, HeadwaterError, writeAnswer } from "headwater-client"
import { listen } from "../../scenarios/tests/proxy.mjs"
import { holdTimers } from "./held-timers.mjs"
import { command } from "./state-support.mjs"
import {
  all,
  BINARY,
  messagesOf,
  newPath,
  proxyWithClient,
  range,
  setUp,
  until,
} from "./support.mjs"

const options = ["--webhook-loopback", "--sse-keep-alive", "1s"]
const { server, client } = await setUp(...options)
const demo = client.bucket("demo")

test("a follower that is abandoned lets its process end", async () => {
  const stream = await client.stream(newPath()).create()
  const program = `
    import { Headwater } from "headwater-client"
    const stream = new Headwater(process.argv[1]).stream(process.argv[2])
    const batches = stream.follow()
    await batches.next()
    await Promise.all([batches.next(), stream.append([1])])`
  const args = [
    "--input-type=module",
    "-e",
    program,
    server.url,
    decodeURIComponent(new URL(stream.url).pathname),
  ]
  await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname, timeout: 50_000 })
})

test("more than 1,000 followers get their messages", async (t) => {
  // A busy machine can delay a first event so long that the client would suspect the proxy.
  holdTimers(t, (ms) => ms >= 5000 && ms < 20_000)
  const streams = await Promise.all(range(1010).map((n) => demo.stream(`many-${n}`).create()))
  const proxy = await proxyWithClient(t, server)
  const reads = streams.map((_, n) => messagesOf(proxy.client.stream(`/demo/many-${n}`).follow()))
  await until(() => proxy.requests.filter(({ method }) => method === "GET").length >= 1010)
  await Promise.all(streams.map((stream, n) => stream.close(n)))
  assert.deepEqual((await Promise.all(reads)).flat(), range(1010))
  assert.ok(!proxy.requests.some(({ url }) => url.includes("long-poll")))
})

test("followers of one stream do not share message objects", async () => {
  const stream = await client.stream(newPath()).create()
  const followers = [stream.follow(), stream.follow()]
  await Promise.all(followers.map((batches) => batches.next()))
  const reads = followers.map(messagesOf)
  await stream.close({ a: 1 })
  const [[first], [second]] = await Promise.all(reads)
  assert.deepEqual(first, second)
  assert.notEqual(first, second)
})

test("a binary handle follows a JSON stream with its exact bytes", async () => {
  const path = newPath()
  await client.stream(path).create()
  const batches = client.stream(path, BINARY).follow()
  await batches.next()
  const next = batches.next()
  const body = new TextEncoder().encode("1.50")
  const headers = { "content-type": "application/json" }
  await fetch(client.stream(path).url, { method: "POST", headers, body })
  assert.deepEqual((await next).value.messages, [body])
  await batches.return()
})

test("the option fetch gets each request, and onRetry its failures", async () => {
  const failures = []
  const own = (url, init) => (failures.length ? fetch(url, init) : Promise.reject(new Error("no")))
  const onRetry = ({ code }) => failures.push(code)
  await new Headwater(server.url, null, { fetch: own, onRetry }).stream(newPath()).create()
  assert.deepEqual(failures, ["UNREACHABLE"])
})

test("the error of a token function is thrown when the retries end, or at once with 403", async () => {
  const head = (error, retryForMs) =>
    new Headwater(server.url, () => Promise.reject(error), { retryForMs }).stream(newPath()).head()
  for (const [error, retryForMs] of [
    [new SyntaxError("not JSON"), 150],
    [new HeadwaterError(403, "SIGNED_OUT", ""), Infinity],
  ]) {
    await assert.rejects(head(error, retryForMs), (thrown) => thrown === error)
  }
})

test("each method ends with its signal", async (t) => {
  const proxy = await proxyWithClient(t, server, { retryForMs: Infinity })
  proxy.blocks = () => true
  const [bucket, stop] = [proxy.client.bucket("demo"), new AbortController()]
  const [stream, subscription, { signal }] = [bucket.stream("a"), bucket.subscription("a"), stop]
  const calls = [
    ...["create", "head", "attrs", "link", "delete"].map((name) => stream[name]({ signal })),
    ...["mergeAttrs", "setAttrs", "retain", "setRetentionRule", "close"].map((name) =>
      stream[name]("1", { signal }),
    ),
    ...["info", "pause", "delete"].map((name) => subscription[name]({ signal })),
    stream.fork("/demo/b", { signal }),
    stream.publishSnapshot("1", 1, { signal }),
    bucket.create({ signal }),
    bucket.list({ signal }).next(),
    proxy.client.keys.list({ signal }),
  ]
  await until(() => proxy.requests.length >= calls.length)
  stop.abort("stop")
  const reasons = (await Promise.allSettled(calls)).map(({ reason }) => reason)
  assert.deepEqual(new Set(reasons), new Set(["stop"]))
})

test("a fold that changes its state leaves the initial one as it is", async () => {
  const stream = await client.stream(newPath()).create()
  await stream.append([1])
  const initial = {
    list: [[]],
    map: new Map([["a", []]]),
    set: new Set(),
    url: new URL(server.url),
  }
  function fold(state, number) {
    for (const list of [state.list[0], state.map.get("a")]) list.push(number)
    state.set.add(number)
    return state
  }
  const decide = ({ list, url }) => [[list, url.port]]
  const decided = await command(stream, { name: "all", version: 1, initial, fold }, decide)
  assert.deepEqual(decided, [[[[1]], initial.url.port]])
  assert.deepEqual([initial.list, initial.map.get("a"), initial.set.size], [[[]], [], 0])
})

test("a repeated update of a text stream returns nothing that it has not stored", async () => {
  const stream = await client.stream(newPath(), { contentType: "text/plain" }).create()
  const [fold, decide] = [(count) => count + 1, (count) => [`${count}`, "!"]]
  const update = () =>
    command(stream, { name: "count", version: 1, initial: 0, fold }, decide, { key: "k" })
  assert.deepEqual([await update(), await update()], [["0", "!"], []])
})

test("the model of an answer gets a signal, which a delete of the stream aborts", async () => {
  const stream = await client.stream(newPath()).create()
  async function* model(signal) {
    await stream.delete()
    await once(signal, "abort")
    yield "late"
  }
  await assert.rejects(writeAnswer(stream, model), { code: "STREAM_NOT_FOUND" })
})

test("a subscription is paused, linked, moved, listed and deleted", async () => {
  await (await demo.stream("mail").create()).append([1])
  await demo.stream("wakes").create()
  const subscription = demo.subscription("mailer")
  await subscription.create({ pattern: "none-*", wakeStream: "wakes", leaseMs: 5000 })
  await subscription.pause()
  await subscription.link(["mail"])
  await subscription.seek({ mail: "oldest" })
  const [{ id, isPending }] = await all(subscription.cursors())
  const { status, leaseMs, pendingStreams } = await subscription.info()
  assert.deepEqual(
    [id, isPending, status, leaseMs, pendingStreams],
    ["mail", true, "paused", 5000, 1],
  )
  await subscription.unlink("mail")
  await subscription.resume()
  assert.deepEqual(await all(demo.subscriptions()), [await subscription.info()])
  assert.deepEqual(await all(subscription.cursors()), [])
  await subscription.delete()
  await assert.rejects(subscription.work(assert.fail), { code: "SUBSCRIPTION_NOT_FOUND" })
})

test("a handler that returns after the worker's abort is acknowledged", async () => {
  const [job, stop] = [await demo.stream("job").create(), new AbortController()]
  const options = { streams: ["job"], wakeStream: "job-wakes" }
  const subscription = await demo.subscription("jobs").create(options)
  await job.append([1])
  await subscription.work(async () => {
    stop.abort()
    await job.head()
  }, stop)
  await until(async () => (await subscription.info()).pendingStreams === 0)
})

test("the wake of a webhook is processed, with a gap for discarded messages", async (t) => {
  const subscription = client.subscription("hook")
  const batches = []
  const webhookUrl = await listen(t, async (request, response) => {
    const body = await buffer(request)
    const wake = await client.verifyWebhook(body, request.headers["webhook-signature"])
    await assert.rejects(demo.subscription("hook").process(wake, assert.fail), TypeError)
    await subscription.process(wake, (batch) => batches.push(batch), { onError() {} })
    response.end()
  })
  await (await subscription.create({ pattern: "jobs/**", webhookUrl })).pause()
  const stream = await client.stream("/v1/stream/jobs/a/b").create()
  const offset = await stream.append([1])
  await stream.publishSnapshot(offset, 1)
  await stream.retain(offset)
  await stream.append([2])
  await subscription.resume()
  await until(async () => (await subscription.info()).pendingStreams === 0)
  const seen = batches.map(({ id, messages, gap }) => [id, messages, gap.to])
  assert.deepEqual(seen, [["jobs/a/b", [2], offset]])
})
