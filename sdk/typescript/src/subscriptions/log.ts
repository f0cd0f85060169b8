/** What a worker does with errors unless the application has an `onError`. */

import type { Context } from "./context.js"
import { RetryAfter } from "./retry-after.js"

/** A parser's error can quote all of its input, and is logged again at each attempt. */
const MAX_LOGGED_LENGTH = 8000

export const logError: Context["onError"] = (error, { id, attempt, bucket, cluster }) => {
  const name = cluster ?? (bucket && id ? `${bucket}/${id}` : id)
  const place = name === undefined ? "" : ` of ${name}${attempt ? `, attempt ${attempt}` : ""}`
  if (error instanceof RetryAfter) {
    console.warn("%s", `headwater: a delay${place}: ${error.message}`)
  } else {
    console.error("%s", `headwater: an error in the worker${place}:`, shortened(error))
  }
}

/** Keeps the beginning of a long message, and the calls at the end of its stack. */
function shortened(error: unknown): unknown {
  const text: unknown = typeof error === "string" ? error : Object(error).stack
  if (typeof text !== "string" || text.length <= MAX_LOGGED_LENGTH) return error
  return `${text.slice(0, MAX_LOGGED_LENGTH / 2)} [...] ${text.slice(-MAX_LOGGED_LENGTH / 2)}`
}
