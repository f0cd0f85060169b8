/** The signal of one call of a handler, which notices whether the handler has seen the stop. */

import { onAbort, standardController } from "../signals.js"

export class HandlerSignal {
  readonly signal: AbortSignal
  /** A handler that has seen the stop may have returned before the end of its batch. */
  hasSeenStop = false
  /** Detaches it from the worker's signal. */
  readonly release: () => void

  constructor(parent: AbortSignal) {
    const controller = standardController()
    // Not a proxy, since `fetch` takes only a real signal.
    this.signal = controller.signal
    this.release = onAbort(parent, () => {
      this.#watch(parent.reason)
      controller.abort(parent.reason)
    })
  }

  #watch(reason: unknown): void {
    const seen = <V>(value: V): V => {
      this.hasSeenStop = true
      return value
    }
    const throwIfAborted = () => {
      throw seen(reason)
    }
    Object.defineProperties(this.signal, {
      aborted: { get: () => seen(true), configurable: true },
      reason: { get: () => seen(reason), configurable: true },
      throwIfAborted: { value: throwIfAborted, configurable: true },
    })
  }
}
