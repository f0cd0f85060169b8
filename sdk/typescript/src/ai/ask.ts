/** Sends a page's request so that it builds on the stored chat, whatever the page has missed. */

import type { UIMessage } from "ai"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { Backoff, isTemporary } from "../http/retry.js"
import { abortError, sleep } from "../signals.js"
import type { AnswerCache } from "./answer-cache.js"
import { withLastState, withState } from "./answer-state.js"
import { type AnswerAddress, type Backend, CHANGED_ELSEWHERE, type ChatState } from "./backend.js"
import { apply, type Change, textOf } from "./changes.js"
import { copy } from "./copy.js"
import { requestKey, type StoredChat } from "./events.js"
import { countRedactions, withMasks } from "./masks.js"

/** How often a request starts again after another device has written to the chat. */
const MAX_ATTEMPTS = 10
/** The user waits, so a request to the backend is retried only briefly. */
const BRIEFLY = { retryForMs: 5000 }

/** For each chat without a stream, the key of this page's POST that has no response yet. */
const pendingPosts = new Map<string, string>()

export interface Question {
  messages: UIMessage[]
  /** The last message is a question that the page has asked before: an edit or a regeneration. */
  isRepeated: boolean
  /** Without a base, it is not known which messages the page had behind the last one. */
  hasBase: boolean
  /** The application has passed the id of the message to edit or regenerate. */
  namesLast?: boolean
  /** Throws if a later request of the page has stored this one's question. */
  throwIfSuperseded?(): void
  /** The changes that have led to `messages`. */
  changesTo(stored: StoredChat): Change[]
  /** `previous` is the id of the answer that the messages build on. */
  post(messages: UIMessage[], previous?: string): Promise<AnswerAddress>
}

/** `messages` has the turns that the page has missed. An answer that is shared has none. */
export type Asked = { answer: AnswerAddress; messages?: UIMessage[] }

export async function ask(
  backend: Backend,
  cache: AnswerCache,
  question: Question,
): Promise<Asked> {
  const announce = requestKey(question.messages)
  const last = question.messages.at(-1)
  let first = question.messages[0]?.id
  // Another device can edit or regenerate under the same name. The announcement of a page that
  // then gives up would let that device drop turns, so such a page reads the chat first.
  let announces = !question.isRepeated
  let failed: { error: unknown; version: string; wasNew: boolean } | undefined
  const backoff = new Backoff()
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    if (attempt > (question.isRepeated ? 2 : 1)) await sleep(backoff.next())
    // Another announcement would let an earlier POST, which may still be under way, drop that turn.
    question.throwIfSuperseded?.()
    let state: ChatState
    let chat: StoredChat | undefined
    try {
      const known = cache.answerId
      const pending = pendingPosts.get(backend.chatId)
      const page = announces ? { known, announce, first, pending } : { known }
      state = await backend.read(BRIEFLY, page)
    } catch (error) {
      // The route may have no GET. If it refuses the user, its POST has the better message. But
      // without an announcement, the backend cannot tell whether an edit is stale.
      const isSafe = !cache.hasLoaded || (last?.role === "user" && !question.isRepeated)
      if (failed || isTemporary(error) || !isSafe) throw failed?.error ?? error
      return { answer: await question.post(question.messages) }
    }
    try {
      chat = await cache.load(backend, state)
    } catch (error) {
      if (hasCode(error, ...STREAM_ENDED)) continue
      throw failed?.error ?? error
    }
    const { answer } = state
    const version = versionOf(state, chat)
    if (failed?.version === version) throw failed.error

    // Another tab has sent the results of the same tools, or the response to the POST was lost.
    if (answer && chat?.request === announce) {
      const hasGoneOn =
        !chat.state || (chat.state === "complete" && requestKey(chat.messages) !== announce)
      const isAnswered = last?.role === "assistant" ? hasGoneOn : failed?.wasNew
      if (isAnswered) return { answer: { ...answer, isShared: true } }
    }

    question.throwIfSuperseded?.()
    let messages = chat ? merge(question, chat, answer?.closed === false) : question.messages
    // A page without a sync cannot tell a redaction from an edit of its own.
    if (chat && countRedactions(state.chat, answer)) messages = withMasks(messages, chat.messages)
    if (!announces || first !== messages[0]?.id) {
      announces = true
      first = messages[0]?.id
      continue
    }
    announces = !question.isRepeated
    // The backend would refuse the POST, and the route would run for nothing.
    if (state.isOvertaken || (answer?.closed === false && chat?.state)) continue
    const isUnannounced = state.chat.offset === "-1"
    if (isUnannounced) pendingPosts.set(backend.chatId, announce)
    try {
      // The route's schema for metadata need not know `answerState`.
      const begun = await question.post(copy(messages.map(withoutState)), answer?.id)
      cache.addStart(begun)
      return { answer: begun, messages: begun.isShared ? undefined : messages }
    } catch (error) {
      failed = { error, version, wasNew: !chat?.messages.some(({ id }) => id === last?.id) }
    } finally {
      if (isUnannounced) pendingPosts.delete(backend.chatId)
    }
  }
  throw failed?.error ?? new Error(CHANGED_ELSEWHERE)
}

