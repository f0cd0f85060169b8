/** How many streams of a pool a worker can take. */

import { isTimeout } from "../errors.js"
import { unlessAborted } from "../signals.js"
import { afterPendingWork } from "./batched.js"
import type { HeldWake } from "./held-wake.js"

/** The server's limit for one claim. */
const MAX_CLAIMED = 500

/** A turn has its slot until its lease has ended. */
export class Slots {
  readonly #concurrency: number
  /** The slots in use. They are fewer after leases have run out. */
  #count: number
  #busy = 0
  #onFree?: () => void
  /** The calls of `reserve` that wait, and the end of the last one. */
  #contenders = 0
  #lastInLine: Promise<unknown> = Promise.resolve()

  constructor(concurrency: number) {
    this.#concurrency = concurrency
    this.#count = concurrency
  }

  /** Waits for a free slot, and returns the limit for a claim. */
  async free(signal: AbortSignal): Promise<number> {
    while (this.#busy >= this.#count) {
      const changed = new Promise<void>((resolve) => {
        this.#onFree = resolve
      })
      // Slots that become free together share a claim.
      await unlessAborted(changed, signal).then(afterPendingWork)
    }
    return Math.min(this.#count - this.#busy, MAX_CLAIMED)
  }

  /**
   * Like `free`, for the claims at so many `clusters`, which take turns. None gets more than its
   * share of all slots, because its response may never come.
   */
  reserve(signal: AbortSignal, clusters: number): Promise<number> {
    this.#contenders++
    const reserving = this.#lastInLine.then(async () => {
      const share = (await this.free(signal)) / this.#contenders--
      const count = Math.ceil(Math.min(share, this.#count / Math.max(clusters, 1)))
      this.#busy += count
      return count
    })
    this.#lastInLine = reserving.catch(() => {})
    return reserving
  }

  unreserve(count: number): void {
    this.#busy -= count
    if (this.#busy < this.#count) this.#onFree?.()
  }

  /** How many of the slots whose turns are about to end can take another stream. */
  refillable(ending: number): number {
    return ending - Math.max(this.#busy - this.#count, 0)
  }

  /** Returns the function that frees the slot. */
  take(wake: HeldWake): (hasSucceeded: boolean) => void {
    const half = Math.ceil(this.#count / 2)
    this.#busy++
    return (hasSucceeded) => {
      // Too many handlers may have blocked the event loop one after another.
      if (isTimeout(wake.loss)) this.#count = Math.min(this.#count, half)
      else if (hasSucceeded && !wake.loss && this.#count < this.#concurrency) this.#count++
      if (--this.#busy < this.#count) this.#onFree?.()
    }
  }
}
