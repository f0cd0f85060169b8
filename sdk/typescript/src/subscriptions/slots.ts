/** How many streams of a pool a worker can take. */

import { unlessAborted } from "../signals.js"
import { afterPendingWork } from "./batched.js"

/** The server's limit for one claim. */
const MAX_CLAIMED = 500
/** A slot takes its next stream while the lease of the previous one is being ended. */
const LEASES_PER_SLOT = 2

export class Slots {
  readonly #count: number
  #busy = 0
  #leases = 0
  #onChange?: () => void

  constructor(count: number) {
    this.#count = count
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
  async use(run: (onHandled: () => void) => Promise<unknown>): Promise<void> {
    this.#busy++
    this.#leases++
    try {
      await run(() => {
        this.#busy--
        this.#onChange?.()
      })
    } finally {
      this.#leases--
      this.#onChange?.()
    }
  }

  get #free(): number {
    return Math.min(this.#count - this.#busy, LEASES_PER_SLOT * this.#count - this.#leases)
  }
}