const withoutState = (message: UIMessage) => withState(message, "complete")

/** Changes with each write that makes the backend refuse a POST. */
function versionOf(state: ChatState, chat?: StoredChat): string {
  const { answer } = state
  const changes = chat?.changes.filter(({ type }) => type === "insert")
  const isComplete = answer?.closed && chat?.state === "complete"
  return `${answer?.id} ${isComplete} ${changes?.length} ${countRedactions(state.chat, answer)}`
}

/** Applies the page's changes to the stored messages, or throws if its request would drop a turn. */
function merge(question: Question, chat: StoredChat, isRunning: boolean): UIMessage[] {
  // The backend will stop a running answer.
  const stopped = isRunning && !chat.state ? chat.original.at(-1)?.id : undefined
  const stored = chat.messages.map((message) =>
    message.id === stopped ? withState(message, "stopped") : message,
  )
  const merged = apply(stored, question.changesTo(chat))
  const last = question.messages.at(-1)
  if (!last) return merged
  const index = merged.findIndex(({ id }) => id === last.id)
  const upToLast = index < 0 ? [...merged, last] : merged.slice(0, index + 1)
  const later = index < 0 ? [] : merged.slice(index + 1)
  if (last.role === "assistant") {
    // The tool results of the aborted request are saved anyway.
    if (index >= 0 && requestKey(upToLast) !== requestKey(question.messages)) throw abortError()
    if (index < 0 || later.length > 0) throw new Error(CHANGED_ELSEWHERE)
  } else if (!mayDrop(later, last, question, chat)) {
    throw new Error(CHANGED_ELSEWHERE)
  }
  return withLastState(upToLast, "complete")
}

/** Whether a request may drop the stored messages behind its question `last`. */
function mayDrop(later: UIMessage[], last: UIMessage, question: Question, chat: StoredChat) {
  const [answer, ...others] = later
  if (!answer) return true
  const isOneAnswer = answer.role === "assistant" && others.length === 0
  if (!question.hasBase) return isOneAnswer || question.namesLast || isEdited(last, chat)
  // The page has missed this answer, which may be that to a removed question.
  const place = chat.original.findIndex(({ id }) => id === answer.id)
  const before = chat.original.slice(0, Math.max(place, 0))
  const answered = before.filter(({ role }) => role === "user").at(-1) ?? last
  return isOneAnswer && answered.id === last.id
}

/** Many applications edit by `setMessages` and `regenerate`, which names no message. */
function isEdited(last: UIMessage, { messages, changes }: StoredChat): boolean {
  const stored = messages.find(({ id }) => id === last.id)
  const isChangedElsewhere = changes.some(({ id }) => id === last.id)
  return !!stored && !isChangedElsewhere && textOf(stored) !== textOf(last)
}
