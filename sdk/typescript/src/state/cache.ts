/** The newest state that a handle has seen. Its states are never changed, so calls share them. */

import type { Endpoint } from "../endpoint.js"
import { hasCode } from "../errors.js"
import type { Request } from "../http/connection.js"
import { Pin, pinAfterRedaction } from "../pin.js"
import { type Folded, firstOf, type Reducer, states } from "./fold.js"

export class StateCache<T, S> {
  #newest?: Folded<S>

  constructor(
    readonly endpoint: Endpoint<T>,
    readonly reducer: Reducer<T, S>,
  ) {}

  get newest(): Folded<S> | undefined {
    return this.#newest
  }

  keep(loaded: Folded<S>): Folded<S> {
    const { incarnation, offset = "" } = this.#newest ?? {}
    const isNewer = loaded.incarnation !== incarnation || loaded.offset > offset
    // Without an incarnation, a later call could not tell that the stream is another one.
    if (isNewer && loaded.incarnation) this.#newest = loaded
    return loaded
  }

  /** An endpoint whose requests fail if another stream has replaced the one of this state. */
  endpointOf({ incarnation }: Folded<S>): Endpoint<T> {
    return { ...this.endpoint, pin: this.endpoint.pin ?? new Pin(incarnation) }
  }

  /** The state at the tail of the stream that has the name now. */
  load(request: Request): Promise<Folded<S>> {
    return firstOf(this.follow(request))
  }

  /** The state at the tail of the same stream. */
  catchUp(from: Folded<S>, request: Request): Promise<Folded<S>> {
    return firstOf(this.#statesAfter(from, false, request))
  }

  /** Begins like `load`, and then stays on that stream. */
  follow(request: Request): AsyncGenerator<Folded<S>, void> {
    return this.#statesAfter(this.#newest, true, request)
  }

  /** Loads a redacted stream again. `mayStartAnew` also lets it begin with another stream. */
  async *#statesAfter(
    from: Folded<S> | undefined,
    mayStartAnew: boolean,
    request: Request,
  ): AsyncGenerator<Folded<S>, void> {
    let endpoint = from ? this.endpointOf(from) : this.endpoint
    for (;;) {
      try {
        for await (const loaded of states(endpoint, this.reducer, from, request)) {
          mayStartAnew = false
          yield this.keep(loaded)
        }
        return
      } catch (error) {
        const pin = pinAfterRedaction(error)
        const startsAnew = mayStartAnew && hasCode(error, "STREAM_REPLACED")
        if (this.endpoint.pin || !(pin || startsAnew)) throw error
        mayStartAnew = false
        this.#newest = from = undefined
        endpoint = { ...this.endpoint, pin }
      }
    }
  }
}
