import { hasCode, hasStatus } from "../errors.js"
import type { ConnectionState, Request } from "../http/connection.js"

/** The options of a loop that waits for new messages or changes. */
export interface LiveOptions {
  /** Ends the loop, without an error. */
  signal?: AbortSignal
  /** Called on each change. After `gone`, the loop throws 404, 410 or `STREAM_REPLACED`. */
  onState?: (state: ConnectionState) => void
}

/** Runs a reader with unlimited retries, and reports its state. */
export async function* live<R>(
  { signal, onState }: LiveOptions,
  read: (request: Request) => AsyncIterable<R>,
): AsyncGenerator<R, void> {
  let state: ConnectionState | undefined
  const report = (next: ConnectionState) => {
    if (next !== state) onState?.(next)
    state = next
  }
  const onRetry = () => report("retrying")
  try {
    for await (const item of read({ signal, retryForMs: Infinity, onRetry })) {
      if (signal?.aborted) return
      report("live")
      yield item
    }
  } catch (error) {
    if (signal?.aborted) return
    if (hasStatus(error, 404, 410) || hasCode(error, "STREAM_REPLACED")) report("gone")
    throw error
  }
}
