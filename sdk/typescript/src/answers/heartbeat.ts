/**
 * Shows that the writer of an answer lives while it stores no token.
 *
 * A heartbeat sets the attributes of an empty stream beside the answer, because programs count the
 * answer's events, and its own attributes cannot be changed without a race with the application.
 * A writer that cannot create that stream appends an empty token, which all readers accept.
 * A run has its heartbeats in its own stream, where a reader with a signed link sees them.
 */

import { STREAM_CLOSED_HEADER, STREAM_TTL_HEADER } from "@durable-streams/client"
import { jsonBody } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { hasCode, ignore } from "../errors.js"
import type { Request } from "../http/connection.js"
import { childController, sleep } from "../signals.js"

export const HEARTBEAT_SUFFIX = ".hw-alive"
/** The time between two heartbeats, and the timeout of each. */
const INTERVAL_MS = 2000
/** The second start of a thread waits for a heartbeat of the open run before it is refused. */
const RUN_INTERVAL_MS = 1000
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
      await sleep(this.#form === "run" ? RUN_INTERVAL_MS : INTERVAL_MS, this.#ended.signal)
      // The next heartbeat is the retry.
      if (countStored() === stored) await this.#beat().catch(() => {})
    }
  }

  async #beat() {
    this.#form ??= "stream"
    if (this.#form === "stream") {
      try {
        return await this.#setAttrs()
      } catch (error) {
        if (!hasCode(error, ...CANNOT_CREATE)) throw error
        this.#form = "token"
      }
    }
    const { path, pin } = this.#answer
    await this.#send(path.encoded, {
      method: "POST",
      ...jsonBody(this.#form === "run" ? { type: "heartbeat" } : { type: "token", text: "" }),
      pin,
    })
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
