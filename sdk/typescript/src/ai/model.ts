/** The chunks of the application's model, and the wait for its end. */

import type { UIMessageChunk } from "ai"
import { sleep } from "../signals.js"
import { within } from "./within.js"

/** After an abort, the AI SDK's stream has this long to confirm it by a chunk. */
const CONFIRMATION_MS = 1000
/** The limit on the application's `onFinish` after a stop. */
const FINISH_MS = 30_000

/** The chunks of an answer, such as the result of `toUIMessageStream`. */
export type Chunks =
  AsyncIterable<UIMessageChunk> | Iterable<UIMessageChunk> | ReadableStream<UIMessageChunk>

type Step = IteratorResult<UIMessageChunk, unknown>

export class ModelOutput {
  readonly #open: () => Chunks | PromiseLike<Chunks>
  readonly #answerId: string
  readonly #continuedId?: string
  #items?: AsyncIterator<UIMessageChunk> | Iterator<UIMessageChunk>
  #isStream = false
  #step?: Promise<Step>

  constructor(open: () => Chunks | PromiseLike<Chunks>, answerId: string, continuedId?: string) {
    this.#open = open
    this.#answerId = answerId
    this.#continuedId = continuedId
  }

  /** Without an id from the server, each tab would give the message another one. */
  async *chunks(): AsyncGenerator<UIMessageChunk> {
    for (let isFirst = true; ; isFirst = false) {
      const { done, value: chunk } = await this.#next()
      if (done) return
      const isStart = isFirst && chunk.type === "start"
      const messageId = this.#continuedId || (isStart && chunk.messageId) || this.#answerId
      if (isFirst && !isStart) yield { type: "start", messageId }
      yield isStart ? { ...chunk, messageId } : chunk
    }
  }

  /**
   * Resolves when the application's code has ended. Call it after the abort of the model. The SDK
   * calls `onFinish` at the end of its stream, and a cancellation would not wait for that.
   */
  async finish(): Promise<void> {
    await within(FINISH_MS, this.#readToEnd()).catch(() => {})
  }

  async #readToEnd() {
    // A generator gets no further step, since that could run a tool.
    const deadline = performance.now() + (this.#isStream ? CONFIRMATION_MS : 0)
    let isConfirmed = false
    for (let next = this.#step; next; next = this.#next()) {
      const isLimited: boolean = this.#isStream && !isConfirmed
      const step: Step | undefined = await (isLimited
        ? within(deadline - performance.now(), next)
        : next)
      if (step?.done) return
      isConfirmed ||= step?.value.type === "abort" || step?.value.type === "finish"
      if (!isConfirmed && (!step || performance.now() >= deadline)) break
    }
    await this.#items?.return?.()
    // The cancellation has started `onFinish`, whose end nothing reports.
    if (this.#isStream) await sleep(CONFIRMATION_MS)
  }

  #next(): Promise<Step> {
    const next = async () => {
      this.#items ??= this.#iterate(await this.#open())
      return this.#items.next()
    }
    this.#step = next()
    return this.#step
  }

  #iterate(chunks: Chunks): AsyncIterator<UIMessageChunk> | Iterator<UIMessageChunk> {
    if (!("getReader" in chunks)) {
      return Symbol.asyncIterator in chunks
        ? chunks[Symbol.asyncIterator]()
        : chunks[Symbol.iterator]()
    }
    this.#isStream = true
    const reader = chunks.getReader()
    return {
      next: () => reader.read() as Promise<Step>,
      return: () => reader.cancel().then(() => ({ done: true, value: undefined })),
    }
  }
}
