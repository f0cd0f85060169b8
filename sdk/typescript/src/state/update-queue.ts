/** The updates of one handle. They take turns, and those that wait sit out an outage together. */

import { hasStatus } from "../errors.js"
import type { Connection } from "../http/connection.js"
import { TokenFailure } from "../http/credential.js"
import { isTemporary } from "../http/retry.js"
import { Turns } from "./turns.js"

/** In a shorter outage each update makes an attempt, even if the client allows no retries. */
const MIN_OUTAGE_MS = 1000

export interface QueuedUpdate<R> {
  run(retryForMs: number): Promise<R>
  /** Whether the application has thrown this error, which then says nothing about the server. */
  isRefusal(error: unknown): boolean
}

let nextRank = 0

export class UpdateQueue {
  /** An update with several queues enters them in this order, so that none waits in a circle. */
  readonly rank = nextRank++
  readonly #turns = new Turns()
  /** Set while one update after another fails with a temporary error. */
  #outage?: { since: number; error: unknown }

  constructor(readonly connection: Connection) {}

  add<R>(update: QueuedUpdate<R>, signal?: AbortSignal): Promise<R> {
    const calledAt = performance.now()
    const earlier = this.#outage
    return this.#turns.take(() => {
      const { retryForMs } = this.connection
      // Only a failure during this update's wait counts.
      const outage = this.#outage === earlier ? undefined : this.#outage
      const waitedMs = outage ? performance.now() - Math.max(calledAt, outage.since) : 0
      if (outage && waitedMs >= Math.max(retryForMs, MIN_OUTAGE_MS))
        return Promise.reject(outage.error)
      return this.#run(update, retryForMs - waitedMs, signal)
    }, signal)
  }

  async #run<R>(update: QueuedUpdate<R>, retryForMs: number, signal?: AbortSignal): Promise<R> {
    const since = this.#outage?.since ?? performance.now()
    try {
      const result = await update.run(retryForMs)
      this.#outage = undefined
      return result
    } catch (error) {
      if (signal?.aborted) throw error
      const isOfCredential = hasStatus(error, 429) || error instanceof TokenFailure
      const isOfCaller =
        update.isRefusal(error) || (this.connection.credentialVaries && isOfCredential)
      const isOutage = isTemporary(error) && !isOfCaller
      this.#outage = isOutage ? { since, error } : undefined
      throw error
    }
  }
}

/** Runs an update when it has the turn in each queue, with the least time that they leave it. */
export function addToAll<R>(
  queues: UpdateQueue[],
  update: QueuedUpdate<R>,
  signal?: AbortSignal,
): Promise<R> {
  const ordered = [...queues].sort((one, other) => one.rank - other.rank)
  const isRefusal = (error: unknown) => update.isRefusal(error)
  const enter = (index: number, retryForMs: number): Promise<R> => {
    const run = (leftMs: number) => enter(index + 1, Math.min(leftMs, retryForMs))
    return ordered[index]?.add({ run, isRefusal }, signal) ?? update.run(retryForMs)
  }
  return enter(0, Infinity)
}
