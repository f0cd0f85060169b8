/** The texts that a conversation has had, and whether a later one still has them. */

import type { UIMessage } from "ai"
import { apply, type Change, partsOf } from "./changes.js"

/** The members of a part that hold what a user, a model or a tool has written. */
const CONTENT = ["text", "url", "input", "output", "data", "parts"]

/** The conversation before the changes, and each later one that has a text of its own. */
export function versionsOf(original: UIMessage[], changes: Change[]): UIMessage[][] {
  const results = changes.filter(({ type }) => type === "result")
  const versions = [apply(original, results)]
  /** The messages of `current` that no version has in this form. */
  const rewritten = new Set<string>()
  let current = original
  for (const change of changes) {
    const writes = change.type === "insert" || (change.type === "update" && change.members.parts)
    if ((writes || change.type === "remove") && rewritten.has(change.id)) {
      versions.push(current)
      rewritten.clear()
    }
    current = apply(current, [change])
    if (writes) rewritten.add(change.id)
  }
  if (rewritten.size > 0) versions.push(current)
  return versions.filter(({ length }) => length > 0)
}

/** Whether `later` lacks a message of `earlier`, or some of its content. */
export function hides(later: UIMessage[], earlier: UIMessage[]): boolean {
  const kept = new Map<string, Set<string>>()
  for (const message of later) {
    kept.set(message.id, new Set([...(kept.get(message.id) ?? []), ...contentOf(message)]))
  }
  return earlier.some((message) => {
    const content = kept.get(message.id)
    return !content || contentOf(message).some((value) => !content.has(value))
  })
}

function contentOf(message: UIMessage): string[] {
  // A program may store messages in a form of its own, which then counts as a whole.
  if (!Array.isArray(message.parts)) return [JSON.stringify(message)]
  return partsOf(message)
    .flatMap((part) => CONTENT.map((name) => (part as Record<string, unknown>)[name]))
    .filter((value) => value !== undefined && value !== null && value !== "")
    .map((value) => (typeof value === "string" ? value : JSON.stringify(value)))
}
