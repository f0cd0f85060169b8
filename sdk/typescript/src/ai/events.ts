/** What the stream of an answer holds, and the messages that it stands for. */

import { readUIMessageStream, type UIMessage, type UIMessageChunk } from "ai"
import type { End } from "../answers/relay.js"
import type { Stream } from "../stream.js"

/** `start` has the whole conversation up to the question, so the newest answer is all a page needs. */
export type ChatEvent =
  | { type: "start"; messages: UIMessage[] }
  | { type: "chunk"; chunk: UIMessageChunk }
  | { type: "heartbeat" }
  | End

/** The stream of a chat has one for each answer. The last one counts. */
export type Turn = { answer: string }

const ENDS: Record<End["reason"], UIMessageChunk[]> = {
  complete: [],
  stopped: [{ type: "abort" }],
  error: [{ type: "error", errorText: "The answer has failed." }],
  interrupted: [{ type: "error", errorText: "The answer was interrupted." }],
}

/** Joins consecutive deltas, since the AI SDK copies the message for each chunk. */
export function toChunks(events: ChatEvent[]): UIMessageChunk[] {
  const chunks: UIMessageChunk[] = []
  for (const event of events) {
    if (event.type === "end") chunks.push(...ENDS[event.reason])
    if (event.type !== "chunk") continue
    const [last, chunk] = [chunks.at(-1), event.chunk]
    if (isDelta(last) && isDelta(chunk) && last.type === chunk.type && last.id === chunk.id) {
      chunks[chunks.length - 1] = { ...last, ...chunk, delta: last.delta + chunk.delta }
    } else {
      chunks.push(chunk)
    }
  }
  return chunks
}

function isDelta(chunk?: UIMessageChunk) {
  return chunk?.type === "text-delta" || chunk?.type === "reasoning-delta"
}

/** The conversation, with as much of the answer as is stored. */
export async function readMessages(answer: Stream<ChatEvent>, signal?: AbortSignal) {
  const batches = []
  for await (const { messages } of answer.read({ signal })) batches.push(messages)
  const events = batches.flat()
  const messages = events[0]?.type === "start" ? events[0].messages : []
  const stream = new ReadableStream<UIMessageChunk>({
    start(controller) {
      for (const chunk of toChunks(events)) controller.enqueue(chunk)
      controller.close()
    },
  })
  const continued = continuedMessage(messages)
  let last = continued
  for await (const message of readUIMessageStream({ message: continued, stream })) last = message
  const earlier = continued ? messages.slice(0, -1) : messages
  // Models refuse a conversation with an empty message.
  return last?.parts.length ? [...earlier, last] : earlier
}

/** After tool results or approvals from the page, the model goes on with its last message. */
export function continuedMessage(messages: UIMessage[]): UIMessage | undefined {
  const last = messages.at(-1)
  return last?.role === "assistant" ? last : undefined
}
