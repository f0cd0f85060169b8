/** Keeps an earlier copy of a message from undoing a redaction, whose masks are runs of `x`. */

import type { UIMessage } from "ai"
import { utf8 } from "../codec.js"
import { revisionOf } from "../pin.js"
import { isContainer } from "./changes.js"

const MASK = "x".charCodeAt(0)

type Identified = { incarnation?: string | null } | null | undefined

/** How often the stream of a chat and that of its current answer have been redacted. */
export function countRedactions(chat: Identified, answer: Identified): number {
  return revisionOf(chat?.incarnation) + revisionOf(answer?.incarnation)
}

/** Takes each stored text that differs from the one in `messages` only by its masks. */
export function withMasks(messages: UIMessage[], stored: UIMessage[]): UIMessage[] {
  const byId = new Map(stored.map((message) => [message.id, message]))
  return messages.map((message) => masked(message, byId.get(message.id)) as UIMessage)
}

function masked(own: unknown, stored: unknown): unknown {
  if (own === stored) return own
  if (typeof own === "string" && typeof stored === "string") {
    return isMaskedCopy(stored, own) ? stored : own
  }
  if (!isContainer(own) || !isContainer(stored)) return own
  const members = stored as Record<string, unknown>
  if (Array.isArray(own)) return own.map((item, index) => masked(item, members[index]))
  return Object.fromEntries(
    Object.entries(own).map(([name, value]) => [name, masked(value, members[name])]),
  )
}

/** A redaction writes one `x` for each byte of the JSON. */
function isMaskedCopy(copy: string, original: string): boolean {
  const [after, before] = [utf8(JSON.stringify(copy)), utf8(JSON.stringify(original))]
  const isKeptOrMasked = (byte: number, index: number) => byte === MASK || byte === before[index]
  return after.length === before.length && after.every(isKeptOrMasked)
}
