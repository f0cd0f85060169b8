/** What a page without a base has changed, such as one that has its messages from a database. */

import type { UIMessage } from "ai"
import { type Change, diff, isRemoval, newResults, partsOf } from "./changes.js"
import type { StoredChat } from "./events.js"

/**
 * The page has seen what lies between the stored messages that it has. It keeps its own messages,
 * its tool results and the text of its last question.
 */
export function guessChanges(given: UIMessage[], stored: StoredChat): Change[] {
  const messages = withoutObsolete(given, stored)
  const last = messages.at(-1)
  const own = new Map(messages.map((message) => [message.id, message]))
  const isOwn = stored.messages.map(({ id }) => own.has(id))
  const seen = stored.messages.slice(isOwn.indexOf(true), isOwn.lastIndexOf(true) + 1)
  const base = seen.map((message) => {
    const isLastQuestion = message.id === last?.id && last.role === "user"
    return isLastQuestion ? message : (own.get(message.id) ?? message)
  })
  const results = messages.flatMap((message) => newResults(undefined, message))
  return [...diff(base, messages), ...results]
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
