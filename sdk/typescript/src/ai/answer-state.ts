/** How an answer has ended, as the member `answerState` of its message's metadata. */

import type { UIMessage } from "ai"

/** How an answer has ended. It is `interrupted` if its backend has died or was drained. */
export type AnswerState = "complete" | "stopped" | "failed" | "interrupted"

/**
 * How the answer in this message has ended. If it ended before its first part, its question has the
 * state. Any other message is `complete`, even a running answer: the chat's `status` shows that.
 */
export function answerState({ metadata }: UIMessage): AnswerState {
  return (metadata as { answerState?: AnswerState } | undefined)?.answerState ?? "complete"
}

/** The state `complete` leaves no trace. */
export function withState(message: UIMessage, state: AnswerState): UIMessage {
  const given = message.metadata ?? {}
  if (answerState(message) === state || typeof given !== "object" || Array.isArray(given)) {
    return message
  }
  const { answerState: _, ...others } = given as Record<string, unknown>
  const metadata = state === "complete" ? others : { ...others, answerState: state }
  return { ...message, metadata: Object.keys(metadata).length > 0 ? metadata : undefined }
}

export function withLastState(messages: UIMessage[], state: AnswerState): UIMessage[] {
  return messages.map((one, index) => (index < messages.length - 1 ? one : withState(one, state)))
}
