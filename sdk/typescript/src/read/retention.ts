/** Messages that retention has discarded, and how state is protected from that. */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { addNote, HeadwaterError, hasCode, hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"

const ADVICE =
  "a retention rule would discard the events of this state: " +
  "allow the action publish, or create the stream without the rule"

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

export const discardsMessages = (rule?: string | null): boolean =>
  /max-(age|bytes|messages)/.test(rule ?? "")

export async function protectFromRule<T>(endpoint: Endpoint<T>, base: Request) {
  const { connection, path, pin } = endpoint
  const request = { ...base, pin }
  const { headers } = await connection.send(path.encoded, { ...request, method: "HEAD" })
  const discards = discardsMessages(headers.get("stream-retention"))
  if (!discards || headers.has("stream-snapshot-offset")) return
  await publishEmptySnapshot(endpoint, request)
}

/** A rule never passes the application's snapshot, so an empty one at offset 0 makes it wait. */
export async function publishEmptySnapshot<T>(
  { connection, path }: Endpoint<T>,
  request: Request,
): Promise<void> {
  // Below `/ds`, this would replace a concurrent snapshot, and end reads from `-1`.
  const target = `${path.resources.replace(/^\/ds\//, "/")}/snapshot/${formatOffset(0)}`
  try {
    await connection.send(target, { ...request, method: "PUT" })
  } catch (error) {
    if (hasStatus(error, 403)) addNote(error, ADVICE)
    if (!hasCode(error, "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT")) throw error
  }
}
