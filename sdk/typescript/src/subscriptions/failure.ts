/** What the last acknowledgement of a pool's turn tells the server about its failure. */

import { utf8 } from "../codec.js"
import { RetryAfter } from "./retry-after.js"

/** These two are the server's limits. */
const MAX_ERROR_BYTES = 512
const MAX_DELAY_MS = 3_600_000

export type Failure = { error: string; retry_after_ms?: number }

export function failureOf(thrown: unknown): Failure {
  // The server refuses half of a surrogate pair, which does not survive the way through UTF-8.
  const bytes = utf8(describe(thrown).slice(0, MAX_ERROR_BYTES)).subarray(0, MAX_ERROR_BYTES)
  const error = new TextDecoder().decode(bytes, { stream: true })
  if (!(thrown instanceof RetryAfter)) return { error }
  return { error, retry_after_ms: Math.min(Math.ceil(thrown.delayMs), MAX_DELAY_MS) }
}

/** The type and the message. A handler can throw any value, and many classes set no `name`. */
function describe(thrown: unknown): string {
  const isObject = Object(thrown) === thrown
  const { name, message } = isObject ? Object(thrown) : { name: "Error", message: String(thrown) }
  const hasOwnName = typeof name === "string" && name !== "Error"
  const type = (hasOwnName ? name : isObject && Object(thrown).constructor?.name) || "Error"
  return message && typeof message === "string" ? `${type}: ${message}` : type
}
