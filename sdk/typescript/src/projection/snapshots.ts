/** Reads the snapshots of several streams at the same time, since no shared request has them. */

import type { Batch } from "../read/reader.js"
import type { Unread } from "./group.js"

const MAX_SNAPSHOTS = 16
/** Fewer are read at once if the largest of the last ones suggests more than this in all. */
const MAX_SNAPSHOTS_BYTES = 16 << 20

type Follow<T> = (stream: Unread<T>) => AsyncIterable<Batch<T>>

export class SnapshotReader {
  #count = 1

  /** Fills `batch` of the next streams that begin with a snapshot. */
  async read<T>(streams: Unread<T>[], follow: Follow<T>): Promise<void> {
    const next = streams.filter((stream) => stream.needsSnapshot).slice(0, this.#count)
    await Promise.all(next.map((stream) => readFirstBatch(stream, follow)))
    const largest = Math.max(1, ...next.map(({ batch }) => batch?.snapshot?.length ?? 0))
    this.#count = Math.min(Math.floor(MAX_SNAPSHOTS_BYTES / largest), MAX_SNAPSHOTS) || 1
  }
}

async function readFirstBatch<T>(stream: Unread<T>, follow: Follow<T>): Promise<void> {
  stream.needsSnapshot = false
  try {
    for await (const batch of follow(stream)) {
      stream.batch = batch
      return
    }
  } catch {
    // The stream's own request gets the error, after the batches of the streams before it.
  }
}
