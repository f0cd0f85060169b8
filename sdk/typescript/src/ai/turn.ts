/**
 * Decides what a request does to the stored chat. The Python package has the same rules, and
 * tests/chat-turns.json has the examples for both.
 */

import type { UIMessage } from "ai"
import { answerState, withState } from "./answer-state.js"
import { apply, type Change, isEqual, isRemoval, newResults, textOf } from "./changes.js"
import type { Announced } from "./chat-log.js"
import { isEarlierCopy } from "./copies.js"
import { continuedMessage, type StoredChat } from "./events.js"
import { hides, versionsOf } from "./versions.js"

export interface Turn {
  /** The conversation up to the question. */
  messages: UIMessage[]
  /** What other pages have changed, and `messages` lacks. */
  changes: Change[]
  /** The previous answer has text that this turn lacks. */
  hides: boolean
}

type Stored = Pick<StoredChat, "original" | "changes" | "messages" | "state">

/**
 * Returns nothing if the request would drop a turn that its page has not seen. `wasNew` means that
 * the chat lacked the last message when the request arrived. A later request may have stored it.
 */
export function toTurn(
  sent: UIMessage[],
  stored: Stored,
  announced?: Announced,
  wasNew = false,
): Turn | undefined {
  if (announced?.isStale || (announced?.running && stored.state === "complete")) return undefined
  let messages = withBeginning(withoutRepetition(sent), stored.messages, announced?.first)
  const mayBeBehind = !announced || announced.isAmbiguous
  if (mayBeBehind && lacksNewestQuestion(messages, stored, wasNew)) return undefined
  if (announced?.running) messages = withRunningAnswer(messages, stored.messages)
  messages = withStoredEnds(messages, stored.messages, !announced || !!announced.running)
  const missed = missedChanges(stored.changes, announced, wasNew)
  if (continuesRemoved(messages, missed, stored.messages)) return undefined
  const changes = carriedOver(missed, messages, stored.messages)
  const changed = apply(messages, changes)
  // Versions share most of their messages.
  const earlier = new Set(versionsOf(stored.original, stored.changes).flat())
  return { messages, changes, hides: hides(changed, [...earlier]) }
}

const indexOf = (messages: UIMessage[], wanted?: string) =>
  messages.findIndex(({ id }) => id === wanted)

/** A route that adds the page's last message to the stored ones has a regenerated question twice. */
function withoutRepetition(sent: UIMessage[]): UIMessage[] {
  const last = sent.at(-1)
  return last?.id ? [...sent.slice(0, indexOf(sent, last.id)), last] : sent
}

/** A route that passes on only the newest messages does not remove the others. */
function withBeginning(sent: UIMessage[], stored: UIMessage[], first?: string): UIMessage[] {
  const ids = new Set(sent.map(({ id }) => id))
  if (first && ids.has(first)) return sent
  const from = first ? Math.max(indexOf(stored, first), 0) : 0
  const shared = stored.findIndex(({ id }) => ids.has(id))
  // A route that builds the list from its own database may have other ids.
  const text = sent.length > 1 && textOf(sent[0] as UIMessage)
  const to = shared < 0 && text ? stored.map(textOf).indexOf(text) : shared
  return [...stored.slice(from, to < 0 ? undefined : to), ...sent]
}

/** An edit or a regeneration may drop later turns. A program need not know inserted messages. */
function lacksNewestQuestion(messages: UIMessage[], stored: Stored, wasNew: boolean): boolean {
  const ids = new Set(stored.messages.map(({ id }) => id))
  const last = messages.at(-1)
  if (last?.role === "user" && ids.has(last.id) && !wasNew) return false
  const newest = stored.original.filter(({ id, role }) => role === "user" && ids.has(id)).at(-1)
  if (!newest || indexOf(messages, newest.id) >= 0) return false
  const text = textOf(newest)
  const withOtherIds = messages.slice(0, -1).filter(({ id }) => !ids.has(id))
  return !(text && withOtherIds.map(textOf).includes(text))
}

/** Pages name a request alike unless its question is new, so the announcement can be another's. */
function missedChanges(all: Change[], announced: Announced | undefined, wasNew: boolean): Change[] {
  const missed = announced?.missed ?? all
  if (wasNew) return missed
  const removes = ({ type }: Change) => type === "remove"
  return [...all.filter(removes), ...missed.filter((change) => !removes(change))]
}

/** Tool results must not bring back an answer that was removed while they were under way. */
function continuesRemoved(messages: UIMessage[], missed: Change[], stored: UIMessage[]): boolean {
  const continued = continuedMessage(messages)
  return missed.some((change) => change.id === continued?.id && isRemoval(change, stored))
}

/** The running answer may have got its first part after the page had read it. */
function withRunningAnswer(messages: UIMessage[], stored: UIMessage[]): UIMessage[] {
  const answer = stored.at(-1)
  const question = indexOf(messages.slice(0, -1), stored.at(-2)?.id)
  if (answer?.role !== "assistant" || question < 0) return messages
  const before = messages[question + 1]?.id
  return apply(messages, [{ type: "insert", id: answer.id, message: answer, before }])
}

/** Restores how each earlier answer has ended, and the end of one that was copied while it ran. */
function withStoredEnds(messages: UIMessage[], stored: UIMessage[], mayLackEnd: boolean) {
  const byId = new Map(stored.map((message) => [message.id, message]))
  return messages.map((message, index) => {
    const known = message.id ? byId.get(message.id) : undefined
    if (!known || index === messages.length - 1) return message
    if (!(mayLackEnd && isEarlierCopy(message, known))) {
      return withState(message, answerState(known))
    }
    return apply([known], newResults(known, message))[0] as UIMessage
  })
}

/** The changes of `missed` that still hold and that `messages` lacks, and all results it lacks. */
function carriedOver(missed: Change[], messages: UIMessage[], stored: UIMessage[]): Change[] {
  const last = messages.at(-1)?.id
  const sent = new Map(messages.map((message) => [message.id, message]))
  const ofOthers = missed.filter(({ id }) => id !== last)
  const removals = ofOthers.filter((change) => sent.has(change.id) && isRemoval(change, stored))
  const allUpdates = ofOthers.filter(({ type, id }) => type === "update" && sent.has(id))
  const updates = isEqual(apply(messages, allUpdates), messages) ? [] : allUpdates

  const inserted = new Set(ofOthers.filter(({ type }) => type === "insert").map(({ id }) => id))
  const end = indexOf(stored, last)
  const earlier = end < 0 ? stored : stored.slice(0, end)
  const insertions = earlier.flatMap((message, index): Change[] => {
    if (!inserted.has(message.id) || sent.has(message.id)) return []
    const before = earlier.slice(index).find(({ id }) => sent.has(id))?.id ?? last
    return [{ type: "insert", id: message.id, message, before }]
  })

  const results = stored.flatMap((message) =>
    sent.has(message.id) ? newResults(sent.get(message.id), message) : [],
  )
  return [...removals, ...updates, ...insertions, ...results]
}
