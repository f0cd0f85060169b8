/** Folds a page's own events on top of a confirmed state, and keeps what has not changed. */

import type { Reducer } from "./fold.js"
import { reuseEqualParts } from "./identity.js"
import type { Call } from "./own-events.js"

/** Each remembered step keeps a state in memory. */
const MAX_STEPS = 100

export class Overlay<T, S> {
  readonly #reducer: Reducer<T, S>
  readonly #isImmutable: boolean
  /** The own event that was folded into an immutable state, as JSON, and the result. */
  #steps = new Map<S, { event: string; after: S }>()
  #earlierSteps = this.#steps
  #folded?: { base: S; calls: Call<T>[]; state: S }
  #shown?: { source: S; state: S }

  constructor(reducer: Reducer<T, S>, isImmutable: boolean) {
    this.#reducer = reducer
    this.#isImmutable = isImmutable
  }

  /** When the reader gets an own event, this returns the objects that the page already shows. */
  readonly fold = (state: S, event: T): S => {
    const step = this.#steps.get(state) ?? this.#earlierSteps.get(state)
    return step && step.event === JSON.stringify(event)
      ? step.after
      : this.#reducer.fold(state, event)
  }

  /** The state for a render. */
  show(base: S, calls: Call<T>[]): S {
    const source = this.#stateWith(base, calls)
    if (this.#isImmutable) return source
    if (!this.#shown || this.#shown.source !== source) {
      this.#shown = {
        source,
        state: reuseEqualParts(this.#shown?.state, this.#reducer.copy(source)),
      }
    }
    return this.#shown.state
  }

  /** Folds a new call, and throws if `fold` does. */
  add(base: S, calls: Call<T>[], call: Call<T>): void {
    const state = this.#apply(this.#stateWith(base, calls), [call])
    this.#folded = { base, calls: [...calls, call], state }
  }

  #stateWith(base: S, calls: Call<T>[]): S {
    let from = this.#folded
    if (!from || from.base !== base || from.calls.some((call, index) => call !== calls[index])) {
      from = { base, calls: [], state: base }
      this.#earlierSteps = this.#steps
      this.#steps = new Map()
    }
    const state = this.#applyFitting(from.state, calls.slice(from.calls.length))
    this.#folded = { base, calls, state }
    return state
  }

  /** Leaves out a call that no longer fits. If that is stored, the reader reports it. */
  #applyFitting(state: S, calls: Call<T>[]): S {
    try {
      return calls.length > 0 ? this.#apply(state, calls) : state
    } catch {
      if (calls.length === 1) return state
      return calls.reduce((folded, call) => this.#applyFitting(folded, [call]), state)
    }
  }

  #apply(before: S, calls: Call<T>[]): S {
    let state = this.#reducer.copy(before)
    for (const { endpoint, encoded } of calls) {
      for (const bytes of encoded) state = this.#step(state, endpoint.codec.decode(bytes.slice()))
    }
    return state
  }

  #step(state: S, event: T): S {
    const after = this.fold(state, event)
    if (this.#isImmutable && this.#steps.size < MAX_STEPS) {
      this.#steps.set(state, { event: JSON.stringify(event), after })
    }
    return after
  }
}
