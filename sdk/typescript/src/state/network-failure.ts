/** Tells an outage from a mock that does not expect the lookup of a key. */

import { Timeout } from "../errors.js"
import { isTemporary } from "../http/retry.js"

/** The names of the errors of the standard `fetch`. */
const FETCH_ERRORS = ["TypeError", "AbortError", "TimeoutError"]
/** The codes of Node.js and Bun, which other implementations of `fetch` pass on. */
const SOCKET_CODE = /^(ECONN|EPIPE|ETIMEDOUT|EHOST|ENOTFOUND|EAI_|UND_ERR|Connection|FailedToOpen)/

/** Whether the error is temporary, and comes from a response or from the network. */
export function isRealFailure(error: unknown): boolean {
  if (!isTemporary(error)) return false
  const { cause } = error as Error
  // An application's `fetch` can wrap the error.
  return typeof cause !== "object" || [cause, Object(cause).cause].some(isNetworkError)
}

function isNetworkError(error: unknown): boolean {
  const { name, code } = Object(error)
  return error instanceof Timeout || FETCH_ERRORS.includes(name) || SOCKET_CODE.test(code)
}
