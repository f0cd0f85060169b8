import type { Endpoint } from "../endpoint.js"
import type { CallOptions } from "../http/connection.js"
import { type LiveOptions, live } from "../read/live.js"
import { StateCache } from "./cache.js"
import { Command, type Decide, type Updated, type UpdateOptions } from "./command.js"
import { type AnyStateDefinition, originOf, reducerOf } from "./definition.js"
import type { Folded, Loaded, StateOrigin } from "./fold.js"
import { Publisher } from "./publisher.js"
import { Turns } from "./turns.js"

export interface StateOptions {
  /** Publishes a snapshot whenever the events behind the last one outweigh it. */
  snapshots?: boolean
  /** Gets the reason why a snapshot was not published. Default: `console.warn`. */
  onError?: (error: unknown) => void
}

/** The state of one stream. The handle remembers it between calls, and hands out copies. */
export class StateHandle<T, S> {
  readonly #cache: StateCache<T, S>
  readonly #publisher?: Publisher<T, S>
  readonly #origin?: StateOrigin
  readonly #turns = new Turns()

  /** @internal */
  constructor(endpoint: Endpoint<T>, definition: AnyStateDefinition<T, S>, options: StateOptions) {
    if (options.snapshots)
      this.#publisher = new Publisher(endpoint, definition, undefined, options.onError)
    const reducer = { ...reducerOf(definition), onBootstrap: this.#publisher?.onBootstrap }
    this.#origin = originOf(endpoint, definition)
    this.#cache = new StateCache(endpoint, reducer)
  }

  /** Returns the current state. */
  async load({ signal }: CallOptions = {}): Promise<Loaded<S>> {
    return this.#finish(await this.#cache.load(signal), signal)
  }

  /**
   * Appends the events of `decide`, and returns the new state. If another writer came first,
   * `decide` runs again, up to 1,000 times. Concurrent updates take turns.
   */
  async update(decide: Decide<T, S>, options: UpdateOptions = {}): Promise<Updated<T, S>> {
    const { signal } = options
    const command = new Command(this.#cache, decide, options, this.#publisher)
    return this.#finish(await this.#turns.take(() => command.run(), signal), signal)
  }

  /** Yields the current state and each new one, until the stream is closed. Reconnects by itself. */
  async *follow(options: LiveOptions = {}): AsyncGenerator<Loaded<S>, void> {
    let offset: string | undefined
    for await (const loaded of live(options, (request) => this.#cache.follow(request))) {
      if (loaded.offset !== offset) yield this.#finish(loaded, options.signal)
      offset = loaded.offset
    }
  }

  /** Waits for a snapshot that is due, so that a job can exit after any call. */
  async #finish<R extends Folded<S>>(result: R, signal?: AbortSignal): Promise<R> {
    await this.#publisher?.protectFromRule(result, signal)
    await this.#publisher?.publishIfDue(result, signal)
    const { eventCount: _count, lostAt: _lostAt, ...members } = result
    const origin = this.#origin && { origin: { ...this.#origin } }
    return { ...members, ...origin, state: this.#cache.reducer.copy(result.state) } as R
  }
}
