/** The answer of a language model as one JSON stream: a start, tokens, and an end. */

import { ignore } from "../errors.js"
import type { Stream } from "../stream.js"
import { append } from "../write/append.js"
import { drainable } from "./drain.js"
import { EmojiJoiner } from "./emojis.js"
import { Heartbeat } from "./heartbeat.js"
import { type End, type EndReason, relay, withGrace } from "./relay.js"
import type { Source } from "./source.js"

export { drainAnswers } from "./drain.js"
export { finishInterrupted } from "./interrupted.js"
export type { EndReason }

/** A message in the stream of a plain answer. */
export type AnswerEvent = { type: "start" } | { type: "token"; text: string } | End

/**
 * Writes an answer to an empty stream, and closes it. Throws `Conflict` if another writer has
 * started. If `tokens` throws, the answer ends with `error`, and the error is thrown again.
 * If `tokens` is a function, it gets a signal that is aborted when the answer ends.
 * After a stop, the call waits up to two seconds for the `finally` of `tokens`.
 *
 * @example
 * ```ts
 * import { type AnswerEvent, writeAnswer } from "headwater-client"
 *
 * const answer = await bucket.stream<AnswerEvent>("answer-1").create()
 * await writeAnswer(answer, ["It is ", "shipped."])
 * ```
 */
export function writeAnswer(
  stream: Stream<AnswerEvent>,
  tokens: Source<string> | ((signal: AbortSignal) => Source<string>),
  { signal }: { signal?: AbortSignal } = {},
): Promise<"complete" | "stopped"> {
  const answer = stream.withIncarnation()
  const heartbeat = new Heartbeat(answer.endpoint)
  const emojis = new EmojiJoiner()
  return drainable(stream, signal, (stop) =>
    withGrace(stop, stream.retryForMs, async (abandon) => {
      const { endpoint } = answer
      const request = { expectOffset: "-1", signal: abandon, isLongLived: true }
      await append(endpoint, [endpoint.codec.encode({ type: "start" })], request)
      return relay(answer, {
        source: typeof tokens === "function" ? tokens : () => tokens,
        lacksSignal: typeof tokens !== "function",
        toEvent: (text): AnswerEvent => ({ type: "token", text: emojis.join(text) }),
        takeRest: () => emojis.takeRest(),
        onStart: (countStored) => heartbeat.start(countStored),
        signal: stop,
        abandon,
      }).finally(() => heartbeat.stop())
    }),
  )
}

/** Ends an answer from any process. Its `writeAnswer` ends the model within two seconds. */
export async function stopAnswer(stream: Stream<AnswerEvent>): Promise<void> {
  await stream.unordered.close({ type: "end", reason: "stopped" }).catch(ignore("STREAM_CLOSED"))
}
