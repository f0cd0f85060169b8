// A redaction gives a stream a new incarnation. Running programs go on, without the removed text.

import assert from "node:assert/strict"
import { MASKED, redact, SECRET } from "../../../tests/support/redact.mjs"
import { PATIENT, ROOT_KEY, range, receives, until } from "./context.mjs"
import { finish, messagesOf, POOL, PULLED, pendingJobs } from "./jobs.mjs"
import { afterServer, drop, pass } from "./proxy.mjs"

async function redactIn({ server }, path, text) {
  assert.ok(await redact(server.url + path, { text, token: ROOT_KEY }), `${path} has the text`)
}

/** A fault that redacts a stream, and then does `next` with the request. */
const afterRedaction =
  (context, path, next = pass) =>
  (exchange) =>
    redactIn(context, path).then(() => next(exchange))

async function withSecret({ stream, append }, name) {
  const path = await stream(name)
  await append(path, SECRET)
  return path
}

async function snapshotOf({ direct }, path) {
  return (await direct("GET", `${path}/snapshot`)).body
}

/** What a projection has got, as `[change, messages]`. */
const batchesOf = ({ items }) =>
  items.filter((item) => item !== "caught_up").map(({ change, messages }) => [change, messages])

async function caughtUpProjection({ client, bucket }) {
  const projection = (await client())("project", { bucket, deletions: true })
  await until(() => projection.items.includes("caught_up") || projection.isDone())
  // The call itself is a promise, which would be awaited.
  return { items: projection.items, isDone: projection.isDone }
}

const forEachSubscription = Object.entries({ pool: POOL, "pull-wake": PULLED }).flatMap(
  ([type, options]) => [
    [
      `a ${type} worker goes on after a redaction in its turn`,
      async (context) => {
        // Each message fills a page, so the worker reads again after each batch.
        const padded = (text) => text.padEnd(5000, ".")
        const messages = ["first", SECRET, "last"].map(padded)
        const jobs = await pendingJobs(context, 1, options, messages)
        const worker = jobs.start("work", { max_batch: 1, report_errors: true })
        await jobs.areRunning(1)
        await redactIn(context, `/${context.bucket}/job-0`)
        await finish(jobs)
        await until(() => worker.items.length >= 3)
        assert.deepEqual(messagesOf(worker, "job-0"), ["first", MASKED, "last"].map(padded))
        assert.equal(worker.items.length, 3)
      },
    ],
    [
      `a ${type} worker goes on after a redaction between its claim and its read`,
      async (context) => {
        const jobs = await pendingJobs(context, 1, options, [SECRET])
        const path = `/${context.bucket}/job-0`
        const faults = context.proxy.inject(/^GET .*\/job-0/, afterRedaction(context, path))
        const worker = jobs.work({ report_errors: true })
        await finish(jobs)
        await until(() => worker.items.length >= 1)
        assert.deepEqual([faults, messagesOf(worker, "job-0")], [[], [MASKED]])
        assert.equal(worker.items.length, 1)
      },
    ],
  ],
)

