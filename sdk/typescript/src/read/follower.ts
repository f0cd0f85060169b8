/** The queue of one reader on a shared connection. */

import type { Entry } from "./entry.js"

const MAX_QUEUE_BYTES = 1 << 20
/** A reader that takes no batch for so long may be abandoned, and must not hold the connection. */
const MAX_IDLE_MS = 5000

export class Follower {
  /** Whether an entry with an error has released it. */
  hasFailed = false
  readonly #queue: Entry[] = []
  readonly #onRelease: () => void
  readonly #onRetry?: (error: unknown) => void
  /** The offsets behind the last queued entry, and behind the last taken one. */
  #queued: number
  #taken: number
  /** Whether the reader knows that it is connected and at the tail. */
  #isCurrent = true
  #isReleased = false
  #takenAt = performance.now()
  #wake?: () => void

  constructor(offset: string, onRelease: () => void, onRetry?: (error: unknown) => void) {
    this.#queued = this.#taken = Number(offset)
    this.#onRelease = onRelease
    this.#onRetry = onRetry
  }

  get isIdle(): boolean {
    return !this.#wake && performance.now() - this.#takenAt > MAX_IDLE_MS
  }

  /** Takes an entry that begins at `start`, if that fits this reader's offset. */
  offer(entry: Entry, start: string): void {
    const end = Number(entry.next_offset)
    if (end < this.#queued) return
    const isNew = end > this.#queued
    const isFull = this.#queued - this.#taken > MAX_QUEUE_BYTES
    if (isFull || (isNew && Number(start) !== this.#queued)) {
      this.release()
    } else if (isNew || entry.closed || !this.#isCurrent) {
      this.#queue.push(isNew ? entry : { ...entry, messages: [], times: entry.times && [] })
      this.#queued = end
      this.#isCurrent = entry.up_to_date !== false
      if (entry.closed) this.release()
      this.#wake?.()
    }
  }

  reportRetry(error: unknown): void {
    this.#isCurrent = false
    try {
      this.#onRetry?.(error)
    } catch {
      // The reader's own request calls it again, so that its exception fails no other reader.
      this.release()
    }
  }

  /** Leaves the connection. Queued entries are still yielded. */
  readonly release = (): void => {
    this.#isReleased = true
    this.#onRelease()
    this.#wake?.()
  }

  async *entries(signal?: AbortSignal): AsyncGenerator<Entry, void> {
    while (!signal?.aborted) {
      const entry = this.#queue.shift()
      if (entry) {
        this.#taken = Number(entry.next_offset)
        this.#takenAt = performance.now()
        yield entry
      } else if (this.#isReleased) {
        return
      } else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
        this.#wake = undefined
      }
    }
  }
}
