// The chunks of answers, and chats that store them.

import { randomUUID } from "node:crypto"
import { ChatStore } from "headwater-client/ai"
import { range } from "./support.mjs"

/** The request for `respond`, where a test's `authorize` admits everybody. */
export const POST = new Request("http://127.0.0.1/chat", { method: "POST" })
export const QUESTION = { id: "q", role: "user", parts: [{ type: "text", text: "Hi" }] }

/** The chunks of one part, by its kind. */
export const PARTS = {
  text: (id, count) => streamed("text", id, count),
  reasoning: (id, count) => streamed("reasoning", id, count),
  tool: (toolCallId, count) => [
    { type: "tool-input-start", toolCallId, toolName: "write" },
    ...['["', ...Array(count).fill("x = 1;\\n"), '"]'].map((inputTextDelta) => ({
      type: "tool-input-delta",
      toolCallId,
      inputTextDelta,
    })),
    { type: "tool-input-available", toolCallId, toolName: "write", input: [count] },
  ],
  output: (toolCallId, count) => [
    { type: "tool-input-available", toolCallId, toolName: "run", input: "x".repeat(count) },
    ...range(count).map((output) => ({ type: "tool-output-available", toolCallId, output })),
  ],
  data: (id, count) => range(count).map((data) => ({ type: "data-progress", id, data })),
  source: (sourceId) => [{ type: "source-url", sourceId, url: "https://example.com" }],
  metadata: (name) => [{ type: "message-metadata", messageMetadata: { [name.length]: name } }],
}

function streamed(kind, id, count) {
  const deltas = Array(count).fill({ type: `${kind}-delta`, id, delta: "x = 1;\n" })
  return [{ type: `${kind}-start`, id }, ...deltas, { type: `${kind}-end`, id }]
}

/** Stores a chat as version 0.2.0 did, and returns a function that loads it. */
export async function storeOldChat(client, messages, chunks, reason = "complete") {
  const [bucket, id, answer] = [client.bucket("demo"), randomUUID(), "0".repeat(24)]
  const stream = await bucket.stream(`answer-${id}.${answer}`).create()
  const events = chunks.map((chunk) => ({ type: "chunk", chunk }))
  await stream.append([{ type: "start", messages }, ...events])
  await stream.close({ type: "end", reason })
  await (await bucket.stream(`chat-${id}`).create()).append([{ answer }])
  return () => new ChatStore(bucket).load(id)
}
