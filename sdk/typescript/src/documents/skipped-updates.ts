/**
 * The updates that a client could not apply. Its snapshots lack them, but another client, such as
 * a newer version, may understand them. So each snapshot appends them again.
 */

import { bytesOf } from "./sizes.js"

const MAX_SKIPPED_BYTES = 1 << 20

export class SkippedUpdates<T> {
  readonly #byContent = new Map<string, T>()
  #bytes = 0

  /** Returns false for a copy of an update that was already skipped. */
  add(update: T): boolean {
    const bytes = bytesOf(update)
    if (bytes.length > MAX_SKIPPED_BYTES) {
      this.#bytes += bytes.length
      return true
    }
    const content = bytes.join()
    if (this.#byContent.has(content)) return false
    this.#bytes += bytes.length
    // A view would keep its whole response in memory.
    const copy = update instanceof Uint8Array ? (new Uint8Array(update) as T) : update
    if (this.#bytes <= MAX_SKIPPED_BYTES) this.#byContent.set(content, copy)
    return true
  }

  /** Throws if there were too many to keep. */
  all(): T[] {
    if (this.#bytes <= MAX_SKIPPED_BYTES) return [...this.#byContent.values()]
    const cause = `it could not apply more than ${MAX_SKIPPED_BYTES} bytes of updates`
    throw new Error(`this client publishes no snapshot, because ${cause}`)
  }
}
