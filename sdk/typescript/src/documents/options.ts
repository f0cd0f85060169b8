import type { ConnectionState } from "../http/connection.js"

/**
 * `live` means that the replica has reached the tail, since the start or the last outage, and that
 * no update waits for a retry.
 */
export type Status = "connecting" | ConnectionState | "closed"

/** The options of `syncYDoc`, `syncLoroDoc`, `syncPresence` and `openSharedLog`. */
export interface SharedLogOptions {
  /**
   * Creates the stream if it is missing when the log starts, and the credential may do that.
   * The stream gets the retention rule of its bucket only with `skipGaps`.
   */
  create?: boolean
  /**
   * Bytes of updates after which one of the clients that write publishes a snapshot.
   * Default: 256 KiB, or a quarter of the snapshot's size if that is more.
   */
  snapshotEvery?: number
  /** History to keep before a new snapshot. Default: back to the `previous` snapshot. */
  keep?: "all" | "previous" | "none"
  /** For state that needs no history, such as presence: a rule may discard its updates. */
  skipGaps?: boolean
  /** Closes the log, as `close` does. */
  signal?: AbortSignal
  /** How long a closed log goes on sending what is unsent. Default: 10,000. */
  closeTimeoutMs?: number
  /** Called when `status` changes. */
  onStatus?: (status: Status) => void
  /**
   * Failures that retries cannot fix, skipped updates, and exceptions of callbacks. It is also
   * called after `close`, if unsent updates could not be stored.
   */
  onError?: (error: unknown) => void
}