export default {
  async "a writer goes on"(context) {
    const [call, path] = [await context.client(), await withSecret(context)]
    const faults = context.proxy.inject(/^POST/, afterRedaction(context, path))
    await call("write", { path, messages: range(20), pause_ms: 10 })
    assert.deepEqual([faults, await context.stored(path)], [[], [MASKED, ...range(20)]])
  },

  async "a writer stores a batch once if a redaction precedes its retry"(context) {
    const [call, path] = [await context.client(), await withSecret(context)]
    const faults = context.proxy.inject(/^POST/, afterServer(afterRedaction(context, path, drop)))
    await call("write", { path, messages: range(20), pause_ms: 10 })
    assert.deepEqual([faults, await context.stored(path)], [[], [MASKED, ...range(20)]])
  },

  async "writers that share their requests go on"(context) {
    const call = await context.client()
    const paths = await Promise.all(range(40).map(() => withSecret(context)))
    const writers = paths.map((path) => call("write", { path, messages: range(50), pause_ms: 20 }))
    await until(() => context.proxy.matching(/^POST/).length > 0)
    await Promise.all(paths.map((path) => redactIn(context, path)))
    await Promise.all(writers)
    for (const path of paths) assert.deepEqual(await context.stored(path), [MASKED, ...range(50)])
  },

  async "appends that wait behind another one keep their order"(context) {
    const [call, path] = [await context.client(PATIENT), await withSecret(context)]
    const held = new Promise((resolve) => context.proxy.inject(/^POST/, resolve))
    const first = call("append", { path, messages: ["first"] })
    const exchange = await held
    const waiting = call("append", { path, messages: ["second"], key: "second" })
    await redactIn(context, path)
    await Promise.all([pass(exchange), first, waiting])
    assert.deepEqual(await context.stored(path), [MASKED, "first", "second"])
  },

  async "an answer goes on"(context) {
    const [call, path] = [await context.client(), await context.stream()]
    const hasSecret = async () => JSON.stringify(await context.stored(path)).includes(SECRET)
    let redaction
    context.proxy.always(/^POST/, async (exchange) => {
      if (await hasSecret()) redaction ??= redactIn(context, path)
      await redaction
      await pass(exchange)
    })
    await call("answer", { path, tokens: [SECRET, "a", "b"], pause_ms: 50 })
    const events = (await context.stored(path)).map(({ text, reason }) => text ?? reason)
    assert.deepEqual(events.filter(Boolean), [MASKED, "a", "b", "complete"])
  },

  ...Object.fromEntries(forEachSubscription),

  async "a worker acknowledges the messages that came with its claim"(context) {
    const jobs = await pendingJobs(context, 2, POOL, [SECRET])
    const worker = jobs.start("work", { report_errors: true })
    await jobs.areRunning(1)
    jobs.end()
    await jobs.areRunning(1)
    const { id } = jobs.handlers.running[0]
    assert.equal(context.proxy.matching(new RegExp(`^GET .*/${id}`)).length, 0)
    await redactIn(context, `/${context.bucket}/${id}`)
    await context.append(`/${context.bucket}/${id}`, "later")
    await finish(jobs)
    await until(() => worker.items.length >= 3)
    assert.deepEqual([messagesOf(worker, id), worker.items.length], [[SECRET, "later"], 3])
  },

  async "an update with a lease decides on the redacted state"(context) {
    const [jobs, call] = [await pendingJobs(context, 1, POOL, [SECRET]), await context.client()]
    const claim = await context.direct("POST", `${jobs.url}/claim`, { worker: "test", limit: 1 })
    const [path, { lease }] = [`/${context.bucket}/job-0`, claim.body.wakes[0]]
    assert.deepEqual(await call("state_update", { path, lease, messages: [1] }), [SECRET, 1])
    await redactIn(context, path)
    assert.deepEqual(await call("state_update", { path, lease, messages: [2] }), [MASKED, 1, 2])
  },

  async "a handle loads its state again, and publishes no snapshot with the text"(context) {
    const [call, path] = [await context.client(), await context.stream()]
    const update = (...messages) => call("state_update", { path, messages, snapshot_every: 1 })
    await update(SECRET, "other")
    assert.deepEqual(await snapshotOf(context, path), [SECRET, "other"])
    await redactIn(context, path)
    assert.deepEqual(await update(1), [MASKED, "other", 1])
    assert.deepEqual(await snapshotOf(context, path), [MASKED, "other", 1])
    await redactIn(context, path, "other")
    assert.deepEqual(await update(), [MASKED, "xxxxx", 1])
    assert.deepEqual(await context.stored(path), [MASKED, "xxxxx", 1])
  },

  async "a snapshot that is under way during a redaction is refused"(context) {
    const [call, path] = [await context.client(), await context.stream()]
    const update = (...messages) => call("state_update", { path, messages, snapshot_every: 1 })
    const faults = context.proxy.inject(/^PUT .*\/snapshot/, afterRedaction(context, path))
    await update(SECRET)
    assert.deepEqual(
      [faults, (await context.direct("GET", `${path}/info`)).body.snapshot],
      [[], null],
    )
    await update(1)
    assert.deepEqual(await snapshotOf(context, path), [MASKED, 1])
  },

  async "a repeated update returns the redacted events"(context) {
    const [call, path] = [await context.client(), await context.stream()]
    const command = { paths: [path], events: [[SECRET]], key: "k" }
    await call("state_update_all", command)
    await redactIn(context, path)
    const expected = { duplicate: true, states: [[MASKED]], events: [[MASKED]] }
    assert.deepEqual(await call("state_update_all", command), expected)
  },

  async "an update is stored once if a redaction precedes its retry"(context) {
    for (const isStored of [true, false]) {
      const [call, path] = [await context.client(), await withSecret(context)]
      const fault = afterRedaction(context, path, async (exchange) => {
        await context.append(path, "other")
        drop(exchange)
      })
      context.proxy.inject(/^POST/, isStored ? afterServer(fault) : fault)
      const expected = isStored ? [MASKED, 1, "other"] : [MASKED, "other", 1]
      assert.deepEqual(await call("state_update", { path, messages: [1] }), expected)
      assert.deepEqual(await context.stored(path), expected)
    }
  },

  async "a command on several streams decides again"(context) {
    const call = await context.client()
    const paths = [await context.stream(), await withSecret(context)]
    await call("state_update_all", { paths, events: [[1], [1]] })
    await redactIn(context, paths[1])
    const { states } = await call("state_update_all", { paths, events: [[2], [2]], key: "k" })
    assert.deepEqual(states, [
      [1, 2],
      [MASKED, 1, 2],
    ])
  },

  async "a followed state begins again, but only on the same stream"(context) {
    for (const multiplex of [true, false]) {
      const [call, path] = [await context.client({ multiplex }), await withSecret(context)]
      const follower = call("state_follow", { path, snapshot_every: 1 })
      async function reaches(...state) {
        await until(() => `${follower.items.at(-1)}` === `${state}` || follower.isDone())
        if (follower.isDone()) await follower
      }
      await reaches(SECRET)
      await redactIn(context, path)
      await reaches(MASKED)
      await context.append(path, "other")
      await reaches(MASKED, "other")
      await redactIn(context, path, "other")
      await reaches(MASKED, "xxxxx")
      assert.deepEqual(await snapshotOf(context, path), [MASKED, "xxxxx"])
      await context.direct("DELETE", path)
      await context.direct("PUT", path, ["new"])
      await assert.rejects(follower, { code: /STREAM_REPLACED|STREAM_NOT_FOUND/ })
    }
  },

  async "a plain follower fails, since it would repeat all messages"(context) {
    const [call, path] = [await context.client(), await withSecret(context)]
    const follower = call("follow", { path })
    await receives(follower, [SECRET])
    await redactIn(context, path)
    await assert.rejects(follower, { code: "STREAM_REPLACED" })
  },

  async "a projection gets the stream again"(context) {
    const path = await withSecret(context)
    const projection = await caughtUpProjection(context)
    await redactIn(context, path)
    await until(() => batchesOf(projection).length >= 2)
    await context.append(path, 1)
    await until(() => batchesOf(projection).length >= 3)
    assert.deepEqual(batchesOf(projection), [
      [undefined, [SECRET]],
      ["replaced", [MASKED]],
      [undefined, [1]],
    ])
  },

  async "a projection continues in a stream with discarded messages, but not in a new one"(
    context,
  ) {
    const { direct, append } = context
    const discardUpTo = async (path, response) => {
      const offset = response.headers.get("stream-next-offset")
      await direct("PUT", `${path}/snapshot/${offset}`, "state")
      await direct("PUT", `${path}/retention/${offset}`)
    }
    const path = await context.stream()
    const first = await append(path, "old")
    await append(path, SECRET)
    const projection = await caughtUpProjection(context)
    await discardUpTo(path, first)
    await redactIn(context, path)
    await append(path, 1)
    await until(() => batchesOf(projection).length >= 2 || projection.isDone())
    assert.deepEqual(batchesOf(projection), [
      [undefined, ["old", SECRET]],
      [undefined, [1]],
    ])
    await direct("DELETE", path)
    await direct("PUT", path, ["new"])
    await until(() => batchesOf(projection).at(-1)[1][0] === "new")
    assert.deepEqual(batchesOf(projection).at(-1), ["replaced", ["new"]])
  },

  async "a redaction during the read of a projection is no deletion"(context) {
    const path = await withSecret(context, "long")
    const later = range(3).map((number) => `${number}`.repeat(70_000))
    for (const message of later) await context.append(path, message)
    const faults = context.proxy.inject(/^GET .*\/long/, pass, afterRedaction(context, path))
    const batches = batchesOf(await caughtUpProjection(context))
    assert.deepEqual([faults, batches.flatMap(([change]) => change ?? [])], [[], ["replaced"]])
    const again = batches.slice(batches.findIndex(([change]) => change))
    assert.deepEqual(
      again.flatMap(([, messages]) => messages),
      [MASKED, ...later],
    )
  },
}
