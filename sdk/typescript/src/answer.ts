/** The answer of a language model as one JSON stream: a start, tokens, and an end. */

import type { Bucket } from "./bucket.js"
import { hasCode, ignore, STREAM_ENDED } from "./errors.js"
import type { Stream } from "./stream.js"

export type EndReason = "complete" | "stopped" | "error" | "interrupted"

export type AnswerEvent =
  { type: "start" } | { type: "token"; text: string } | { type: "end"; reason: EndReason }

/**
 * Writes an answer to an empty stream, and closes it. Throws `Conflict` if another writer has
 * started. If `tokens` throws, the answer ends with `error`, and the error is thrown again.
 */
export async function writeAnswer(
  stream: Stream<AnswerEvent>,
  tokens: AsyncIterable<string> | Iterable<string>,
  { signal }: { signal?: AbortSignal } = {},
): Promise<"complete" | "stopped"> {
  const answer = stream.withIncarnation()
  try {
    await answer.append([{ type: "start" }], { expectOffset: "-1" })
    return await writeTokens(answer, tokens, signal)
  } catch (error) {
    if (hasCode(error, "STREAM_CLOSED")) return "stopped"
    throw error
  }
}

async function writeTokens(
  stream: Stream<AnswerEvent>,
  tokens: AsyncIterable<string> | Iterable<string>,
  signal?: AbortSignal,
) {
  const writer = stream.writer({ retryForMs: Infinity })
  let reason: EndReason = "error"
  try {
    for await (const text of tokens) {
      signal?.throwIfAborted()
      writer.append({ type: "token", text })
    }
    signal?.throwIfAborted()
    reason = "complete"
  } catch (error) {
    if (!signal?.aborted) throw error
    reason = "stopped"
  } finally {
    await writer.flush()
    await stream.close({ type: "end", reason })
  }
  return reason
}

/** Ends an answer from any process. `writeAnswer` returns after its next append is refused. */
export async function stopAnswer(stream: Stream<AnswerEvent>): Promise<void> {
  await stream.close({ type: "end", reason: "stopped" }).catch(ignore("STREAM_CLOSED"))
}

/** Ends all started, open answers whose ids begin with `prefix`. Call it when the writer starts. */
export async function finishInterrupted(bucket: Bucket, prefix: string): Promise<void> {
  if (typeof prefix !== "string") throw new TypeError("finishInterrupted needs a prefix")
  const end: AnswerEvent = { type: "end", reason: "interrupted" }
  for await (const { id, closed, offset, incarnation } of bucket.list({ prefix })) {
    if (closed || Number(offset) === 0) continue
    const answer = bucket.stream(id).withIncarnation(incarnation)
    await answer.close(end).catch(ignore("STREAM_CLOSED", ...STREAM_ENDED))
  }
}
