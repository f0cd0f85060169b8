/** Requests the snapshots of several streams at the same time, since no shared request has them. */

import type { Incoming } from "../http/incoming.js"
import type { Batch } from "../read/reader.js"
import type { Unread } from "./group.js"
import { type Progress, ReadAhead } from "./read-ahead.js"

const MAX_SNAPSHOTS = 16
/** The responses share these bytes. Fewer are requested if the last snapshots suggest more. */
const MAX_BYTES_AHEAD = 16 << 20

type Open<T> = (stream: Unread<T>) => Promise<Incoming>

export class SnapshotReader {
  /** The largest snapshot since the last requests. The first one is read alone. */
  #largestBytes = MAX_BYTES_AHEAD
  readonly #progress: Progress = { batches: 0 }

  /** Sets `ahead` of the next streams that begin with a snapshot. */
  request<T>(streams: Unread<T>[], open: Open<T>, signal: AbortSignal): void {
    const count = Math.min(Math.floor(MAX_BYTES_AHEAD / this.#largestBytes), MAX_SNAPSHOTS) || 1
    this.#largestBytes = 1
    for (const stream of streams.filter(({ needsSnapshot }) => needsSnapshot).slice(0, count)) {
      stream.needsSnapshot = false
      stream.ahead = new ReadAhead(open(stream), MAX_BYTES_AHEAD / count, this.#progress, signal)
    }
  }

  onBatch({ snapshot }: Batch<unknown>): void {
    this.#progress.batches++
    this.#largestBytes = Math.max(this.#largestBytes, snapshot?.length ?? 0)
  }
}
