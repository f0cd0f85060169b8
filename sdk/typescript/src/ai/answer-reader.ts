/** Follows one answer for `useChat`, and notices when its writer has died. */

import type { UIMessageChunk } from "ai"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { childController } from "../signals.js"
import type { AnswerAddress, Backend } from "./backend.js"
import { continuedMessage, toChunks } from "./events.js"

/** A living writer appends at least every two seconds. */
const MAX_SILENCE_MS = 10_000

export interface AnswerReading {
  chunks: ReadableStream<UIMessageChunk>
  /** Resolves when no more chunks follow. */
  ended: Promise<void>
}

/** With `isResume`, `useChat` builds the message from these chunks alone. */
export function readAnswer(
  backend: Backend,
  answer: AnswerAddress,
  { signal, isResume }: { signal?: AbortSignal; isResume?: boolean },
): AnswerReading {
  const reading = childController(signal)
  let isCancelled = false
  let ended = Promise.resolve()
  let failure: { error: unknown } | undefined
  // An error drops the queued chunks, so it waits until they are read.
  const failIfDrained = (controller: ReadableStreamDefaultController) => {
    if (failure && controller.desiredSize === 1) controller.error(failure.error)
  }
  const chunks = new ReadableStream<UIMessageChunk>({
    start(controller) {
      const pump = async () => {
        for await (const chunk of follow(backend, answer, reading.signal, isResume)) {
          if (chunk.type === "abort") throw stopped()
          controller.enqueue(chunk)
        }
        if (reading.signal.aborted) throw stopped()
        controller.close()
      }
      ended = pump()
        .catch((error) => {
          failure = { error }
          if (!isCancelled) failIfDrained(controller)
        })
        .finally(() => reading.abort())
    },
    pull: failIfDrained,
    cancel() {
      isCancelled = true
      reading.abort()
    },
  })
  return { chunks, ended }
}

/** After this error `useChat` is ready. After a regular end it might also send the next request. */
const stopped = () => new DOMException("The answer was stopped.", "AbortError")

async function* follow(
  backend: Backend,
  answer: AnswerAddress,
  signal: AbortSignal,
  isResume = false,
): AsyncGenerator<UIMessageChunk, void> {
  let timer: ReturnType<typeof setInterval> | undefined
  const watch = (offset: string) => {
    clearInterval(timer)
    const report = () => backend.reportSilence(answer, offset, signal).catch(() => {})
    timer = setInterval(report, MAX_SILENCE_MS)
  }
  // While the server cannot be reached, the writer is silent too. The next batch restarts the timer.
  const options = { offset: answer.offset, signal, onState: () => clearInterval(timer) }
  let wouldReplace = false
  try {
    for await (const { messages: events, offset } of backend.events(answer).follow(options)) {
      watch(offset)
      const [first] = events
      if (first?.type === "start") wouldReplace = isResume && !!continuedMessage(first.messages)
      for (const chunk of toChunks(events)) {
        // With its id, the rest of a message would replace the parts that the page has.
        yield wouldReplace && chunk.type === "start" ? { ...chunk, messageId: undefined } : chunk
      }
    }
  } catch (error) {
    if (!hasCode(error, ...STREAM_ENDED)) throw error
    yield { type: "abort" }
  } finally {
    clearInterval(timer)
  }
}
