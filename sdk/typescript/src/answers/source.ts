/** Reads the output of a model or an agent, and waits for the end of its code. */

import { withDeadline } from "../deadline.js"
import { unlessAborted } from "../signals.js"

/** How long the `finally` of a stopped source is awaited. */
const CLEANUP_MS = 2000
/** The bounds of one pause after a source has blocked the event loop. */
const MIN_PAUSE_MS = 10
const MAX_PAUSE_MS = 500

/** The output of a model or an agent. */
export type Source<T> = AsyncIterable<T> | Iterable<T>

const isAsync = <T>(source: Source<T>): source is AsyncIterable<T> =>
  Symbol.asyncIterator in Object(source)

export function iteratorOf<T>(source: Source<T>): AsyncIterator<T> | Iterator<T> {
  return isAsync(source) ? source[Symbol.asyncIterator]() : source[Symbol.iterator]()
}

export class SourceReader {
  readonly #signal: AbortSignal
  readonly #flush: () => Promise<unknown>
  /** The time for which the source has blocked the event loop, minus the time of the pauses. */
  #blockedMs = 0
  #cleanup?: Promise<unknown>

  /** `flush` waits until the items so far are stored. */
  constructor(signal: AbortSignal, flush: () => Promise<unknown>) {
    this.#signal = signal
    this.#flush = flush
  }

  /** Ends at the abort, even if the source is silent. */
  async *read<T>(source: Source<T>): AsyncGenerator<T, void> {
    const items = iteratorOf(source)
    // A synchronous generator can block right after its first item.
    if (!isAsync(source) && !Array.isArray(source)) this.#blockedMs = MAX_PAUSE_MS
    try {
      for (;;) {
        this.#signal.throwIfAborted()
        const calledAt = performance.now()
        const step = Promise.resolve(items.next())
        this.#blockedMs = Math.min(this.#blockedMs + performance.now() - calledAt, MAX_PAUSE_MS)
        const { done, value } = await unlessAborted(step, this.#signal)
        if (done) return
        yield value
        if (this.#blockedMs >= MIN_PAUSE_MS) await this.#pause()
      }
    } finally {
      this.#cleanup = Promise.resolve(items.return?.()).catch(() => {})
    }
  }

  /** The wait is limited, because a generator that ignores its signal ends only at a `yield`. */
  async waitForCleanup(): Promise<void> {
    if (this.#cleanup) await waitAtMost(CLEANUP_MS, this.#cleanup)
  }

  /**
   * While a source blocks the event loop, no item is sent and no stop arrives. The pauses let both
   * happen, and together take no longer than the blocks.
   */
  async #pause(): Promise<void> {
    const pausedAt = performance.now()
    await waitAtMost(this.#blockedMs, this.#flush(), this.#signal)
    this.#blockedMs -= performance.now() - pausedAt
  }
}

async function waitAtMost(ms: number, step: Promise<unknown>, signal?: AbortSignal): Promise<void> {
  await withDeadline(ms, signal, (deadline) => unlessAborted(step, deadline)).catch(() => {})
}
