/** Keeps a retention rule from discarding the messages that a state or a document needs. */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { addNote, hasCode, hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"

const ADVICE =
  "a retention rule would discard the events of this state: " +
  "allow the action publish, or create the stream without the rule"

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
