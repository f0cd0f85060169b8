// `submit` and `work`. tests/agents has the tests with frameworks and with the Python package.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { describe, test } from "node:test"
import { Conflict, finishInterrupted, Headwater, RunStore } from "headwater-client"
import { afterServer, drop, refuse } from "../../scenarios/tests/proxy.mjs"
import { startProgram } from "./pool-support.mjs"
import { all, messagesOf, proxyWithClient, range, setUp, until } from "./support.mjs"

const rootKey = randomUUID()
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth", "--max-append-size", "1MiB")
const root = new Headwater(server.url, rootKey)

const shown = async (run) =>
  (await all(run.follow())).map((item) => item.reason ?? item.event ?? item.type)
const reaches = (run, status) => until(async () => (await run.status()) === status)
const hasEvents = async (run, count) => {
  for await (const { type } of run.follow()) if (type === "event" && --count === 0) return
}

function admin(path, method, body, headers) {
  const all = { authorization: `Bearer ${rootKey}`, "content-type": "application/json", ...headers }
  const request = { method, headers: all, body: JSON.stringify(body) }
  return fetch(server.url + path, request).then(({ status }) =>
    assert.ok(status < 300, `${status}`),
  )
}

/** Yields its input. For the input `silent`, it then waits until it is aborted. */
async function* echo({ input }, signal) {
  yield input
  if (input === "silent") await once(signal, "abort")
}

async function* finish() {
  yield "finished"
}

/** A bucket of its own, because a bucket has one function for `work`. */
async function setUpBucket(t, options) {
  const bucket = await root.bucket(`b-${randomUUID()}`).create()
  const errors = []
  const onError = (error, runId) => errors.push({ error, runId })
  const storeOf = (client) => new RunStore(client.bucket(bucket.id), { onError, ...options })
  const pool = bucket.subscription("hw-runs")
  function work(agent, { client = root, ...options } = {}) {
    const [stop, calls] = [new AbortController(), []]
    const record = (run, signal) => calls.push({ ...run, signal }) && agent(run, signal)
    const ended = storeOf(client).work(record, { ...options, signal: stop.signal })
    const worker = { calls, stop: () => stop.abort() ?? ended }
    t.after(worker.stop)
    return worker
  }
  const cursors = () => all(pool.cursors()).catch(() => [])
  return {
    bucket,
    errors,
    pool,
    storeOf,
    work,
    runs: storeOf(root),
    stored: (name) => messagesOf(bucket.stream(name).read()),
    ids: async () => (await all(bucket.list())).map(({ id }) => id),
    isIdle: () =>
      until(async () => {
        const found = await cursors()
        return found.length > 0 && found.every(({ isPending, holder }) => !isPending && !holder)
      }),
    /** Has the effect of their expiry, without the wait. */
    async endLeases() {
      const leased = (await cursors()).filter(({ holder }) => holder)
      await pool.seek(Object.fromEntries(leased.map(({ id, offset }) => [id, offset])))
    },
    /** Appends what so many killed workers leave. */
    crash(run, times) {
      const markers = range(times).map((index) => ({ type: index ? "resumed" : "start" }))
      return bucket.stream(`run-${run.id}`).append(markers)
    },
  }
}

const WORKER = `
  import { Headwater, RunStore } from "headwater-client"
  const [url, key, bucket] = process.argv.slice(1)
  const stop = new AbortController()
  process.once("SIGTERM", () => stop.abort())
  await new RunStore(new Headwater(url, key).bucket(bucket)).work(async function* () {
    for (;;) {
      yield "old"
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  }, { signal: stop.signal })`

