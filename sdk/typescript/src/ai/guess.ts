/** What a page without a base has changed, such as one that has its messages from a database. */

import type { UIMessage } from "ai"
import { apply, type Change, diff, isRemoval, newResults, partsOf, textOf } from "./changes.js"
import type { StoredChat } from "./events.js"

/**
 * Without a base, an outdated copy looks like an edit, and would undo what other devices have done.
 * So a stored message counts as removed only if the page has messages before and after it, and a
 * different text can count as an edit only if the page has the newest stored message.
 *
 * The page's new messages, its ids, its tool results and the text of its last question always
 * count. `isNew` says that the user has just typed that question.
 */
export function guessChanges(given: UIMessage[], loaded: StoredChat, isNew: boolean): Change[] {
  const renamings = toOwnIds(isNew ? given.slice(0, -1) : given, loaded.messages)
  const stored = { ...loaded, messages: apply(loaded.messages, renamings) }
  const messages = withoutObsolete(given, stored)
  const last = messages.at(-1)
  const own = new Map(messages.map((message) => [message.id, message]))
  const isOwn = stored.messages.map(({ id }) => own.has(id))
  const seen = stored.messages.slice(isOwn.indexOf(true), isOwn.lastIndexOf(true) + 1)
  const hasNewest = given.some(({ id }) => id === stored.messages.at(-1)?.id)
  const updated = new Set(
    stored.changes.filter(({ type }) => type !== "result").map(({ id }) => id),
  )
  const base = seen.map((message) => {
    const copy = own.get(message.id) ?? message
    const isLastQuestion = message.id === last?.id && last.role === "user"
    const isCorrected = hasNewest && !updated.has(message.id) && hasOtherText(copy, message)
    return isLastQuestion || isCorrected ? message : copy
  })
  const results = messages.flatMap((message) => newResults(undefined, message))
  return [...renamings, ...diff(base, messages), ...results]
}

/** A database may have saved an answer before its end, and without the state of its parts. */
function hasOtherText(copy: UIMessage, stored: UIMessage): boolean {
  const isBeginning = stored.role === "assistant" && textOf(stored)?.startsWith(textOf(copy) ?? "")
  return textOf(copy) !== textOf(stored) && !isBeginning
}

/** Replaces each stored message that the page has under another id, such as that of a row. */
function toOwnIds(messages: UIMessage[], stored: UIMessage[]): Change[] {
  const ids = new Set(messages.map(({ id }) => id))
  const places = new Map(stored.map(({ id }, index) => [id, index]))
  const texts = stored.map((message) => (ids.has(message.id) ? undefined : textOf(message)))
  const changes: Change[] = []
  let next = 0
  for (const message of messages) {
    const text = textOf(message)
    const place = places.get(message.id) ?? (text ? texts.indexOf(text, next) : -1)
    const id = stored[place]?.id
    if (id === undefined) continue
    next = place + 1
    if (id === message.id) continue
    changes.push({ type: "insert", id: message.id, message, before: id }, { type: "remove", id })
  }
  return changes
}

/** Drops the messages that another page has removed, and replaces an answer that it has regenerated. */
function withoutObsolete(messages: UIMessage[], stored: StoredChat): UIMessage[] {
  const ids = new Set(messages.map(({ id }) => id))
  const places = new Map(stored.messages.map(({ id }, index) => [id, index]))
  const removals = stored.changes.filter((change) => isRemoval(change, stored.messages))
  const removed = new Set(removals.map(({ id }) => id))
  const storedAnswerTo = (question?: UIMessage) => {
    const place = question?.role === "user" ? places.get(question.id) : undefined
    const next = place === undefined ? undefined : stored.messages[place + 1]
    return next?.role === "assistant" && !ids.has(next.id) ? next : undefined
  }
  return messages.flatMap((message, index) => {
    if (index === messages.length - 1 || places.has(message.id)) return [message]
    if (removed.has(message.id)) return []
    if (message.role !== "assistant") return [message]
    // Models refuse a conversation with an empty message.
    return storedAnswerTo(messages[index - 1]) ?? (partsOf(message).length > 0 ? [message] : [])
  })
}
