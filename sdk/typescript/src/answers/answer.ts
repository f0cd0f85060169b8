/** The answer of a language model as one JSON stream: a start, tokens, and an end. */

import type { Bucket } from "../bucket.js"
import { ignore, STREAM_ENDED } from "../errors.js"
import type { Stream } from "../stream.js"
import { type End, type EndReason, relay, type Source, withGrace } from "./relay.js"

export type { EndReason }

export type AnswerEvent = { type: "start" } | { type: "token"; text: string } | End

/**
 * Writes an answer to an empty stream, and closes it. Throws `Conflict` if another writer has
 * started. If `tokens` throws, the answer ends with `error`, and the error is thrown again.
 * If `tokens` is a function, it gets a signal that is aborted when the answer ends.
 */
export function writeAnswer(
  stream: Stream<AnswerEvent>,
  tokens: Source<string> | ((signal: AbortSignal) => Source<string>),
  { signal }: { signal?: AbortSignal } = {},
): Promise<"complete" | "stopped"> {
  const answer = stream.withIncarnation()
  return withGrace(signal, stream.retryForMs, async (abandon) => {
    await answer.append([{ type: "start" }], { expectOffset: "-1", signal: abandon })
    return relay(answer, {
      source: typeof tokens === "function" ? tokens : () => tokens,
      toEvent: (text): AnswerEvent => ({ type: "token", text }),
      signal,
      abandon,
    })
  })
}

/** Ends an answer from any process. Its `writeAnswer` returns within two seconds. */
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
