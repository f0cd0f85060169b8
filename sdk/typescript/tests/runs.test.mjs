import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { describe, test } from "node:test"
import { setTimeout } from "node:timers/promises"
import { Conflict, drainAnswers, finishInterrupted, Headwater, RunStore } from "headwater-client"
import { all, proxyWithClient, range, setUp, until } from "./support.mjs"

const unguarded = await setUp()
const rootKey = randomUUID()
process.env.HEADWATER_ROOT_KEY = rootKey
const limits = ["--max-append-size", "1MiB", "--sse-keep-alive", "1s"]
const { server } = await setUp("--auth", ...limits)
// The server without --auth would refuse to restart with it.
delete process.env.HEADWATER_ROOT_KEY
const root = new Headwater(server.url, rootKey)
const bucket = root.bucket("demo")
const errors = new Map()
const runs = new RunStore(bucket, { onError: (error, runId) => errors.set(runId, error) })

const storeWith = (...args) => new RunStore(new Headwater(server.url, ...args).bucket("demo"))
const shown = async (run, options) =>
  (await all(run.follow(options))).map((item) => item.reason ?? item.event)
const idsWith = async (prefix) => (await all(bucket.list({ prefix }))).map(({ id }) => id)
const keyOf = (number) => String(number).padStart(16, "0")

async function tokenOf(user, actions) {
  const scopes = ["thread", "run"].map((kind) => `demo/${kind}-${user}.*:${actions}`)
  return (await root.keys.create({ scopes })).token
}

/** An agent that is silent between two events, until `finish` is called or the run ends. */
function withTool() {
  const gate = new AbortController()
  const finished = once(gate.signal, "abort")
  const agent = { finish: () => gate.abort() }
  agent.events = async function* (signal) {
    agent.signal = signal
    yield "a"
    await finished
    yield "b"
  }
  return agent
}

/** What a killed worker leaves. */
async function deadRun(threadId) {
  const id = `${threadId}.hw-${keyOf(0)}`
  const stream = await bucket.stream(`run-${id}`).create()
  await stream.append([{ type: "start" }, { type: "event", event: "a" }])
  await (await bucket.stream(`thread-${threadId}`).create()).append([{ run: keyOf(0) }])
  return runs.get(id)
}

