import type { Batch } from "../read/reader.js"
import type { Binding } from "./binding.js"
import { sizeOf } from "./sizes.js"

/** A load with more bytes of updates after its snapshot is merged in several parts. */
const MAX_JOINED_BYTES = 32 << 20

/** Joins the batches before the stream's tail into one, if the binding needs that. */
export async function* joinFirstLoad<T>(
  batches: AsyncIterable<Batch<T>>,
  binding: Binding<T>,
): AsyncIterable<Batch<T>> {
  let hasLoaded = false
  let parts: Batch<T>[] = []
  let bytes = 0
  for await (const batch of batches) {
    if (hasLoaded || !binding.loadsAtOnce?.()) {
      hasLoaded ||= batch.upToDate
      yield batch
      continue
    }
    // A snapshot covers all earlier updates.
    if (batch.snapshot) [parts, bytes] = [[], 0]
    parts.push(batch)
    bytes += sizeOf(batch.messages)
    hasLoaded = batch.upToDate
    if (!hasLoaded && bytes < MAX_JOINED_BYTES) continue
    const messages = parts.flatMap((part) => part.messages)
    yield { ...batch, snapshot: parts[0]?.snapshot, messages }
    ;[parts, bytes] = [[], 0]
  }
}
