/** How many streams of a pool a worker can take. */

import { isTimeout } from "../errors.js"
import { unlessAborted } from "../signals.js"
import { afterPendingWork } from "./batched.js"
import type { HeldWake } from "./held-wake.js"

/** The server's limit for one claim. */
const MAX_CLAIMED = 500
/** A slot takes its next stream while the lease of the previous one is being ended. */
const LEASES_PER_SLOT = 2

export class Slots {
  readonly #concurrency: number
  /** The slots in use. They are fewer after leases have run out. */
  #count: number
  #busy = 0
  #leases = 0
  #onChange?: () => void

  constructor(concurrency: number) {
    this.#concurrency = concurrency
    this.#count = concurrency
  }

  /** Waits for a free slot, and returns the limit for a claim. */
  async free(signal: AbortSignal): Promise<number> {
    while (this.#free < 1) {
      const changed = new Promise<void>((resolve) => {
        this.#onChange = resolve
      })
      // Slots that become free together share a claim.
      await unlessAborted(changed, signal).then(afterPendingWork)
    }
    return Math.min(this.#free, MAX_CLAIMED)
  }

  /** `run` calls its argument once, when it no longer needs the slot. */
  async use(wake: HeldWake, run: (onHandled: () => void) => Promise<boolean>): Promise<void> {
    const half = Math.ceil(this.#count / 2)
    this.#busy++
    this.#leases++
    try {
      const hasSucceeded = await run(() => {
        // Too many handlers may have blocked the event loop one after another.
        if (isTimeout(wake.loss)) this.#count = Math.min(this.#count, half)
        this.#busy--
        this.#onChange?.()
      })
      if (hasSucceeded && !wake.loss && this.#count < this.#concurrency) this.#count++
    } finally {
      this.#leases--
      this.#onChange?.()
    }
  }

  get #free(): number {
    return Math.min(this.#count - this.#busy, LEASES_PER_SLOT * this.#count - this.#leases)
  }
}
