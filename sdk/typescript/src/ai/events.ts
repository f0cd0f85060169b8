/** What the stream of an answer holds, and the messages that it stands for. */

import type { UIMessage, UIMessageChunk } from "ai"
import type { End } from "../answers/relay.js"
import type { Stream } from "../stream.js"
import { type AnswerState, withLastState } from "./answer-state.js"
import { apply, type Change } from "./changes.js"
import { joinDeltas, toMessage } from "./chunks.js"

/**
 * A message in the stream of an answer.
 * `start` has the whole conversation up to the question, so the newest answer is all a page needs.
 * `changes` are those that pages make while the answer runs.
 */
export type ChatEvent =
  | { type: "start"; messages: UIMessage[]; version?: number }
  | { type: "chunk"; chunk: UIMessageChunk }
  | { type: "changes"; changes: Change[] }
  | { type: "heartbeat" }
  | End

/** Answers without a version get no `answerState`, so that they load as they always did. */
export const VERSION = 2

/** A chat, with as much of its current answer as is stored. */
export interface StoredChat {
  /** The key of the request that the answer belongs to. It is missing without an answer. */
  request?: string
  /** The conversation up to the question. */
  asked: UIMessage[]
  /** The conversation with the answer, before any change. */
  original: UIMessage[]
  /** What pages have changed since the question. */
  changes: Change[]
  /** `original` with the `changes`. */
  messages: UIMessage[]
  /** How the answer has ended. It is missing while the answer runs. */
  state?: AnswerState
}

const ENDS: Record<End["reason"], UIMessageChunk[]> = {
  complete: [],
  stopped: [{ type: "abort" }],
  error: [{ type: "error", errorText: "The answer has failed." }],
  interrupted: [{ type: "error", errorText: "The answer was interrupted." }],
}

/** Joins the deltas, since `useChat` copies the message for each chunk. */
export function toChunks(events: ChatEvent[]): UIMessageChunk[] {
  return joinDeltas(
    events.flatMap((event) => {
      if (event.type === "end") return ENDS[event.reason]
      return event.type === "chunk" ? [event.chunk] : []
    }),
  )
}

export function changesOf(events: ChatEvent[]): Change[] {
  return events.flatMap((event) => (event.type === "changes" ? event.changes : []))
}

export async function readAll<T>(stream: Stream<T>): Promise<T[]> {
  const batches = []
  for await (const { messages } of stream.read()) batches.push(messages)
  return batches.flat()
}

/** `events` belong to the current answer, and `later` has the changes since its end. */
export async function toStoredChat(events: ChatEvent[], later: Change[]): Promise<StoredChat> {
  const start = events[0]
  const end = events.at(-1)
  const changes = [...changesOf(events), ...later]
  if (start?.type !== "start") {
    return { asked: [], original: [], changes, messages: apply([], changes) }
  }
  const asked = withLastState(start.messages, "complete")
  const chunks = toChunks(events)
  const continued = continuedMessage(asked)
  const last = await toMessage(chunks, continued)
  const earlier = continued ? asked.slice(0, -1) : asked
  // Models refuse a conversation with an empty message.
  const messages = last.parts.length > 0 ? [...earlier, last] : earlier
  const state = end?.type === "end" ? stateOf(end, chunks) : undefined
  const original = start.version && state ? withLastState(messages, state) : messages
  const request = requestKey(asked)
  return { request, asked, original, changes, messages: apply(original, changes), state }
}

/** The SDK reports most failures of a model by a chunk, and then ends its stream as usual. */
export function stateOf({ reason }: End, chunks: UIMessageChunk[]): AnswerState {
  if (reason === "interrupted") return reason
  const isError = (chunk: UIMessageChunk) =>
    chunk.type === "error" || (chunk.type === "finish" && chunk.finishReason === "error")
  if (reason === "error" || chunks.some(isError)) return "failed"
  const isStopped = reason === "stopped" || chunks.some(({ type }) => type === "abort")
  return isStopped ? "stopped" : "complete"
}

/** After tool results or approvals from the page, the model goes on with its last message. */
export function continuedMessage(messages: UIMessage[]): UIMessage | undefined {
  const last = messages.at(-1)
  return last?.role === "assistant" ? last : undefined
}

/**
 * Names a request by its last message. It is the same in each tab, even if their tools have
 * returned different results. The Python package computes the same.
 */
export function requestKey(messages: UIMessage[]): string {
  const continued = continuedMessage(messages)
  if (!continued) return `${messages.at(-1)?.id ?? ""}/`
  return `${continued.id}/${continued.parts.filter(({ type }) => type !== "step-start").length}`
}
