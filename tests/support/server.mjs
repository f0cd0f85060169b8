// The server under test: started here on a temporary directory, or already running elsewhere.
//
// Used by everything that tests Headwater from outside the process. It also checks the small
// promises of `headwater serve` itself: one line on stdout when ready, exit code 0 on SIGTERM,
// and no panic in the log.

import { spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdtempSync, openSync, closeSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { createInterface } from "node:readline"

const READY = /^listening on ((https?):\/\/127\.0\.0\.1:\d+)$/
const START_MS = 60_000
const DRAIN_MS = 60_000
const CONDITION_MS = 180_000

// 500 ms: the public suite waits for real long-poll timeouts.
const SERVE = ["serve", "--long-poll-timeout", "500ms"]

/**
 * @param {{binary?: string, url?: string, args?: string[]}} options one of `binary` and `url`
 * @returns {Promise<{url: string, stop: () => Promise<void>}>} `url` has no trailing slash
 */
export async function openServer({ binary, url, args = [] }) {
  if (Boolean(binary) === Boolean(url)) throw new Error("give one of --binary PATH and --url URL")
  if (url) return { url: url.replace(/\/+$/, ""), stop: async () => {} }
  return startServer(binary, [...SERVE, ...args])
}

/** Starts `binary` with `args`, which begin with `serve` or `dev`. */
export async function startServer(binary, args) {
  const home = mkdtempSync(join(tmpdir(), "headwater-test-"))
  let running = await start(binary, args, home)
  const { url } = running
  return {
    url,
    /** `kill -9`, then `whileDown`, then a start with the same address and data. */
    async crash(whileDown = () => {}) {
      await running.kill()
      try {
        await whileDown()
      } finally {
        running = await start(binary, args, home, new URL(url).host)
      }
    },
    /** Like `stop`, with `kill -9`. */
    async kill() {
      await running.kill()
      rmSync(home, { recursive: true })
    },
    async stop() {
      await running.stop()
      rmSync(home, { recursive: true })
    },
  }
}

/** One process, with its data in `home`/data. `stop` and `kill` leave `home` in place. */
export async function start(binary, args, home, address = "127.0.0.1:0") {
  const log = join(home, "stderr.log")
  const logFd = openSync(log, "a")
  const child = spawn(binary, [...args, "--listen", address, "--data-dir", join(home, "data")], {
    stdio: ["ignore", "pipe", logFd],
    // A server reaches only loopback, and would parse the machine's certificates at each start.
    env: { ...process.env, SSL_CERT_DIR: undefined, SSL_CERT_FILE: undefined },
  })
  closeSync(logFd)
  const exited = new Promise((resolve) => {
    child.once("exit", (code, signal) => resolve(code ?? signal))
    child.once("error", (error) => resolve(error.message))
  })
  // A script that throws must not leave a server behind.
  const kill = () => {
    child.kill("SIGKILL")
    return exited
  }
  process.once("exit", kill)
  exited.then(() => process.off("exit", kill))

  const lines = []
  const reader = createInterface({ input: child.stdout })
  const firstLine = once(reader, "line").then(([line]) => line)
  reader.on("line", (line) => lines.push(line))

  const fail = (what) => {
    kill()
    const tail = readFileSync(log, "utf8").slice(-2000)
    return new Error(`${binary}: ${what}${tail && `\n${tail}`}`)
  }
  const line = await Promise.race([
    firstLine,
    exited.then((code) => ({ gone: `ended before it was ready (${code})` })),
    timeout(START_MS).then(() => ({ gone: `not ready after ${START_MS} ms` })),
  ])
  if (line.gone) throw fail(line.gone)
  const ready = READY.exec(line)
  const scheme = args.some((arg) => arg.startsWith("--tls")) ? "https" : "http"
  if (ready?.[2] !== scheme) throw fail(`unexpected first line ${JSON.stringify(line)}`)

  const assertNoPanic = () => {
    const text = existsSync(log) ? readFileSync(log, "utf8") : ""
    const at = text.indexOf("panicked")
    if (at < 0) return
    throw new Error(`${binary} has panicked:\n${text.slice(Math.max(0, at - 200), at + 2000)}`)
  }
  const stop = async () => {
    child.kill("SIGTERM")
    const code = await Promise.race([exited, timeout(DRAIN_MS).then(() => "did not drain")])
    if (code !== 0) throw fail(`SIGTERM should end it with exit code 0, got: ${code}`)
    assertNoPanic()
    if (lines.length !== 1) throw fail(`stdout should be one line, got ${JSON.stringify(lines)}`)
  }
  return { url: ready[1], stop, kill: () => kill().then(assertNoPanic) }
}

/** A timer that does not keep the process alive. */
function timeout(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms).unref())
}

/** Makes sure that a bucket exists; a running server may have it from an earlier run. */
export async function ensureBucket(url) {
  const answer = await fetch(url, { method: "PUT" })
  await answer.arrayBuffer()
  if (answer.status !== 201 && answer.status !== 409) {
    throw new Error(`PUT ${url} answered ${answer.status}, expected 201 or 409`)
  }
}

/** Waits until `condition` holds. The limit only guards against hanging. */
export async function until(condition) {
  const deadline = Date.now() + CONDITION_MS
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`never true: ${condition}`)
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
}
