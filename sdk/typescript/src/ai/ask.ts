/** Sends a page's request so that it builds on the stored chat, whatever the page has missed. */

import type { UIMessage } from "ai"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { Backoff, isTemporary } from "../http/retry.js"
import { abortError, sleep } from "../signals.js"
import { withLastState } from "./answer-state.js"
import {
  type AnswerAddress,
  type Backend,
  CHANGED_ELSEWHERE,
  type ChatState,
  stateOf,
} from "./backend.js"
import { requestKey } from "./events.js"
import { type LocalChanges, type Pending, withPending } from "./local-changes.js"
import type { StoredChat } from "./stored-chat.js"

/** How often a request starts again after another device has written to the chat. */
const MAX_ATTEMPTS = 10
/** The user waits, so a request to the backend is retried only briefly. */
const BRIEFLY = { retryForMs: 5000 }

export interface Question {
  /** The page's messages, and the changes that have led to them. */
  messages: UIMessage[]
  pending: Pending[]
  /** The page has named the last message, and it is not known which later ones it had. */
  dropsLaterTurns: boolean
  /** Called with the messages of each attempt, and the state that they build on. */
  onMerged(messages: UIMessage[], state: string): void
  post(messages: UIMessage[]): Promise<AnswerAddress>
}

export async function ask(
  backend: Backend,
  stored: StoredChat,
  local: LocalChanges,
  question: Question,
): Promise<AnswerAddress> {
  const announce = requestKey(question.messages)
  const last = question.messages.at(-1)
  let first = question.messages[0]?.id
  const isNew = question.pending.some(
    ({ change }) => change.type === "insert" && change.id === last?.id,
  )
  // Another device can edit or regenerate under the same name. The announcement of a page that
  // then gives up would let that device drop turns, so such a page reads the chat first.
  const isEdit = last?.role === "user" && !isNew
  let announces = !isEdit
  const backoff = new Backoff()
  let failed: { error: unknown; state: string; wasNew: boolean } | undefined
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    if (attempt > (isEdit ? 2 : 1)) await sleep(backoff.next())
    let address: ChatState
    try {
      address = await backend.read(BRIEFLY, announces ? { announce, first } : undefined)
    } catch (error) {
      // The route may have no GET. If it refuses the user, its POST has the better message. But
      // without an announcement, the backend cannot tell whether an edit is stale.
      const isSafe = !local.hasLoaded || isNew
      if (failed || isTemporary(error) || !isSafe) throw failed?.error ?? error
      return question.post(question.messages)
    }
    const [{ answer }, state] = [address, stateOf(address)]
    if (failed?.state === state) throw failed.error
    const chat = await stored.load(backend, address).catch((error) => {
      if (!hasCode(error, ...STREAM_ENDED)) throw error
    })
    if (!chat) continue

    // Another tab has sent the results of the same tools, or the response to the POST was lost.
    const hasGoneOn =
      !chat.state || (chat.state === "complete" && requestKey(chat.messages ?? []) !== announce)
    const isAnswered = last?.role === "assistant" ? hasGoneOn : failed?.wasNew
    if (answer && chat.request === announce && isAnswered) {
      return { ...answer, isShared: true }
    }
    const messages = place(withPending(local.baseOf(chat.messages), question.pending), question)
    if (answer && !answer.closed) {
      await backend.stop(answer, BRIEFLY)
      continue
    }
    if (!announces || first !== messages[0]?.id) {
      announces = true
      first = messages[0]?.id
      continue
    }
    // The backend would refuse the POST, and the same state would then look like a final refusal.
    if (address.isStale) {
      announces = !isEdit
      continue
    }
    question.onMerged(messages, state)
    try {
      return await question.post(messages)
    } catch (error) {
      announces = !isEdit
      failed = { error, state, wasNew: !chat.messages?.some(({ id }) => id === last?.id) }
    }
  }
  throw failed?.error ?? new Error(CHANGED_ELSEWHERE)
}

/** Makes the request's last message the last of `merged`, or throws if that would drop a turn. */
function place(merged: UIMessage[], { messages, dropsLaterTurns }: Question): UIMessage[] {
  const last = messages.at(-1)
  if (!last) return merged
  const index = merged.findIndex(({ id }) => id === last.id)
  const upToLast = index < 0 ? [...merged, last] : merged.slice(0, index + 1)
  const later = index < 0 ? [] : merged.slice(index + 1)
  if (last.role === "assistant") {
    // Its tool results are saved anyway.
    if (index >= 0 && requestKey(upToLast) !== requestKey(messages)) throw abortError()
    if (index < 0 || later.length > 0) throw new Error(CHANGED_ELSEWHERE)
  } else if (!dropsLaterTurns && later.some(({ role }, at) => at > 0 || role !== "assistant")) {
    throw new Error(CHANGED_ELSEWHERE)
  }
  return withLastState(upToLast, "complete")
}
