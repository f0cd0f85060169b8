/** Says on which stored event an application's `fold` has failed. */

import { type Codec, formatOffset } from "../codec.js"
import { addNote } from "../errors.js"
import type { Batch } from "../read/reader.js"

const EARLIER_NOTE = / \(fold failed on .*\)$/

/** Describes the event with this index in a batch that begins at `start`. */
export function describeEvent<T>(
  codec: Codec<T>,
  start: number,
  { messages, offset }: Batch<T>,
  index: number,
): string {
  const lengthOf = (events: T[]) => codec.lengthOf(events.map((event) => codec.encode(event)))
  try {
    // The stored bytes can differ, for example `1.0` from another language.
    if (start + lengthOf(messages) === Number(offset)) {
      return `the event at offset ${formatOffset(start + lengthOf(messages.slice(0, index)))}`
    }
  } catch {
    // `fold` has changed an event, so that it cannot be encoded.
  }
  return `event ${index + 1} after offset ${formatOffset(start)}`
}

/** Adds the event to the error's message, or logs it if the message cannot be changed. */
export function annotate(event: string, error: unknown): void {
  const note = `fold failed on ${event}`
  if (!addNote(error, note, EARLIER_NOTE)) console.warn(`headwater: ${note}`)
}
