/**
 * A lost machine resets no connection. So a request that is safe to repeat does not wait the whole
 * timeout for its response to begin (docs/reference/clients.md). Its retry needs a new connection.
 * Node.js has closed its idle HTTP/1.1 connections by then, and `new-connections.ts` serves Bun and
 * Deno.
 */

import { isTimeout } from "../errors.js"
import { MAX_DELAY_MS } from "./retry.js"
import type { Transfer } from "./transfer.js"

/** A standby has replaced a silent owner by then. */
const SHORT_WAIT_MS = 7000
/** A call that is retried for less time keeps the whole timeout. */
const MIN_RETRY_MS = 40_000
/** For so long after a late response, requests have the whole timeout. */
export const SLOW_SERVER_MS = 60_000

/** When the retries of a call end, or 0 if they are too brief for a short wait. */
export const endOfRetries = (retryForMs: number, calledAt = performance.now()): number =>
  retryForMs < MIN_RETRY_MS ? 0 : calledAt + retryForMs

/** The end of the retries for a request that serves several calls. */
export const earliestEnd = (calls: { retriedUntil?: number }[]): number =>
  calls.reduce((end, { retriedUntil = 0 }) => Math.min(end, retriedUntil), Infinity)

export class ShortWait {
  #isSlowUntil = 0

  /** Waits for a response to begin. The wait is short only if a retry can follow it. */
  async for<R>(response: Promise<R>, transfer: Transfer, uploadMs: number, retriedUntil: number) {
    const now = performance.now()
    let dueAt = now + SHORT_WAIT_MS + uploadMs
    const isShort = now >= this.#isSlowUntil && dueAt + MAX_DELAY_MS < retriedUntil
    try {
      return await transfer.timed(response, uploadMs, isShort ? SHORT_WAIT_MS : undefined)
    } catch (error) {
      // A timer can fire before the clock shows its time.
      if (isTimeout(error)) dueAt = now
      throw error
    } finally {
      const endedAt = performance.now()
      if (endedAt >= dueAt) this.#isSlowUntil = endedAt + SLOW_SERVER_MS
    }
  }
}
