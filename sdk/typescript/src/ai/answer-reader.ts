/** Follows one answer for `useChat`, and notices when its writer has died. */

import type { UIMessageChunk } from "ai"
import { hasCode, hasStatus, STREAM_ENDED } from "../errors.js"
import { followAcrossRedactions } from "../read/redactions.js"
import { abortError, childController, onAbort } from "../signals.js"
import type { AnswerAddress, Backend } from "./backend.js"
import type { Change } from "./changes.js"
import { type ChatEvent, changesOf, continuedMessage, toChunks } from "./events.js"
import { pacer } from "./pace.js"

/** A living writer appends at least every two seconds. */
const MAX_SILENCE_MS = 10_000
/** A full bucket refuses each report of a silent answer, but a single refusal can come from a deploy. */
const MAX_REFUSED_REPORTS = 2

export interface ReadingOptions {
  signal?: AbortSignal
  /** `useChat` builds the message from these chunks alone. */
  isResume?: boolean
  /** The events before the offset of the address. */
  earlier?: ChatEvent[]
  /** Called before `useChat` gets the chunk. */
  onChunk?(chunk: UIMessageChunk): void
  /** Gets what pages have changed, after `useChat` has processed the chunks before that. */
  onChanges?(changes: Change[]): Promise<void>
  /** Called once: when `useChat` has processed its last chunk, before it calls `onFinish`. */
  onEnd?(): void
}

export function readAnswer(
  backend: Backend,
  answer: AnswerAddress,
  options: ReadingOptions,
): ReadableStream<UIMessageChunk> {
  const reading = childController(options.signal)
  const { signal } = reading
  onAbort(signal, () => options.onEnd?.())
  const batches = after(options.earlier ?? [], follow(backend, answer, signal))
  const chunks = chunksOf(batches, pacer(signal), options)
  async function pull(controller: ReadableStreamDefaultController<UIMessageChunk>) {
    try {
      const { value: chunk } = await chunks.next()
      if (signal.aborted || chunk?.type === "abort") throw stopped()
      if (chunk) {
        options.onChunk?.(chunk)
        return controller.enqueue(chunk)
      }
      controller.close()
    } catch (error) {
      controller.error(signal.aborted ? stopped() : error)
    }
    reading.abort()
  }
  // Without a queue, `pull` is called only when `useChat` has processed the previous chunk.
  return new ReadableStream({ pull, cancel: () => reading.abort() }, { highWaterMark: 0 })
}

/** After this error `useChat` is ready. After a regular end it might also send the next request. */
const stopped = () => abortError("The answer was stopped.")

async function* after(earlier: ChatEvent[], batches: AsyncIterable<ChatEvent[]>) {
  yield earlier
  yield* batches
}

async function* chunksOf(
  batches: AsyncIterable<ChatEvent[]>,
  pace: () => Promise<void>,
  { isResume = false, onChanges }: ReadingOptions,
): AsyncGenerator<UIMessageChunk, void> {
  let wouldReplace = false
  for await (const events of batches) {
    const [first] = events
    if (first?.type === "start") wouldReplace = isResume && !!continuedMessage(first.messages)
    for (const chunk of toChunks(events)) {
      await pace()
      // With its id, the rest of a message would replace the parts that the page has.
      yield wouldReplace && chunk.type === "start" ? { ...chunk, messageId: undefined } : chunk
    }
    for (const changes of byUpdate(changesOf(events))) {
      await pace()
      await onChanges?.(changes)
    }
  }
}

/** Each tool result is one update of the page. All other changes together are another. */
function byUpdate(changes: Change[]): Change[][] {
  const results = changes.filter(({ type }) => type === "result").map((result) => [result])
  const others = changes.filter(({ type }) => type !== "result")
  return others.length > 0 ? [...results, others] : results
}

/** An answer that is deleted meanwhile ends as `stopped`. */
export async function* follow(
  backend: Backend,
  answer: AnswerAddress,
  signal: AbortSignal,
): AsyncGenerator<ChatEvent[], void> {
  const reading = childController(signal)
  let timer: ReturnType<typeof setInterval> | undefined
  const unwatch = () => clearInterval(timer)
  const watch = (offset: string) => {
    unwatch()
    let refusals = 0
    const onFailure = (cause: unknown) => {
      if (hasStatus(cause, 0) || ++refusals < MAX_REFUSED_REPORTS) return
      reading.abort(new Error("The answer is silent, and the backend cannot end it.", { cause }))
    }
    const report = () => backend.reportSilence(answer, offset, reading.signal).catch(onFailure)
    if (!reading.signal.aborted) timer = setInterval(report, MAX_SILENCE_MS)
  }
  onAbort(reading.signal, unwatch)
  // While the server cannot be reached, the writer is silent too. The next batch restarts the timer.
  const options = { offset: answer.offset, signal: reading.signal, onState: unwatch }
  try {
    const batches = followAcrossRedactions(backend.events(answer).endpoint, options)
    for await (const { messages, offset } of batches) {
      watch(offset)
      yield messages
    }
    reading.signal.throwIfAborted()
  } catch (error) {
    if (!hasCode(error, ...STREAM_ENDED)) throw error
    yield [{ type: "end", reason: "stopped" }]
  } finally {
    reading.abort()
  }
}
