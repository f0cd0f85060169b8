/**
 * The timeouts and the cancellation of one request. It adds no listener to its own signal, and does
 * not abort a complete response: both are slow in Node.js.
 */

import { ForeignResponse, Timeout, unreachable } from "../errors.js"
import { hasNodeFetch, needsEndOfBody } from "../runtime.js"
import { onAbort, standardController, timerMs } from "../signals.js"
import { frameworkSignalIn } from "./framework-signals.js"

export interface TransferOptions {
  timeoutMs: number
  firstChunkMs?: number
  /** Called if the response shows whether `fetch` streams bodies. */
  onBody: (isStreamed: boolean) => void
  onTimeout?: () => void
  /** Has a function that breaks the connection, for as long as that is open. */
  openRequests?: Set<() => void>
}

export class Transfer {
  readonly #controller = standardController()
  readonly signal = this.#controller.signal
  readonly #options: TransferOptions
  readonly #stopListening?: () => void
  #limitMs: number
  /** Ends the current wait. There is one at a time. */
  #interrupt?: (reason: unknown) => void

  constructor(parent: AbortSignal | null | undefined, options: TransferOptions) {
    this.#options = options
    this.#limitMs = Math.min(options.firstChunkMs ?? Infinity, options.timeoutMs)
    options.openRequests?.add(this.cancel)
    this.#stopListening = onAbort(parent, () => this.#abort(parent?.reason))
  }

  readonly cancel = (): void => this.#abort()

  /** Fails at the timeout or a cancellation, even if `step` ignores the signal. */
  readonly timed = async <T>(step: Promise<T>, extraMs = 0, ms = this.#limitMs): Promise<T> => {
    const timer = setTimeout(this.#timeOut, timerMs(ms + extraMs))
    try {
      return await new Promise<T>((resolve, reject) => {
        this.#interrupt = reject
        step.then(resolve, reject)
        this.signal.throwIfAborted()
      })
    } catch (cause) {
      this.cancel()
      if (cause instanceof ForeignResponse) throw cause
      throw frameworkSignalIn(cause) ?? unreachable(cause)
    } finally {
      this.#interrupt = undefined
      clearTimeout(timer)
    }
  }

  async *chunks(
    reader: ReadableStreamDefaultReader<Uint8Array>,
    headers: Headers,
  ): AsyncGenerator<Uint8Array, void> {
    let missingBytes = bodyLength(headers)
    try {
      // The end of a body is slow to read in Node.js, and most writes get nothing else.
      while (missingBytes !== 0 || !hasNodeFetch()) {
        const { done, value } = await this.timed(reader.read())
        missingBytes = done ? 0 : missingBytes - value.length
        if (done) return
        this.#limitMs = this.#options.timeoutMs
        yield value
      }
    } finally {
      if (missingBytes === 0 && !needsEndOfBody) this.#release()
      else this.cancel()
    }
  }

  /** Reads a body that is not a stream. */
  async *wholeBody(response: Response): AsyncGenerator<Uint8Array, void> {
    const bytes = new Uint8Array(await this.timed(response.arrayBuffer()))
    this.#release()
    if (bytes.length === 0) return
    this.#options.onBody(false)
    yield bytes
  }

  readonly #timeOut = (): void => {
    this.#abort(new Timeout())
    this.#options.onTimeout?.()
  }

  #abort(reason?: unknown): void {
    this.#release()
    this.#controller.abort(reason)
    this.#interrupt?.(this.signal.reason)
  }

  #release(): void {
    this.#stopListening?.()
    this.#options.openRequests?.delete(this.cancel)
  }
}

/** Returns NaN if the headers do not show the length. */
function bodyLength(headers: Headers): number {
  return headers.has("content-encoding") ? NaN : Number(headers.get("content-length") ?? NaN)
}
