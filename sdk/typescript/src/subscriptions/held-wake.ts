/** A wake for as long as a worker has its lease. */

import { Timeout, unreachable } from "../errors.js"
import { type HeldLease, heldLeases } from "../lease.js"
import { onAbort, standardController, timerMs } from "../signals.js"

export class HeldWake implements HeldLease {
  /** Set when the worker stops, or the lease is lost. */
  cancellation?: { reason: unknown }
  readonly writers: HeldLease["writers"] = new Set()
  /** The lease is lost or given back, so nothing more is acknowledged. */
  isOver = false
  /** The refusal or the timeout that has shown the end of the lease. */
  loss?: unknown
  /** The request that ends the lease was repeated, so its refusal may follow its own success. */
  hasRepeatedEnd = false
  /** The request that ends the lease has begun. */
  isEnding = false
  /** A request has claimed a stream for the slot of this wake, so no later one may. */
  hasClaimedNext = false
  /** The path of its pool, if it is of one. */
  pool?: string
  readonly #stopListening: () => void
  readonly #onCancel = new Set<(reason: unknown) => void>()
  #controller?: AbortController
  #renewedAt = performance.now()
  #expiry?: ReturnType<typeof setTimeout>

  /** Only the wakes of a pool have a `lease` and an `attempt`. */
  constructor(
    readonly leaseMs: number,
    stop: AbortSignal | undefined,
    readonly lease?: string,
    public attempt?: number,
  ) {
    this.#stopListening = onAbort(stop, () => this.#cancel(stop?.reason))
    if (lease) heldLeases.set(lease, this)
  }

  /** Aborts at the `cancellation`. Most wakes need none, and Node.js is slow to make one. */
  get signal(): AbortSignal {
    this.#controller ??= standardController()
    if (this.cancellation) this.#controller.abort(this.cancellation.reason)
    return this.#controller.signal
  }

  /** Calls `listener` at a later `cancellation`. Returns a function that removes it. */
  onCancel(listener: (reason: unknown) => void): () => void {
    this.#onCancel.add(listener)
    return () => this.#onCancel.delete(listener)
  }

  /** The server has accepted a request that was sent at this time. */
  renew(sentAt: number): void {
    if (this.isOver || sentAt <= this.#renewedAt) return
    this.#renewedAt = sentAt
    if (this.#expiry) this.watch()
  }

  /** Loses the lease as soon as its time has passed. Most wakes end before they need this timer. */
  watch(): void {
    const restMs = this.#renewedAt + this.leaseMs - performance.now()
    clearTimeout(this.#expiry)
    this.#expiry = unref(setTimeout(() => this.#expire(), timerMs(restMs)))
  }

  /** Loses the lease if its time has passed. The timer cannot fire while handlers block. */
  checkExpiry(): void {
    if (!this.isOver && performance.now() > this.#renewedAt + this.leaseMs) this.#expire()
  }

  lose(reason: unknown): void {
    this.loss ??= reason
    this.end()
    this.#cancel(reason)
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

  #expire(): void {
    this.lose(unreachable(new Timeout()))
  }

  #cancel(reason: unknown): void {
    if (this.cancellation) return
    this.cancellation = { reason }
    this.#controller?.abort(reason)
    for (const listener of this.#onCancel) listener(reason)
  }
}

/** Lets a backend exit although the timer runs. A browser's timers are numbers. */
function unref<T>(timer: T): T {
  Object(timer).unref?.()
  return timer
}
