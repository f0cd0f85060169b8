import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { all, range, until } from "./support.mjs"

/** A new bucket with the pool `jobs` on `count` streams, which each have the message 1. */
export async function newPool(client, count, options) {
  const bucket = await client.bucket(`b-${randomUUID()}`).create()
  const ids = range(count).map((number) => `job-${number}`)
  await Promise.all([...ids, "log"].map((id) => bucket.stream(id).create()))
  await Promise.all(ids.map((id) => bucket.stream(id).append([1])))
  const pool = bucket.subscription("jobs")
  await pool.create({ pattern: "job-*", pool: true, ...options })
  const has = (pending, leased) =>
    until(async () => {
      const { pendingStreams, leasedStreams } = await pool.info()
      return pendingStreams === pending && leasedStreams === leased
    })
  return { bucket, pool, ids, has, cursors: () => all(pool.cursors()) }
}

/** Runs a worker until the test ends. Without a handler, each call waits for its `end`. */
export function work(t, client, { bucket }, { handler, ...options } = {}) {
  const stop = new AbortController()
  const [calls, errors] = [[], []]
  const record = (batch, signal) =>
    new Promise((end, fail) => {
      calls.push({ ...batch, signal, end, fail })
      if (handler) end(handler(batch, signal))
    })
  const onError = (error) => errors.push(error)
  const pool = client.bucket(bucket.id).subscription("jobs")
  const ended = pool.work(record, { signal: stop.signal, onError, ...options })
  ended.catch(() => {})
  t.after(() => {
    stop.abort()
    for (const call of calls) call.end()
  })
  const call = (index) => until(() => calls[index]).then(() => calls[index])
  return { calls, call, errors, ended, stop: () => stop.abort() ?? ended }
}

/** Runs a module in a process of its own, and collects the lines that it prints. */
export function startProgram(t, source, ...args) {
  const child = spawn(process.execPath, ["--input-type=module", "-e", source, ...args], {
    cwd: join(import.meta.dirname, ".."),
    stdio: ["pipe", "pipe", "inherit"],
  })
  const exited = once(child, "exit")
  const kill = () => child.kill("SIGKILL") && exited
  t.after(kill)
  const lines = []
  createInterface({ input: child.stdout }).on("line", (line) => lines.push(line))
  return { child, lines, kill }
}
