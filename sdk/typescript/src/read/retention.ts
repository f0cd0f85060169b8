/** Messages that retention has discarded. */

import { formatOffset } from "../codec.js"
import { HeadwaterError } from "../errors.js"

/** The messages between these offsets were discarded before the reader got them. */
export interface Gap {
  /** The reader's offset. */
  from: string
  /** The offset at which the remaining messages begin. */
  to: string
}

/** `wanted` is the reader's offset, and `start` is where the response begins. */
export function gapBetween(wanted: string | undefined, start: number): Gap | undefined {
  const from = Math.max(Number(wanted) || 0, 0)
  return from < start ? { from: formatOffset(from), to: formatOffset(start) } : undefined
}

export const retainedOffset = (headers: Headers) => Number(headers.get("stream-retained-offset"))
export const hasPlaceholder = (headers: Headers) => headers.has("stream-snapshot-placeholder")

/** `maySkip` is false if the caller has decided that it needs all messages. */
export function historyLost({ to }: Gap, maySkip: boolean): HeadwaterError {
  const detail = `retention has discarded the messages before ${to}, and no snapshot covers them`
  const advice = "a read that needs only the remaining messages takes skipGaps: true"
  return new HeadwaterError(410, "OFFSET_TRIMMED", maySkip ? `${detail}: ${advice}` : detail)
}
