/** Code that a page loads only when it first needs it. Bundlers make a chunk of each such module. */

import { unreachable } from "./errors.js"
import { mayBeBackend } from "./runtime.js"
import { unlessAborted } from "./signals.js"

/** A download that fails so often in a row while the page is online is gone, as after a deploy. */
const MAX_FAILURES = 30

/** What a loader needs of a request and of a connection, which itself has a loader. */
export interface Call {
  signal?: AbortSignal
  retryForMs?: number
  onRetry?: (error: unknown) => void
}
export interface Retrier {
  retry<R>(call: Call, attempt: () => Promise<R>): Promise<R>
}

export type Loader<M> = (connection: Retrier, call: Call) => Promise<M>

/**
 * Returns a function that loads the module once. Its callers continue in the order of their calls.
 * A page gets the module over the network, so a failure is retried like that of a request.
 */
export function onDemand<M>(load: () => Promise<M>): Loader<M> {
  let loading: Promise<M> | undefined
  let failures = 0
  const attempt = (signal?: AbortSignal) => {
    loading ??= load().catch((cause) => {
      loading = undefined
      failures = globalThis.navigator?.onLine === false ? 0 : failures + 1
      throw mayBeBackend() || failures > MAX_FAILURES ? cause : unreachable(cause)
    })
    // Both take one step, so that a call without a signal overtakes no other.
    return signal ? unlessAborted(loading, signal) : loading.then()
  }
  return (connection, call) => connection.retry(call, () => attempt(call.signal))
}

/** For a loop that retries without a limit, and that its signal ends without an error. */
export function unlessStopped<M>(load: Loader<M>, connection: Retrier, { signal }: Call) {
  return load(connection, { signal, retryForMs: Infinity }).catch((error): undefined => {
    if (!signal?.aborted) throw error
  })
}
