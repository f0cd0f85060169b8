/** The signal of one call of a handler, which notices whether the handler has seen the stop. */

import { lastingListeners, standardController } from "../signals.js"
import type { HeldWake } from "./held-wake.js"

export class HandlerSignal {
  readonly signal: AbortSignal
  /** A handler that has seen the stop may have returned before the end of its batch. */
  hasSeenStop = false
  /** Detaches it from the wake. */
  readonly release: () => void
  /** The handler's listeners for `abort`. */
  readonly #listeners = new Set<unknown>()

  constructor(wake: HeldWake) {
    const controller = standardController()
    // Not a proxy, since `fetch` takes only a real signal.
    this.signal = controller.signal
    this.#trackListeners()
    this.release = wake.onCancel((reason) => {
      this.hasSeenStop = this.#listeners.size > 0 || Boolean(this.signal.onabort)
      this.#watch(reason)
      controller.abort(reason)
    })
  }

  #trackListeners(): void {
    const target: EventTarget = this.signal
    const { addEventListener, removeEventListener } = target
    target.addEventListener = (type, listener, options) => {
      if (type === "abort" && !lastingListeners.has(Object(listener))) this.#listeners.add(listener)
      addEventListener.call(target, type, listener, options)
    }
    target.removeEventListener = (type, listener, options) => {
      if (type === "abort") this.#listeners.delete(listener)
      removeEventListener.call(target, type, listener, options)
    }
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
