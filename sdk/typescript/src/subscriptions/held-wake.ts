/** A wake for as long as a worker has its lease. */

import { Timeout, unreachable } from "../errors.js"
import { type HeldLease, heldLeases } from "../lease.js"
import { onAbort, standardController } from "../signals.js"

export class HeldWake implements HeldLease {
  readonly #cancellation = standardController()
  /** Aborts when the worker stops, or the lease is lost. */
  readonly signal = this.#cancellation.signal
  readonly writers: HeldLease["writers"] = new Set()
  /** The number of handlers that have not returned. */
  handlers = 0
  /** The lease is lost or given back, so nothing more is acknowledged. */
  isOver = false
  /** The refusal or the timeout that has shown the end of the lease. */
  loss?: unknown
  /** The request that ends the lease was repeated, so its refusal may follow its own success. */
  hasRepeatedEnd = false
  /** The request that ends the lease has begun. */
  isEnding = false
  readonly #stopListening: () => void
  #renewedAt = -Infinity
  #expiry?: ReturnType<typeof setTimeout>

  /** Only the wakes of a pool have a `lease` and an `attempt`. */
  constructor(
    readonly leaseMs: number,
    stop: AbortSignal | undefined,
    readonly lease?: string,
    public attempt?: number,
  ) {
    this.#stopListening = onAbort(stop, () => this.#cancellation.abort(stop?.reason))
    this.renew(performance.now())
    if (lease) heldLeases.set(lease, this)
  }

  /** The server has accepted a request that was sent at this time. */
  renew(sentAt: number): void {
    if (this.isOver || sentAt <= this.#renewedAt) return
    this.#renewedAt = sentAt
    clearTimeout(this.#expiry)
    const expire = () => this.lose(unreachable(new Timeout()))
    this.#expiry = unref(setTimeout(expire, sentAt + this.leaseMs - performance.now()))
  }

  lose(reason: unknown): void {
    this.loss ??= reason
    this.end()
    this.#cancellation.abort(reason)
  }

  end(): void {
    this.isOver = true
    clearTimeout(this.#expiry)
    this.#stopListening()
    heldLeases.delete(this.lease)
  }

  /** Waits until the writers of the lease have stored their messages, or throws their failure. */
  async flush(): Promise<void> {
    const flushed = [...this.writers].map((writer) => writer.flush())
    this.writers.clear()
    await Promise.all(flushed)
  }
}

/** Lets a backend exit although the timer runs. A browser's timers are numbers. */
export function unref<T>(timer: T): T {
  Object(timer).unref?.()
  return timer
}