describe("submitted runs", { concurrency: true, timeout: 180_000 }, () => {
  test("a thread's runs execute one at a time and in order, and threads side by side", async (t) => {
    const { runs, work, errors } = await setUpBucket(t)
    const inputs = [null, { type: "end" }, "ü".repeat(100_000), ...range(5)]
    const submitted = []
    for (const input of inputs) submitted.push(await runs.submit("a ü?", input))
    const silent = await runs.submit("b", "silent")
    assert.equal(await submitted[0].status(), "queued")
    assert.equal((await runs.newest("a ü?")).id, submitted.at(-1).id)
    const order = []
    async function* agent(run, signal) {
      if (run.threadId === "a ü?") {
        const earlier = submitted.slice(0, order.push(run.runId) - 1)
        for (const each of earlier) assert.equal(await each.status(), "complete")
      }
      yield* echo(run, signal)
    }
    for (const _ of range(2)) work(agent, { concurrency: 3 })
    for (const [index, run] of submitted.entries()) {
      const items = [
        { type: "event", event: inputs[index] },
        { type: "end", reason: "complete" },
      ]
      assert.deepEqual(await all(run.follow()), items)
    }
    assert.deepEqual([order, errors], [submitted.map(({ id }) => id), []])
    await reaches(silent, "open")
  })

  test("a key gives the same run while that is queued, open or ended", async (t) => {
    const { runs, work, stored } = await setUpBucket(t)
    const submit = async () => (await runs.submit("a", "silent", { key: "ü" })).id
    const ids = await Promise.all(range(8).map(submit))
    const { calls } = work(echo)
    await hasEvents(runs.get(ids[0]), 1)
    ids.push(await submit())
    await runs.stop("a")
    ids.push(await submit())
    // The Python package's tests expect the same id.
    assert.deepEqual(new Set(ids), new Set(["a.hw-q607474ca475a972"]))
    assert.equal(await (await runs.submit("a", "next")).wait(), "complete")
    assert.deepEqual([calls.length, (await stored("thread-a")).length], [2, 2])
  })

  test("concurrent first submissions, and one whose response is lost, are stored once", async (t) => {
    const { runs, storeOf, stored } = await setUpBucket(t)
    await Promise.all(range(20).map((input) => runs.submit("a", input)))
    const proxy = await proxyWithClient(t, server)
    proxy.inject(/^POST/, afterServer(drop))
    await storeOf(new Headwater(proxy.url, rootKey)).submit("a", 20)
    const [queue, thread] = [await stored("hw-queue-a"), await stored("thread-a")]
    assert.deepEqual(
      [proxy.matching(/^POST/).length, queue.length, new Set(queue.map(({ input }) => input)).size],
      [2, 21, 21],
    )
    assert.deepEqual(
      thread,
      queue.map(({ run }) => ({ run })),
    )
  })

  test("a refused submission stores nothing", async (t) => {
    const { runs, ids } = await setUpBucket(t)
    await assert.rejects(runs.submit("a", "x".repeat(2 << 20)), { status: 413 })
    await assert.rejects(runs.submit("a".repeat(80), 1), { code: "INVALID_STREAM_ID" })
    for (const args of [["a"], ["a/b", 1], ["", 1], ["a", 1, { key: "" }], ["a", 1, { key: {} }]]) {
      await assert.rejects(runs.submit(...args), TypeError)
    }
    await assert.rejects(runs.work([]), TypeError)
    assert.deepEqual(await ids(), [])
  })

  test("a thread uses either start or submit, until it is deleted", async (t) => {
    const { runs } = await setUpBucket(t)
    const isRefusal = (error) => error instanceof Conflict && error.code === "STREAM_EXISTS"
    await (await runs.start("started", [])).wait()
    await assert.rejects(runs.submit("started", 1), isRefusal)
    await runs.delete("started")
    await runs.submit("started", 1)
    await assert.rejects(runs.start("started", []), isRefusal)
    for (const thread of range(10).map(String)) {
      const both = await Promise.allSettled([runs.start(thread, []), runs.submit(thread, 1)])
      assert.equal(both.filter(({ reason }) => reason instanceof Conflict).length, 1)
    }
  })

  test("a stopped run never starts, and a thread's stop covers all unfinished ones", async (t) => {
    const { runs, work, errors, isIdle } = await setUpBucket(t)
    const submitted = []
    for (const _ of range(40)) submitted.push(await runs.submit("a", "silent"))
    const other = await runs.submit("a.hw-b", "silent")
    await submitted[0].stop()
    await submitted.at(-1).stop()
    const { calls } = work(echo, { concurrency: 2 })
    await Promise.all([hasEvents(submitted[1], 1), hasEvents(other, 1)])
    await runs.stop("a")
    for (const run of submitted) assert.equal(await run.status(), "stopped")
    assert.equal(await other.status(), "open")
    await other.stop()
    await isIdle()
    assert.deepEqual(calls.map(({ runId }) => runId).sort(), [submitted[1].id, other.id].sort())
    assert.deepEqual([calls.every(({ signal }) => signal.aborted), errors], [true, []])
  })

  test("a failure ends its run with error, and the next run starts", async (t) => {
    const { runs, work, errors } = await setUpBucket(t)
    const agents = {
      throws: () => Promise.reject(new Error("overloaded")),
      large: () => ["x".repeat(2 << 20)],
      undefined: () => [undefined],
      fine: () => [],
    }
    const submitted = []
    for (const input of Object.keys(agents)) submitted.push(await runs.submit("a", input))
    const { calls } = work(({ input }) => agents[input]())
    const reasons = await Promise.all(submitted.map((run) => run.wait()))
    assert.deepEqual([reasons, calls.length], [["error", "error", "error", "complete"], 4])
    assert.deepEqual(
      errors.map(({ runId }) => runId),
      submitted.slice(0, 3).map(({ id }) => id),
    )
    assert.equal(errors[0].error.message, "overloaded")
  })

  test("a run that has ended is not executed again after its ack was lost", async (t) => {
    const { runs, work, endLeases } = await setUpBucket(t)
    const proxy = await proxyWithClient(t, server)
    proxy.always(/\/(ack|release)$/, refuse(503))
    const first = work(echo, { client: new Headwater(proxy.url, rootKey) })
    assert.equal(await (await runs.submit("a", 1)).wait(), "complete")
    await first.stop()
    await endLeases()
    const { calls } = work(echo)
    await (await runs.submit("a", 2)).wait()
    assert.deepEqual(
      calls.map(({ input }) => input),
      [2],
    )
  })

  test("after SIGTERM, another worker continues the run before the lease expires", async (t) => {
    const { runs, work, bucket, pool } = await setUpBucket(t)
    await pool.create({ pattern: "hw-queue-*", pool: true, leaseMs: 600_000 })
    const { child } = startProgram(t, WORKER, server.url, rootKey, bucket.id)
    const run = await runs.submit("a", { question: 1 })
    await hasEvents(run, 1)
    const { calls } = work(finish)
    const [exit, stoppedAt] = [once(child, "exit"), performance.now()]
    child.kill("SIGTERM")
    const items = await shown(run)
    t.diagnostic(`finished after ${Math.round(performance.now() - stoppedAt)} ms`)
    assert.deepEqual(items.slice(-4), ["old", "resumed", "finished", "complete"])
    const [{ threadId, runId, input }] = calls
    assert.deepEqual([threadId, runId, input], ["a", run.id, { question: 1 }])
    assert.deepEqual(await exit, [0, null])
  })

  test("after kill -9, another worker continues the run when the lease expires", async (t) => {
    const { runs, work, bucket, pool } = await setUpBucket(t)
    await pool.create({ pattern: "hw-queue-*", pool: true, leaseMs: 5000 })
    const { kill } = startProgram(t, WORKER, server.url, rootKey, bucket.id)
    const run = await runs.submit("a", 1)
    await hasEvents(run, 1)
    await kill()
    work(finish)
    assert.deepEqual((await shown(run)).slice(-3), ["resumed", "finished", "complete"])
  })

  test("a frozen worker adds nothing after its successor has begun", async (t) => {
    const { runs, work, pool, endLeases, stored } = await setUpBucket(t)
    // With this lease, no heartbeat tells the old worker of its loss.
    await pool.create({ pattern: "hw-queue-*", pool: true, leaseMs: 600_000 })
    t.mock.method(console, "error", () => {})
    const thaw = new AbortController()
    const old = work(
      async function* ({ input }) {
        yield "old"
        await once(thaw.signal, "abort")
        if (input === "yields") yield "stale"
        if (input === "throws") throw new Error("stale")
      },
      { concurrency: 3 },
    )
    const submitted = await Promise.all(
      ["yields", "throws", "ends"].map((id) => runs.submit(id, id)),
    )
    for (const run of submitted) await hasEvents(run, 1)
    await endLeases()
    const next = work((run, signal) => echo({ ...run, input: "silent" }, signal), {
      concurrency: 3,
    })
    for (const run of submitted) await hasEvents(run, 2)
    thaw.abort()
    await until(() => old.calls.every(({ signal }) => signal.aborted))
    await old.stop()
    for (const run of submitted) {
      const types = (await stored(`run-${run.id}`)).map(({ type, event }) => event ?? type)
      assert.deepEqual(types, ["queued", "start", "old", "resumed", "silent"])
      assert.equal(await run.status(), "open")
    }
    assert.equal(next.calls.length, 3)
  })

  test("any number of stopping workers leaves a run open", async (t) => {
    const { runs, work, errors } = await setUpBucket(t)
    const run = await runs.submit("a", "silent")
    for (const index of range(7)) {
      const worker = work(echo)
      await hasEvents(run, index + 1)
      await worker.stop()
    }
    work(finish)
    const attempts = range(7).flatMap(() => ["silent", "resumed"])
    assert.deepEqual([await shown(run), errors], [[...attempts, "finished", "complete"], []])
  })

  test("a run that kills five workers is interrupted, and its neighbours finish", async (t) => {
    const { runs, bucket, pool, endLeases, work, errors } = await setUpBucket(t)
    await pool.create({ pattern: "hw-queue-*", pool: true })
    // A neighbour is still at work whenever it shares its process with the deadly run.
    const program = `
      import { setTimeout } from "node:timers/promises"
      import { Headwater, RunStore } from "headwater-client"
      const [url, key, bucket, crashes] = process.argv.slice(1)
      console.warn = () => {}
      let [calls, hasDeadly] = [0, false]
      await new RunStore(new Headwater(url, key).bucket(bucket)).work(async function* ({ input }) {
        calls++
        hasDeadly ||= input === "deadly"
        while (crashes < 2 && calls < 4) await setTimeout(10)
        await setTimeout(input === "deadly" ? 200 : 50)
        if (hasDeadly) process.kill(process.pid, "SIGKILL")
      }, { concurrency: 10 })`
    const neighbours = await Promise.all(range(3).map((id) => runs.submit(`n${id}`, id)))
    const [deadly, next] = [await runs.submit("a", "deadly"), await runs.submit("a", "next")]
    for (const crashes of range(5)) {
      await once(startProgram(t, program, server.url, rootKey, bucket.id, crashes).child, "exit")
      await endLeases()
    }
    const { calls } = work(finish)
    assert.deepEqual(await shown(deadly), [...Array(4).fill("resumed"), "interrupted"])
    for (const run of [...neighbours, next]) assert.equal(await run.wait(), "complete")
    assert.ok(calls.every(({ input }) => input !== "deadly"))
    assert.deepEqual(
      errors.map(({ runId }) => runId),
      [deadly.id],
    )
  })

  test("a run that has crashed twice holds up only its like", async (t) => {
    const { runs, work, crash } = await setUpBucket(t)
    const { mock } = t.mock.method(console, "warn", () => {})
    const suspects = [await runs.submit("a", "silent"), await runs.submit("b", "silent")]
    for (const run of suspects) await crash(run, 2)
    const { calls } = work(echo, { concurrency: 2 })
    await until(() => calls.length > 0 && mock.callCount() > 0)
    assert.equal(await (await runs.submit("c", 1)).wait(), "complete")
    assert.equal(calls.length, 2)
    await runs.get(calls[0].runId).stop()
    await until(() => calls.length === 3)
  })

  test("silence ends no run and appends nothing, but a waiting run expires", async (t) => {
    const { runs, work, bucket, errors, isIdle, ids } = await setUpBucket(t, { ttlSeconds: 10 })
    const { calls } = work(echo, { concurrency: 3 })
    await (await runs.submit("idle", 1)).wait()
    const [unread, followed] = [await runs.submit("a", "silent"), await runs.submit("b", "silent")]
    await Promise.all([hasEvents(unread, 1), hasEvents(followed, 1)])
    const [expiring, queued] = [await runs.submit("a", 2), await runs.submit("b", 3)]
    const reading = Promise.all([shown(followed), queued.wait()])
    const tails = async () =>
      (await all(bucket.list()))
        .filter(({ closed, id }) => !closed && id !== `run-${expiring.id}`)
        .map(({ id, offset }) => [id, offset])
    const before = await tails()
    await finishInterrupted(bucket, "", { silenceMs: 0 })
    await until(async () => !(await ids()).includes(`run-${expiring.id}`))
    // This one expires after the time in which a reader would have ended a started run.
    const clock = await bucket.stream("clock").create({ ttlSeconds: 3 })
    await until(() =>
      clock.head().then(
        () => false,
        () => true,
      ),
    )
    assert.deepEqual(await tails(), before)
    await Promise.all([unread.stop(), followed.stop()])
    assert.deepEqual(await reading, [["silent", "stopped"], "complete"])
    await isIdle()
    assert.deepEqual(
      errors.map(({ error, runId }) => [error.code, runId]),
      [["STREAM_NOT_FOUND", expiring.id]],
    )
    assert.ok(calls.every(({ input }) => input !== 2))
  })

  test("a queue keeps waiting inputs whatever its bucket's rule, and discards finished ones", async (t) => {
    const { runs, work, bucket, pool } = await setUpBucket(t)
    await admin(`/-/retention-rule/${bucket.id}`, "PUT", undefined, {
      "stream-retention": "max-age=1ms",
    })
    const submitted = []
    for (const input of ["done", "silent", "waits"]) submitted.push(await runs.submit("a", input))
    const queue = bucket.stream("hw-queue-a")
    assert.equal((await queue.head()).retentionRule, null)
    const first = work(echo)
    await hasEvents(submitted[1], 1)
    await first.stop()
    assert.equal((await pool.info()).leaseMs, 30_000)
    const inputs = async () =>
      (await messagesOf(queue.read({ skipGaps: true }))).map(({ input }) => input)
    await until(async () => !(await inputs()).includes("done"))
    assert.deepEqual(await inputs(), ["silent", "waits"])
    // The rule's other directive waits for the pool too.
    const { retentionRule } = await queue.head()
    await queue.setRetentionRule(retentionRule.replace(/delete-after=\w+/, "delete-after=1ms"))
    work(({ input }) => [input])
    assert.deepEqual(await shown(submitted[2]), ["waits", "complete"])
    await until(() =>
      queue.head().then(
        () => false,
        () => true,
      ),
    )
    assert.deepEqual(await shown(await runs.submit("a", "later")), ["later", "complete"])
  })

  test("deleting a thread cancels its runs and removes their inputs, without an error", async (t) => {
    const { runs, work, errors, ids } = await setUpBucket(t)
    const run = await runs.submit("a", "silent", { key: "1" })
    await runs.submit("a", "deleted", { key: "2" })
    const { calls } = work(echo)
    await hasEvents(run, 1)
    await runs.delete("a")
    assert.deepEqual(await ids(), [])
    await runs.submit("a", "new 1", { key: "1" })
    assert.deepEqual(await shown(await runs.submit("a", "new 2", { key: "2" })), [
      "new 2",
      "complete",
    ])
    assert.deepEqual(
      calls.map(({ input }) => input),
      ["silent", "new 1", "new 2"],
    )
    assert.deepEqual([calls[0].signal.aborted, errors], [true, []])
  })

  test("after a redaction, a run can be stopped, and a waiting input has no secret", async (t) => {
    const { runs, work, bucket, stored } = await setUpBucket(t)
    const run = await runs.submit("a", "silent")
    const first = work(echo)
    await hasEvents(run, 1)
    // A worker could still have an earlier input from the page that began its turn.
    const waiting = await runs.submit("a", "secret")
    for (const [name, text] of [
      [`run-${run.id}`, "silent"],
      ["hw-queue-a", "secret"],
    ]) {
      const offset = JSON.stringify(await stored(name)).indexOf(text) - 1
      await admin(`/${bucket.id}/${name}/redactions`, "POST", { ranges: [{ offset, length: 6 }] })
    }
    await run.stop()
    assert.deepEqual(await shown(waiting), ["xxxxxx", "complete"])
    assert.deepEqual(
      [await shown(run), first.calls[0].signal.aborted],
      [["xxxxxx", "stopped"], true],
    )
  })

  test("a run that a full bucket has refused goes on when there is room", async (t) => {
    const { runs, work, bucket, pool } = await setUpBucket(t)
    const run = await runs.submit("a", 1)
    const { calls } = work(async function* () {
      if (calls.length === 1) await admin(`/-/limits/${bucket.id}`, "PUT", { max_bytes: 1 })
      yield "answer"
    })
    await until(async () => calls.length > 0 && (await all(pool.cursors()))[0].attempt > 1)
    await assert.rejects(runs.submit("a", 2), { code: "BUCKET_BYTES_LIMIT" })
    await admin(`/-/limits/${bucket.id}`, "PUT", { max_bytes: 1 << 30 })
    assert.deepEqual(await shown(run), ["resumed", "answer", "complete"])
  })

  test("a revoked key ends its worker, but not the run", async (t) => {
    const { runs, work, bucket, storeOf, endLeases } = await setUpBucket(t)
    const key = await root.keys.create({ scopes: [`${bucket.id}:admin`] })
    const ended = storeOf(new Headwater(server.url, key.token)).work(echo, { concurrency: 2 })
    const run = await runs.submit("a", "silent")
    await hasEvents(run, 1)
    await Promise.all([assert.rejects(ended, { status: 401 }), root.keys.revoke(key.id)])
    await endLeases()
    work(finish)
    assert.deepEqual(await shown(run), ["silent", "resumed", "finished", "complete"])
  })

  test("the guide's scopes suffice, and those of a reader show no input", async (t) => {
    const { storeOf, work, bucket, isIdle } = await setUpBucket(t)
    async function clientWith(...scopes) {
      const { token } = await root.keys.create({ scopes: scopes.map((each) => bucket.id + each) })
      return new Headwater(server.url, token)
    }
    const web = await clientWith(
      ...["thread", "run", "hw-queue"].map((kind) => `/${kind}-ada.*:read,create,append`),
    )
    const reader = await clientWith("/thread-ada.*:read", "/run-ada.*:read")
    work(finish, { client: await clientWith(":read,create,append,delete,snapshot,subscribe") })
    const run = await storeOf(web).submit("ada.a", "secret")
    assert.deepEqual(await shown(await storeOf(reader).newest("ada.a")), ["finished", "complete"])
    const linked = new Headwater(server.url, (await run.link()).token)
    assert.equal(await storeOf(linked).get(run.id).wait(), "complete")
    await isIdle()
    const visible = reader.bucket(bucket.id)
    await assert.rejects(all(visible.stream("hw-queue-ada.a").read()), { status: 403 })
    for (const name of ["thread-ada.a", `run-${run.id}`]) {
      assert.doesNotMatch(JSON.stringify(await all(visible.stream(name).read())), /secret/)
    }
    await storeOf(await clientWith("/thread-*:read,delete", "/run-*:read,delete")).delete("unknown")
  })
})

test("a run goes on through kill -9 of the server, without a second call", async (t) => {
  const { runs, work } = await setUpBucket(t)
  const crashed = new AbortController()
  const hasCrashed = once(crashed.signal, "abort")
  const { calls } = work(async function* () {
    yield "a"
    await hasCrashed
    yield "b"
  })
  const run = await runs.submit("a", 1)
  await hasEvents(run, 1)
  await server.crash(() => crashed.abort())
  assert.deepEqual([await shown(run), calls.length], [["a", "b", "complete"], 1])
})
