/** What a read takes, and what it yields. */

import type { Incoming } from "../http/incoming.js"
import type { Gap } from "./retention.js"

/** The messages that a reader has received together. */
export interface Batch<T> {
  /** Only in a bootstrap. It stands for everything before `messages`. */
  snapshot?: Uint8Array
  /** Messages before `messages` are missing, and no `snapshot` stands for them. */
  gap?: Gap
  /** The messages in the order of the stream. There can be none. */
  messages: T[]
  /**
   * On JSON streams: the number of the first message, counted from 0, or of the next one if the
   * batch is empty. The batches of a bootstrap have none.
   */
  record?: number
  /** With the option `times`: when each message was appended, in Unix milliseconds, if known. */
  times?: (number | null)[]
  /** Where to continue after this batch. */
  offset: string
  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  incarnation?: string
  /** Whether the batch ends at the tail that the stream had when it was read. */
  upToDate: boolean
  /** Whether the stream is closed and this is its last batch. */
  closed: boolean
}

/** The options of `Stream.read`. */
export interface ReadOptions {
  /** The `offset` of an earlier batch, `oldest`, `now` or `tail-N`. Default: the beginning. */
  offset?: string
  /** The `incarnation` of that batch. The read throws `STREAM_REPLACED` if the stream has another. */
  incarnation?: string
  /** Instead of `offset`, on JSON streams: begins this many messages before the tail or `before`. */
  last?: number
  /** Instead of `offset`, on JSON streams: begins with the first message from this time on. */
  since?: Date | number
  /** Instead of `offset`, on JSON streams: begins with this message, counted from 0. */
  record?: number
  /**
   * With `last` or `record`: ends before this record, or at the tail if that comes first.
   * If all batches together have fewer messages than `last`, the oldest kept message is reached.
   */
  before?: number
  /** Adds `times` to the batches of a JSON stream. */
  times?: boolean
  /** Begins with the snapshot if there is no `offset`, and whenever the offset was discarded. */
  bootstrap?: boolean
  /**
   * Continues after discarded messages with a `gap`, instead of throwing `OFFSET_TRIMMED`.
   * Default: true only with the offset `oldest`.
   */
  skipGaps?: boolean
  /** Ends the loop. `read` then throws the signal's reason, and `follow` returns. */
  signal?: AbortSignal
  /** @internal Called before the first batch of each bootstrap. */
  onBootstrap?: (headers: Headers, snapshotBytes: number) => void
  /** @internal Called with the headers of each page. */
  onPage?: (headers: Headers) => void
  /** @internal Lets the bootstrap share a request with those of other streams. */
  mayShareBootstrap?: boolean
  /** @internal A result of `openBootstrap`, in place of the first request. It needs `bootstrap`. */
  opened?: Incoming
}
