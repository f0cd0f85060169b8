/** What the failed turns of a pool's stream tell about it (`protocol.md`, "State of a pool"). */

import type { LinkedStream } from "./types"

/** The server delays a stream of a pool, and counts it as failing, from this attempt on. */
const FAILING_ATTEMPT = 3

/** The `last_error` of a stream whose worker has stopped renewing its lease. */
const EXPIRY_ERROR = "its last lease has expired"

/**
 * - `stuck`: its first pending message, or else its alarm, has failed alone.
 * - `failing`: it has failed repeatedly, but nothing shows that this message or alarm is the cause.
 * - `failed`: one turn has failed, at any message of a batch.
 * - `abandoned`: one lease has expired, as for all streams of a worker that dies.
 * - `delayed`: its handler has asked for a delay, for example behind a rate limit.
 */
export type Stall = "stuck" | "failing" | "failed" | "abandoned" | "delayed"

export const hasExpired = ({ last_error }: LinkedStream): boolean => last_error === EXPIRY_ERROR

/** Returns nothing if no turn has failed since the last progress of the stream. */
export function stallOf(link: LinkedStream): Stall | undefined {
  const { attempt = 1, last_error, retry_after_ms, discarded } = link
  if (attempt === 1) return undefined
  if (retry_after_ms) return "delayed"
  if (attempt < FAILING_ATTEMPT) return hasExpired(link) ? "abandoned" : "failed"
  return last_error && !hasExpired(link) && !discarded ? "stuck" : "failing"
}

export const isFailing = (link: LinkedStream): boolean =>
  stallOf(link) === "stuck" || stallOf(link) === "failing"

/** After other stalls, a stream is ready for a worker at once. */
export const getsDelay = (link: LinkedStream): boolean =>
  isFailing(link) || stallOf(link) === "delayed"
