// A pool works off a backlog behind a rate limit, despite bad messages, a deploy and `kill -9`.

import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { join } from "node:path"
import { json } from "node:stream/consumers"
import { test } from "node:test"
import { promisify } from "node:util"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { Headwater } from "../../sdk/typescript/dist/index.js"
import { startServer, until } from "../support/server.mjs"

const BINARY = process.env.HEADWATER_BINARY
const WORKERS = [
  [process.execPath, "worker.mjs"],
  [join(import.meta.dirname, "../../sdk/python/.venv/bin/python"), "worker.py"],
]
const IDS = Array.from({ length: 50 }, (_, number) => `jobs-${number}`)
const JOBS_PER_STREAM = 2000
/** Repeated jobs count too. */
const JOBS_PER_SECOND = 5000
/** Ten jobs: at the ends of streams and of batches, inside batches, and next to each other. */
const BAD = {
  "jobs-0": [0],
  "jobs-1": [99],
  "jobs-2": [100],
  "jobs-3": [777, 778],
  "jobs-4": [13, 1500],
  "jobs-5": [1234],
  "jobs-6": [1998],
  "jobs-7": [1999],
}

/** It takes the jobs of a batch one by one, up to the first that it refuses. */
class Service {
  /** For each stream, the jobs in the order of their first success. */
  done = new Map(IDS.map((id) => [id, new Set()]))
  calls = 0
  limited = 0
  #second = { endsAt: 0, calls: 0 }

  get total() {
    return [...this.done.values()].reduce((sum, { size }) => sum + size, 0)
  }

  /** Returns the status and the body of the response. */
  take(id, jobs) {
    const now = Date.now()
    if (now >= this.#second.endsAt) this.#second = { endsAt: now + 1000, calls: 0 }
    for (const job of jobs) {
      if (++this.#second.calls > JOBS_PER_SECOND) {
        this.limited++
        return [429, `${this.#second.endsAt - now}`]
      }
      if (BAD[id]?.includes(job)) return [422, `job ${job} is bad`]
      this.calls++
      this.done.get(id).add(job)
    }
    return [200, ""]
  }
}

const jobsBefore = (end) => Array.from({ length: end }, (_, job) => job)

test("each stream stops exactly at its bad job, and skips let all others through", async (t) => {
  const server = await startServer(BINARY, ["serve", "--bucket", "demo"])
  t.after(() => server.kill())
  const client = new Headwater(server.url)
  const bucket = client.bucket("demo")
  await bucket.subscription("jobs").create({ pattern: "jobs-*", pool: true, leaseMs: 5000 })
  for (const id of IDS) await (await bucket.stream(id).create()).append(jobsBefore(JOBS_PER_STREAM))
  const cursors = async () =>
    (await (await client.request("/-/subscriptions/demo/jobs")).json()).streams

  const service = new Service()
  const agents = new Set()
  const serviceUrl = await listen(t, async (request, response) => {
    // A worker that is still starting has no handler for SIGTERM, so the other one waits for it.
    agents.add(request.headers["user-agent"])
    await until(() => agents.size === WORKERS.length)
    const jobs = await json(request).catch(() => [])
    const [status, body] = service.take(request.url.slice(1), jobs)
    response.writeHead(status).end(body)
  })
  function start([program, file]) {
    const args = [join(import.meta.dirname, file), server.url, serviceUrl]
    const child = spawn(program, args, { stdio: "inherit" })
    const exited = once(child, "exit")
    t.after(() => child.kill("SIGKILL"))
    return (signal) => child.kill(signal) && exited
  }
  let workers = WORKERS.map(start)
  async function replaceWorkers(signal) {
    const exits = await Promise.all(workers.map((end) => end(signal)))
    workers = WORKERS.map(start)
    return exits.map(([code]) => code)
  }

  await until(() => service.total > 20_000)
  assert.deepEqual(await replaceWorkers("SIGTERM"), [0, 0])
  await until(() => service.total > 40_000)
  await replaceWorkers("SIGKILL")
  await until(() => service.total > 60_000)
  await server.crash()

  const remaining = structuredClone(BAD)
  const isBlocked = ({ path, last_error, attempt }) =>
    attempt > 2 && last_error?.endsWith(`job ${remaining[path]?.[0]} is bad`)
  for (let skips = 0; ; ) {
    let pending
    await until(async () => {
      pending = (await cursors()).filter(({ has_pending }) => has_pending)
      return pending.every((cursor) => isBlocked(cursor) && cursor.acked_record !== null)
    })
    for (const id of IDS) {
      const reached = jobsBefore(remaining[id]?.[0] ?? JOBS_PER_STREAM)
      const expected = reached.filter((job) => !BAD[id]?.includes(job))
      assert.deepEqual([...service.done.get(id)], expected, id)
    }
    if (skips === 10) break
    for (const { path, acked_record } of pending) {
      assert.equal(acked_record, remaining[path].shift(), path)
      const skip = ["subscription", "skip", "demo/jobs", "--stream", path, "--yes"]
      await promisify(execFile)(BINARY, [...skip, "--url", server.url])
      skips++
    }
  }
  assert.equal(service.total, IDS.length * JOBS_PER_STREAM - 10)
  assert.ok(service.limited > 0)
  t.diagnostic(`${service.calls} calls for ${service.total} jobs, ${service.limited} refusals`)
})
