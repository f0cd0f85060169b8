/** What a handle returns: a copy of its state, with the public members of a result. */

import type { Endpoint } from "../endpoint.js"
import { type AnyStateDefinition, originOf } from "./definition.js"
import type { Folded, Loaded, StateOrigin } from "./fold.js"
import { clone } from "./values.js"

/** A state with fewer objects is copied at once, because a console does not show a getter's value. */
const MIN_DEFERRED_OBJECTS = 500

export class Results<T, S> {
  readonly #origin: StateOrigin
  readonly #isImmutable: boolean
  #objectsInLastCopy = 0

  constructor(endpoint: Endpoint<T>, definition: AnyStateDefinition<T, S>) {
    this.#origin = originOf(endpoint, definition)
    this.#isImmutable = definition.immutable === true
  }

  of(folded: Folded<S>): Loaded<S> {
    return { state: this.#copy(folded.state), ...this.#positionOf(folded) }
  }

  /** Copies a large state only when the caller reads it, which few do after an update. */
  deferred(folded: Folded<S>): Loaded<S> {
    if (this.#objectsInLastCopy < MIN_DEFERRED_OBJECTS) return this.of(folded)
    const copy = () => this.#copy(folded.state)
    let own: { state: S } | undefined
    return {
      get state() {
        own ??= { state: copy() }
        return own.state
      },
      set state(state) {
        own = { state }
      },
      ...this.#positionOf(folded),
    }
  }

  #positionOf({ offset, incarnation }: Folded<S>): Omit<Loaded<S>, "state"> {
    return { offset, incarnation, origin: { ...this.#origin } }
  }

  #copy(state: S): S {
    if (this.#isImmutable) return state
    const copies = new Map()
    const copy = clone(state, copies)
    this.#objectsInLastCopy = copies.size
    return copy
  }
}