// Several tests wait for the ten seconds after which a worker counts as dead.
describe("runs", { concurrency: true, timeout: 180_000 }, () => {
  test("a run can be stopped in a full bucket", async () => {
    const store = new RunStore(await root.bucket("full").create(), { onError: () => {} })
    const run = await store.start("thread", withTool().events)
    const headers = { authorization: `Bearer ${rootKey}`, "content-type": "application/json" }
    const limit = { method: "PUT", headers, body: '{"max_bytes":1}' }
    assert.ok((await fetch(`${server.url}/-/limits/full`, limit)).ok)
    await store.stop("thread")
    assert.equal(await run.status(), "stopped")
  })

  test("any JSON value is an event, and earlier runs stay readable", async () => {
    const events = [null, 0, "", [1, [2]], { type: "heartbeat" }, { type: "end", reason: "error" }]
    assert.equal(await runs.newest("json ü?"), undefined)
    await runs.stop("json ü?")
    const first = await runs.start("json ü?", events)
    assert.equal(await first.wait(), "complete")
    const second = await runs.start("json ü?", async () => [])
    assert.equal((await runs.newest("json ü?")).id, second.id)
    assert.deepEqual(await shown(runs.get(first.id)), [...events, "complete"])
    assert.deepEqual(await shown(second), ["complete"])
  })

  test("of many starts at once, one calls its agent and leaves a stream", async () => {
    const agents = range(8).map(withTool)
    const starts = await Promise.allSettled(agents.map(({ events }) => runs.start("race", events)))
    assert.equal(starts.filter(({ reason }) => reason instanceof Conflict).length, 7)
    assert.equal(agents.filter(({ signal }) => signal).length, 1)
    assert.equal((await idsWith("run-race.")).length, 1)
    let isCancelled = false
    const cancel = () => {
      isCancelled = true
    }
    await assert.rejects(runs.start("race", new ReadableStream({ cancel })), {
      code: "THREAD_BUSY",
    })
    await until(() => isCancelled)
    await runs.stop("race")
  })

  test("a stop aborts a silent tool, and leaving a reader does not", async (t) => {
    const agent = withTool()
    const run = await runs.start("stop", agent.events)
    for await (const _ of run.follow()) break
    await assert.rejects(run.wait({ signal: AbortSignal.abort() }), { name: "AbortError" })
    assert.deepEqual([await run.status(), agent.signal.aborted], ["open", false])
    const stoppedAt = performance.now()
    await Promise.all([once(agent.signal, "abort"), runs.stop("stop")])
    t.diagnostic(`aborted after ${Math.round(performance.now() - stoppedAt)} ms`)
    assert.deepEqual([await run.wait(), errors.has(run.id)], ["stopped", false])
  })

  /** An agent whose `finally` takes a while. It waits in a tool, or goes on yielding. */
  function withCleanup(isSilent) {
    const agent = {}
    agent.events = async function* (signal) {
      try {
        agent.hasBegun = true
        if (isSilent) await setTimeout(120_000, undefined, { signal })
        while (!signal.aborted) yield await setTimeout(20, "a")
      } finally {
        await setTimeout(200)
        agent.hasSaved = true
      }
    }
    return agent
  }

  for (const isSilent of [true, false]) {
    const kind = isSilent ? "silent" : "talking"

    test(`wait covers the finally of a ${kind} agent after a stop or a deletion`, async () => {
      for (const end of ["stop", "delete"]) {
        const agent = withCleanup(isSilent)
        const run = await runs.start(kind + end, async (signal) => agent.events(signal))
        await until(() => agent.hasBegun)
        await runs[end](kind + end)
        await run.wait().catch(({ code }) => assert.equal(code, "STREAM_NOT_FOUND"))
        assert.equal(agent.hasSaved, true)
      }
    })

    test(`a drain covers the finally of a ${kind} agent`, async () => {
      const agent = withCleanup(isSilent)
      const drained = await root.bucket(`drained-${kind}`).create()
      await new RunStore(drained).start("thread", agent.events)
      await until(() => agent.hasBegun)
      await drainAnswers(drained, { timeoutMs: 0 })
      assert.equal(agent.hasSaved, true)
    })
  }

  test("wait does not hang on a finally that never ends", async () => {
    const run = await runs.start("endless", async function* () {
      try {
        for (;;) yield await setTimeout(20, "a")
      } finally {
        await new Promise(() => {})
      }
    })
    await run.stop()
    assert.equal(await run.wait(), "stopped")
  })

  test("a silent tool outlasts the silence limit", async () => {
    const agent = withTool()
    const run = await runs.start("silent", agent.events)
    const reading = shown(run)
    await (await deadRun("beside-silent")).wait()
    await assert.rejects(runs.start("silent", []), Conflict)
    agent.finish()
    assert.deepEqual(await reading, ["a", "b", "complete"])
  })

  test("an outage longer than the silence limit ends no run", async () => {
    const [store, agent] = [new RunStore(unguarded.client.bucket("demo")), withTool()]
    const reading = shown(await store.start("outage", agent.events))
    await assert.rejects(store.start("outage", []), Conflict)
    await unguarded.server.crash(() => setTimeout(11_000))
    await assert.rejects(store.start("outage", []), Conflict)
    agent.finish()
    assert.deepEqual(await reading, ["a", "b", "complete"])
  })

  test("a reader ends a dead worker's run", async () => {
    const run = await deadRun("read")
    assert.deepEqual([await shown(run), await run.status()], [["a", "interrupted"], "interrupted"])
  })

  test("a reader with a link learns of a dead worker, and changes nothing", async () => {
    const run = await deadRun("link")
    const linked = storeWith((await run.link()).token).get(run.id)
    assert.deepEqual([await shown(linked), await run.status()], [["a", "interrupted"], "open"])
  })

  test("one of two starts takes over the thread of a dead worker", async () => {
    const run = await deadRun("dead")
    const starts = await Promise.allSettled(
      range(2).map(() => runs.start("dead", withTool().events)),
    )
    assert.deepEqual(starts.map(({ reason }) => reason?.code).sort(), ["THREAD_BUSY", undefined])
    assert.equal(await run.status(), "interrupted")
    await runs.stop("dead")
  })

  test("a finished run expires, and its thread goes on", async () => {
    const run = await new RunStore(bucket, { ttlSeconds: 10 }).start("expiry", ["a"])
    await until(async () => (await setTimeout(500, await idsWith("run-expiry."))).length === 0)
    assert.equal(await runs.newest("expiry"), undefined)
    await assert.rejects(shown(run, { waitForCreation: true }), { code: "STREAM_NOT_FOUND" })
    assert.deepEqual(await shown(await runs.start("expiry", ["b"])), ["b", "complete"])
  })

  test("a failing agent and an event that cannot be stored end the run with error", async () => {
    for (const events of [
      () => assert.fail("overloaded"),
      () => 7,
      [undefined],
      [1n],
      ["a".repeat(2 << 20)],
    ]) {
      const run = await runs.start("failure", events)
      assert.equal(await run.wait(), "error")
      assert.ok(errors.get(run.id) instanceof Error)
    }
  })

  test("deleting a thread cancels its run, and spares a thread with a longer id", async () => {
    const [agent, other] = [withTool(), await runs.start("gone.hw-x", [])]
    await Promise.all(range(40).map((at) => bucket.stream(`run-gone.hw-${keyOf(at)}`).create()))
    const run = await runs.start("gone", agent.events)
    const reading = assert.rejects(shown(run), { code: "STREAM_NOT_FOUND" })
    await runs.delete("gone")
    await Promise.all([reading, assert.rejects(run.wait(), { code: "STREAM_NOT_FOUND" })])
    assert.deepEqual([agent.signal.aborted, errors.has(run.id)], [true, false])
    assert.deepEqual(await idsWith("run-gone"), [`run-${other.id}`])
    assert.deepEqual(await idsWith("thread-gone"), ["thread-gone.hw-x"])
    await runs.delete("gone")
    assert.equal(await (await runs.start("gone", [])).wait(), "complete")
  })

  test("a drain interrupts a run, and a bucket's rule does not apply to it", async () => {
    await root.request("/ruled", {
      method: "PUT",
      headers: { "stream-retention": "max-messages=1" },
    })
    const ruled = root.bucket("ruled")
    const run = await new RunStore(ruled).start("a", withTool().events)
    await drainAnswers(ruled, { timeoutMs: 0 })
    assert.equal(await run.wait(), "interrupted")
    for (const id of ["thread-a", `run-${run.id}`]) {
      assert.equal((await ruled.stream(id).head()).retentionRule, null)
    }
  })

  test("each caller of a shared store acts with its own scopes", async () => {
    const caller = new AsyncLocalStorage()
    const store = storeWith(() => caller.getStore(), { cacheToken: false })
    const [ada, bob] = [
      await tokenOf("ada", "read,create,append,delete"),
      await tokenOf("bob", "read,create,append"),
    ]
    const agent = withTool()
    const run = await caller.run(ada, () => store.start("ada.1", agent.events))
    await caller.run(bob, async () => {
      const calls = [
        store.newest("ada.1"),
        store.start("ada.1", []),
        store.stop("ada.1"),
        store.delete("ada.1"),
        run.stop(),
        shown(run),
      ]
      await Promise.all(calls.map((call) => assert.rejects(call, { status: 403 })))
      agent.finish()
      assert.equal(await (await store.start("bob.1", ["c"])).wait(), "complete")
    })
    const found = await storeWith(await tokenOf("ada", "read")).newest("ada.1")
    assert.deepEqual(await shown(found), ["a", "b", "complete"])
    await caller.run(ada, () => store.delete("ada.1"))
  })

  test("a stop needs create, and a reader without it leaves a dead run open", async () => {
    const { id } = await deadRun("eve.1")
    const ofUser = storeWith(await tokenOf("eve", "read,append")).get(id)
    await assert.rejects(ofUser.stop(), { status: 403 })
    assert.deepEqual(await shown(ofUser), ["a", "interrupted"])
    await storeWith(await tokenOf("eve", "read,create,append")).stop("eve.1")
    assert.equal(await ofUser.wait(), "stopped")
  })

  test("a revoked key cancels a silent agent, and is reported", async () => {
    const key = await root.keys.create({ scopes: ["demo:read,create,append"] })
    const [agent, statuses] = [withTool(), []]
    const store = new RunStore(new Headwater(server.url, key.token).bucket("demo"), {
      onError: ({ status }) => statuses.push(status),
    })
    const run = runs.get((await store.start("revoked", agent.events)).id)
    for await (const _ of run.follow()) break
    await root.keys.revoke(key.id)
    await until(() => statuses.length > 0)
    assert.deepEqual([statuses, agent.signal.aborted], [[401], true])
    assert.equal(await run.wait(), "interrupted")
  })

  test("finishInterrupted spares a thread, but no answer with such a name", async () => {
    await (await runs.start("job", [])).wait()
    await (await bucket.stream("thread-job-answer").create()).append([{ type: "start" }])
    await finishInterrupted(bucket, "thread-job", { silenceMs: 0 })
    const [thread, answer] = await all(bucket.list({ prefix: "thread-job" }))
    assert.deepEqual([thread.closed, answer.closed], [false, true])
  })

  test("a thread goes on after the finishInterrupted of 0.7.0 has closed it", async () => {
    const run = await runs.start("closed", withTool().events)
    await bucket.stream("thread-closed").close({ type: "end", reason: "interrupted" })
    assert.equal((await runs.newest("closed")).id, run.id)
    await assert.rejects(runs.start("closed", []), Conflict)
    await runs.stop("closed")
    const starts = await Promise.allSettled(
      range(2).map(() => runs.start("closed", withTool().events)),
    )
    assert.deepEqual(starts.map(({ reason }) => reason?.code).sort(), ["THREAD_BUSY", undefined])
    await runs.delete("closed")
  })

  test("runs whose writers are held up send only a few further heartbeats at once", async () => {
    const [gate, beats] = [new AbortController(), []]
    const released = once(gate.signal, "abort")
    let [isHolding, mostOpen] = [false, 0]
    async function holding(url, init) {
      if (isHolding && !new Headers(init.headers).has("producer-id")) {
        beats.push(init.signal)
        mostOpen = Math.max(mostOpen, beats.filter(({ aborted }) => !aborted).length)
        await once(init.signal, "abort")
      } else if (isHolding) await released
      return fetch(url, init)
    }
    const [store, agent] = [storeWith(rootKey, { fetch: holding, multiplex: false }), withTool()]
    const started = await Promise.all(
      range(20).map((at) => store.start(`held-${at}`, agent.events)),
    )
    isHolding = true
    await until(() => beats.length > 16)
    isHolding = false
    gate.abort()
    agent.finish()
    for (const run of started) assert.equal(await run.wait(), "complete")
    assert.equal(mostOpen, 8)
  })

  test("bad input changes nothing", async () => {
    for (const id of ["", undefined, "bad/a"]) await assert.rejects(runs.start(id, []), TypeError)
    for (const events of ["text", {}, null, Promise.resolve([])]) {
      await assert.rejects(runs.start("bad", events), TypeError)
    }
    await assert.rejects(runs.start("bad".padEnd(94, "x"), []), { code: "INVALID_STREAM_ID" })
    assert.throws(() => new RunStore(bucket, { ttlSeconds: 1 }), RangeError)
    await (await bucket.stream("thread-bad").create()).append([{ text: "of the application" }])
    await assert.rejects(runs.start("bad", []), /not of a RunStore/)
    await assert.rejects(runs.delete("bad"), /not of a RunStore/)
    assert.deepEqual([await idsWith("run-bad"), await idsWith("thread-bad")], [[], ["thread-bad"]])
  })
})

