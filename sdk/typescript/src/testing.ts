/** A real server for the tests of an application. Only for Node.js. */

/// <reference types="node" />

import { type ChildProcess, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import { closeSync, mkdtempSync, openSync, readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { devNull, tmpdir } from "node:os"
import { join } from "node:path"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import type { Bucket } from "./bucket.js"
import { Headwater } from "./headwater.js"

const START_MS = 60_000
/**
 * Cleans up when its input ends, as it does after `kill -9` of the tests. The last line is a pid.
 */
const WATCHDOG =
  'while read -r line; do pid=$line; done; [ -z "$pid" ] || kill -9 "$pid"; rm -rf "$0"'

/** The options of `TemporaryServer.create`. */
export interface ServerOptions {
  /** Requests need a credential. */
  auth?: boolean
  /** Further flags of `headwater serve`. */
  args?: string[]
  /** The program. By default that of the npm package `headwater`, or `headwater` on the PATH. */
  binary?: string
}

/** A server on a free port and a temporary directory. It ends with this process at the latest. */
export class TemporaryServer {
  /** The root key, with `auth`. */
  readonly token: string | undefined
  readonly #options: ServerOptions
  readonly #folder = mkdtempSync(join(tmpdir(), "headwater-"))
  readonly #watchdog = spawn("/bin/sh", ["-c", WATCHDOG, this.#folder], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  })
  #url = "http://127.0.0.1:0"
  #process: ChildProcess | undefined
  #client: Headwater | undefined

  private constructor(options: ServerOptions) {
    this.#options = options
    this.token = options.auth ? randomBytes(32).toString("hex") : undefined
    this.#watchdog.unref()
  }

  /**
   * Starts a server, and resolves when it takes requests.
   *
   * @example
   * ```ts
   * import { TemporaryServer } from "headwater-client/testing"
   *
   * const server = await TemporaryServer.create()
   * const orders = await server.newBucket()
   * await orders.stream("order-1").create()
   * await server.close()
   * ```
   */
  static async create(options: ServerOptions = {}): Promise<TemporaryServer> {
    const server = new TemporaryServer(options)
    try {
      await server.start()
      return server
    } catch (error) {
      await server.close()
      throw error
    }
  }

  /** The server's URL, which stays the same after a restart. */
  get url(): string {
    return this.#url
  }

  /** A client with all permissions. */
  get client(): Headwater {
    this.#client ??= new Headwater(this.#url, this.token)
    return this.#client
  }

  /** Creates a bucket with a random id. */
  newBucket(): Promise<Bucket> {
    return this.client.bucket(`test-${randomBytes(8).toString("hex")}`).create()
  }

  /** Ends the server as a crash does. Its data stays. */
  async kill(): Promise<void> {
    if (this.#process?.pid === undefined) return
    this.#process.kill("SIGKILL")
    await exitOf(this.#process)
  }

  /** Starts the server with the same URL and data. A running one is killed first. */
  async start(): Promise<void> {
    await this.kill()
    if (!this.#watchdog.stdin.writable) throw new Error("the server is closed")
    const child = await this.#spawn()
    const deadline = setTimeout(() => child.kill("SIGKILL"), START_MS)
    const url = child.stdout && (await listeningUrl(child.stdout))
    clearTimeout(deadline)
    if (!url) throw new Error(`the server has not started:\n${this.log()}`)
    this.#url = url
    // A server that a test forgets must not keep this process alive.
    child.stdout?.destroy()
    child.unref()
  }

  /** What the server has logged. */
  log(): string {
    return readFileSync(join(this.#folder, "log"), "utf8")
  }

  /** Ends the server, and deletes its data. */
  async close(): Promise<void> {
    await this.kill()
    this.#watchdog.stdin.end()
    await exitOf(this.#watchdog)
  }

  async #spawn(): Promise<ChildProcess> {
    const { binary = findBinary(), args = [] } = this.#options
    const log = openSync(join(this.#folder, "log"), "a")
    const child = spawn(binary, ["serve", ...args], {
      env: this.#environment(),
      stdio: ["ignore", "pipe", log],
      detached: true,
    })
    closeSync(log)
    this.#process = child
    this.#watch(child.pid)
    child.once("exit", () => this.#watch(undefined))
    await once(child, "spawn").catch((cause: unknown) => {
      const advice = "install the server's npm package, or put headwater on the PATH"
      throw new Error(`${binary} cannot be run: ${advice}`, { cause })
    })
    return child
  }

  #watch(pid: number | undefined): void {
    if (this.#watchdog.stdin.writable) this.#watchdog.stdin.write(`${pid ?? ""}\n`)
  }

  /** Without the machine's settings, which can name the data of a real server. */
  #environment(): Record<string, string | undefined> {
    const kept = Object.entries(process.env).filter(([name]) => !name.startsWith("HEADWATER_"))
    return {
      ...Object.fromEntries(kept),
      ...(this.token && { HEADWATER_AUTH: "true", HEADWATER_ROOT_KEY: this.token }),
      HEADWATER_CONFIG: devNull,
      HEADWATER_DATA_DIR: join(this.#folder, "data"),
      HEADWATER_LISTEN: new URL(this.#url).host,
    }
  }
}

/** An editor runs tests without `node_modules/.bin` on the PATH. */
function findBinary(): string {
  try {
    return createRequire(import.meta.url).resolve("headwater/bin/headwater")
  } catch {
    return "headwater"
  }
}

async function listeningUrl(input: Readable): Promise<string | undefined> {
  for await (const line of createInterface({ input })) {
    const ready = /^listening on (\S+)/.exec(line)
    if (ready) return ready[1]
  }
  return undefined
}

async function exitOf(child: ChildProcess): Promise<void> {
  child.ref()
  if (child.exitCode === null && child.signalCode === null) await once(child, "exit")
}
