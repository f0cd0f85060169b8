/**
 * Shows that the writer of an answer lives while it stores no token.
 *
 * A heartbeat sets the attributes of an empty stream beside the answer, because programs count the
 * answer's events, and its attributes belong to the application.
 * A writer that cannot create that stream appends an empty token, which all readers accept.
 * A run has its heartbeats in its own stream, where a reader with a signed link sees them.
 */

import { jsonBody } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { hasCode, ignore } from "../errors.js"
import { STREAM_CLOSED_HEADER, STREAM_TTL_HEADER } from "../headers.js"
import type { Connection, Request } from "../http/connection.js"
import { childController, sleep } from "../signals.js"

export const HEARTBEAT_SUFFIX = ".hw-alive"
export const RUN_HEARTBEAT = { type: "heartbeat" }
/** The time between two heartbeats, and the timeout of each. */
const INTERVAL_MS = 2000
/** Longer than an outage through which `finishInterrupted` retries. */
const TTL_SECONDS = 120
/** With `--conceal`, a missing scope is a 404. */
const CANNOT_CREATE = [
  "FORBIDDEN",
  "STREAM_NOT_FOUND",
  "INVALID_STREAM_ID",
  "STREAM_LIMIT",
  "BUCKET_STREAM_LIMIT",
]
/** Overload holds up the writers of all runs, and a request for each of them would prolong it. */
const MAX_OPEN_RUN_HEARTBEATS = 8

const openRunHeartbeats = new WeakMap<Connection, Set<object>>()

export class Heartbeat<T> {
  readonly #answer: Endpoint<T>
  readonly #path: string
  readonly #ended = childController()
  #form?: "stream" | "token" | "run"

  constructor(answer: Endpoint<T>, form?: "run") {
    this.#form = form
    this.#answer = answer
    this.#path = answer.path.encoded + HEARTBEAT_SUFFIX
  }

  /** `countStored` returns the number of acknowledged tokens. */
  start(countStored: () => number): void {
    // `finishInterrupted` looks only into buckets.
    if (this.#answer.path.scope) this.#run(countStored).catch(() => {})
  }

  async stop(): Promise<void> {
    this.#ended.abort()
    if (this.#form === "stream") await this.#send(this.#path, { method: "DELETE" }).catch(() => {})
  }

  async #run(countStored: () => number) {
    for (;;) {
      const stored = countStored()
      await sleep(INTERVAL_MS, this.#ended.signal)
      // The next heartbeat is the retry.
      if (countStored() === stored) await this.#beat().catch(() => {})
    }
  }

  async #beat() {
    if (this.#form === "run") return this.#beatInRun()
    this.#form ??= "stream"
    if (this.#form === "stream") {
      try {
        return await this.#setAttrs()
      } catch (error) {
        if (!hasCode(error, ...CANNOT_CREATE)) throw error
        this.#form = "token"
      }
    }
    await this.#append({ type: "token", text: "" })
  }

  async #beatInRun() {
    const { connection } = this.#answer
    const open = openRunHeartbeats.get(connection) ?? new Set()
    if (open.size >= MAX_OPEN_RUN_HEARTBEATS) return
    openRunHeartbeats.set(connection, open.add(this))
    await this.#append(RUN_HEARTBEAT).finally(() => open.delete(this))
  }

  async #append(message: object) {
    const { path, pin } = this.#answer
    await this.#send(path.encoded, { method: "POST", ...jsonBody(message), pin })
  }

  async #setAttrs() {
    // Others only compare the value with an earlier one.
    const attrs = { heartbeat: Date.now() }
    const set = this.#send(`${this.#path}/attrs`, { method: "PUT", ...jsonBody(attrs) })
    if ((await set.catch(ignore("STREAM_NOT_FOUND"))) || this.#ended.signal.aborted) return
    const headers = {
      "content-type": "application/json",
      "stream-attrs": JSON.stringify(attrs),
      [STREAM_CLOSED_HEADER]: true,
      [STREAM_TTL_HEADER]: TTL_SECONDS,
    }
    await this.#send(this.#path, { method: "PUT", headers })
  }

  async #send(path: string, request: Request) {
    const timeout = childController()
    const timer = setTimeout(() => timeout.abort(), INTERVAL_MS)
    const once = { ...request, retryForMs: 0, signal: timeout.signal }
    return this.#answer.connection.send(path, once).finally(() => clearTimeout(timer))
  }
}
