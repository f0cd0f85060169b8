/** One update of a state handle: decide, append on a condition, and repeat after a conflict. */

import { Conflict, hasCode } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { CallOptions } from "../http/connection.js"
import { append } from "../write/append.js"
import { keyed } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"
import type { StateCache } from "./cache.js"
import { foldEncoded, type Loaded } from "./fold.js"
import type { Publisher } from "./publisher.js"
import { findKey, type StoredKey, storedMessages } from "./stored-key.js"
import { MAX_ATTEMPTS } from "./update.js"

/** Returns the events to append. It refuses the command with no events, or by throwing. */
export type Decide<T, S> = (state: S) => readonly T[] | Promise<readonly T[]>

export interface UpdateOptions extends CallOptions {
  /** Idempotency key: a later update with the same key stores nothing. */
  key?: string
}

export interface Updated<T, S> extends Loaded<S> {
  /** The stored events. For a duplicate, those of the first time, if they can still be read. */
  events: T[]
  /** The `key` was stored already: by an earlier update, or by an attempt whose answer was lost. */
  duplicate: boolean
}

interface Accepted<T, S> {
  events: T[]
  encoded: Bytes[]
  /** The state after the events. */
  state: S
}

/** Without `error`, `decide` has returned no events. */
interface Refused {
  error?: unknown
}

export class Command<T, S> {
  #conflicts = 0

  constructor(
    readonly cache: StateCache<T, S>,
    readonly decide: Decide<T, S>,
    readonly options: UpdateOptions,
    readonly publisher?: Publisher<T, S>,
  ) {}

  async run(): Promise<Updated<T, S>> {
    const { cache, options } = this
    let updated = cache.newest && (await this.#attempt(cache.newest, false))
    while (!updated) updated = await this.#attempt(await cache.load(options.signal), true)
    return updated
  }

  /** Undefined after a conflict. `isCurrent` says that this command has read the state. */
  async #attempt(before: Loaded<S>, isCurrent: boolean): Promise<Updated<T, S> | undefined> {
    const decision = await this.#decideOn(before.state)
    if ("events" in decision) return this.#append(before, decision)
    const current = isCurrent ? before : await this.cache.load(this.options.signal)
    const isSame = current.offset === before.offset && current.incarnation === before.incarnation
    return isSame ? this.#refuse(current, decision) : this.#attempt(current, true)
  }

  /** It folds before the append, so that an event on which `fold` throws is never stored. */
  async #decideOn(state: S): Promise<Accepted<T, S> | Refused> {
    const { reducer, endpoint } = this.cache
    try {
      const events = await this.decide(reducer.copy(state))
      if (!Array.isArray(events)) throw new TypeError("decide returns an array of events")
      if (events.length === 0) return {}
      const encoded = events.map((event) => endpoint.codec.encode(event))
      return { events, encoded, state: foldEncoded(endpoint, reducer, state, encoded) }
    } catch (error) {
      return { error }
    }
  }

  async #append(before: Loaded<S>, accepted: Accepted<T, S>): Promise<Updated<T, S> | undefined> {
    const { key, signal } = this.options
    await this.publisher?.protectFromRule(before, signal)
    let mayBeStored = false
    const onRetry = () => {
      mayBeStored = true
    }
    const request = { expectOffset: before.offset, signal, onRetry }
    let appended: Appended
    try {
      appended = await append(this.cache.endpointOf(before), accepted.encoded, request, keyed(key))
    } catch (error) {
      if (hasCode(error, "STREAM_CLOSED")) return this.#refuse(before, { error })
      const isStale =
        error instanceof Conflict || (hasCode(error, "STREAM_REPLACED") && !mayBeStored)
      if (isStale && ++this.#conflicts < MAX_ATTEMPTS) return undefined
      throw error
    }
    if (appended.isDuplicate && key !== undefined) return this.#duplicate(before, appended)
    const after = await this.#stateAfter(before, accepted, appended.offset)
    return { ...after, events: accepted.events, duplicate: false }
  }

  /** The answer to a retry has the tail, which can be behind the events of other writers. */
  async #stateAfter(
    before: Loaded<S>,
    { encoded, state }: Accepted<T, S>,
    offset: string,
  ): Promise<Loaded<S>> {
    const { cache, options } = this
    const end = Number(before.offset) + cache.endpoint.codec.lengthOf(encoded)
    if (Number(offset) === end) return cache.keep({ ...before, state, offset })
    return cache.catchUp(before, options.signal)
  }

  /** The events of its own first time can be the reason why a command is refused. */
  async #refuse(current: Loaded<S>, refused: Refused): Promise<Updated<T, S>> {
    const { key, signal } = this.options
    const stored = key && (await findKey(this.cache.endpointOf(current), key, signal))
    if (stored) return this.#duplicate(current, stored)
    if ("error" in refused) throw refused.error
    return { ...current, events: [], duplicate: false }
  }

  async #duplicate(before: Loaded<S>, stored: StoredKey): Promise<Updated<T, S>> {
    const { signal } = this.options
    const events = await storedMessages(this.cache.endpointOf(before), stored, signal)
    return { ...(await this.cache.catchUp(before, signal)), events, duplicate: true }
  }
}