test("a generator that blocks the event loop stores its events, and can be stopped", async () => {
  const store = new RunStore(unguarded.client.bucket("demo"))
  let steps = 0
  const run = await store.start("blocking", function* () {
    for (; steps < 200; steps++) {
      yield steps
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
    }
  })
  for await (const _ of run.follow()) break
  await run.stop()
  assert.deepEqual([await run.wait(), steps < 200], ["stopped", true])
})

test("a start reads only the last two of 5,000 claims", async (t) => {
  const thread = await unguarded.client.bucket("demo").stream("thread-long").create()
  await thread.append(range(5000).map((at) => ({ run: keyOf(at) })))
  const { client, requests } = await proxyWithClient(t, unguarded.server)
  await (await new RunStore(client.bucket("demo")).start("long", [])).wait()
  const reads = requests.filter(({ method, url }) => method === "GET" && url.includes("thread-"))
  assert.deepEqual(
    reads.map(({ url }) => url),
    ["/demo/thread-long?tail_records=2"],
  )
})

test("a start whose claim loses its response has the thread", async () => {
  let claims = 0
  async function losing(url, init) {
    const response = await fetch(url, init)
    const isClaim = init.method === "POST" && url.pathname.endsWith("thread-lost")
    if (isClaim && claims++ === 0) throw new TypeError("fetch failed")
    return response
  }
  const store = storeWith(rootKey, { fetch: losing, multiplex: false })
  assert.deepEqual([await shown(await store.start("lost", ["a"])), claims], [["a", "complete"], 2])
})
