/** One update of a state handle: decide, append on a condition, and repeat after a conflict. */

import { formatOffset } from "../codec.js"
import { Conflict, hasCode } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { CallOptions, Request } from "../http/connection.js"
import { append } from "../write/append.js"
import { keyed, keyOf } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"
import type { StateCache } from "./cache.js"
import { type Folded, foldEncoded, type Loaded } from "./fold.js"
import { isLost } from "./loss.js"
import type { Publisher } from "./publisher.js"
import { findKey, type StoredKey, storedMessages } from "./stored-key.js"
import { MAX_ATTEMPTS } from "./update.js"

/** Returns the events to append. It refuses the command with no events, or by throwing. */
export type Decide<T, S> = (state: S) => readonly T[] | Promise<readonly T[]>

/** The options of a handle's `update`. */
export interface UpdateOptions extends CallOptions {
  /** Idempotency key: a later update with the same key stores nothing. */
  key?: string
}

/** The result of a handle's `update`. A refused command has no `events` and is no `duplicate`. */
export interface Updated<T, S> extends Loaded<S> {
  /** The stored events. For a duplicate, those of the first time, if they can still be read. */
  events: T[]
  /** The `key` was stored already: by an earlier update, or by an attempt whose response was lost. */
  duplicate: boolean
}

/** What the commands of a handle share. */
export interface Context<T, S> {
  cache: StateCache<T, S>
  publisher?: Publisher<T, S>
  create?: (signal?: AbortSignal) => Promise<void>
}

interface Outcome<T, S> extends Pick<Updated<T, S>, "events" | "duplicate"> {
  after: Folded<S>
}

interface Accepted<T, S> {
  events: T[]
  encoded: Bytes[]
  /** The state after the events. */
  state: S
  /** `fold` has returned nothing for one of the events. */
  losesState: boolean
}

/** Without `error`, `decide` has returned no events. */
interface Refused {
  error?: unknown
}

export class Command<T, S> {
  readonly #cache: StateCache<T, S>
  #request: Pick<Request, "signal" | "retryForMs"> = {}
  #conflicts = 0
  #refusal?: unknown

  constructor(
    readonly context: Context<T, S>,
    readonly decide: Decide<T, S>,
    readonly options: UpdateOptions,
  ) {
    this.#cache = context.cache
  }

  async run(retryForMs: number): Promise<Outcome<T, S>> {
    this.#request = { signal: this.options.signal, retryForMs }
    const { newest, endpoint } = this.#cache
    // The remembered state can have been read with another caller's credential.
    const remembered = endpoint.connection.credentialVaries ? undefined : newest
    let outcome = remembered && (await this.#attemptOnRemembered(remembered))
    while (!outcome) outcome = await this.#attempt(await this.#load())
    return outcome
  }

  isRefusal(error: unknown): boolean {
    return error === this.#refusal
  }

  /** Undefined for a missing stream that the command may create. */
  async #load(): Promise<Folded<S> | undefined> {
    try {
      return await this.#cache.load(this.#request)
    } catch (error) {
      if (!this.#mayCreateAfter(error)) throw error
    }
  }

  #mayCreateAfter(error: unknown): boolean {
    if (!this.context.create || this.#cache.endpoint.pin?.incarnation) return false
    return hasCode(error, "STREAM_NOT_FOUND")
  }

  /** Each kind of attempt returns undefined after a conflict. */
  async #attempt(current?: Folded<S>): Promise<Outcome<T, S> | undefined> {
    if (!current) return this.#attemptOnMissing()
    const decision = await this.#decideOn(current.state)
    return "events" in decision ? this.#append(current, decision) : this.#refuse(current, decision)
  }

  /** A refusal holds only if the state is still the current one. */
  async #attemptOnRemembered(before: Folded<S>): Promise<Outcome<T, S> | undefined> {
    const decision = await this.#decideOn(before.state)
    if ("events" in decision) return this.#append(before, decision)
    const current = await this.#load()
    const isSame = current?.offset === before.offset && current.incarnation === before.incarnation
    return isSame ? this.#refuse(current, decision) : this.#attempt(current)
  }

  async #attemptOnMissing(): Promise<Outcome<T, S> | undefined> {
    const empty = { state: this.#cache.reducer.initial(), offset: formatOffset(0) }
    const decision = await this.#decideOn(empty.state)
    if (!("events" in decision)) return refusal(empty, decision)
    await this.context.create?.(this.options.signal)
    // This shows the retention rule, and whether another writer came first.
    const created = await this.#cache.load(this.#request)
    return created.offset === empty.offset
      ? this.#append(created, decision)
      : this.#attempt(created)
  }

  /** It folds before the append, so that an event on which `fold` throws is never stored. */
  async #decideOn(state: S): Promise<Accepted<T, S> | Refused> {
    try {
      const shown = ignoresArguments(this.decide) ? state : this.#cache.reducer.copy(state)
      const events = await this.decide(shown)
      if (!Array.isArray(events)) throw new TypeError("decide returns an array of events")
      return events.length === 0 ? {} : this.#fold(state, events)
    } catch (error) {
      this.#refusal = error
      return { error }
    }
  }

  #fold(before: S, events: T[]): Accepted<T, S> {
    const { reducer, endpoint } = this.#cache
    const encoded = events.map((event) => endpoint.codec.encode(event))
    let losesState = false
    const fold = (state: S, event: T) => {
      const next = reducer.fold(state, event)
      losesState ||= isLost(state, next)
      return next
    }
    const state = foldEncoded(endpoint, { ...reducer, fold }, before, encoded)
    return { events, encoded, state, losesState }
  }

  async #append(before: Folded<S>, accepted: Accepted<T, S>): Promise<Outcome<T, S> | undefined> {
    const key = keyOf(this.options.key)
    await this.context.publisher?.protectFromRule(before, this.options.signal)
    let mayBeStored = false
    const onRetry = () => {
      mayBeStored = true
    }
    const request = { expectOffset: before.offset, onRetry, ...this.#request }
    let appended: Appended
    try {
      appended = await append(this.#cache.endpointOf(before), accepted.encoded, request, keyed(key))
    } catch (error) {
      if (hasCode(error, "STREAM_CLOSED")) return this.#refuse(before, { error })
      const hasEnded = hasCode(error, "STREAM_REPLACED") || this.#mayCreateAfter(error)
      const isStale = error instanceof Conflict || (hasEnded && !mayBeStored)
      if (isStale && ++this.#conflicts < MAX_ATTEMPTS) return undefined
      throw error
    }
    if (appended.isDuplicate && key !== undefined) return this.#duplicate(before, appended)
    const after = await this.#stateAfter(before, accepted, appended.offset)
    return { after, events: accepted.events, duplicate: false }
  }

  async #stateAfter(
    before: Folded<S>,
    { encoded, state, losesState }: Accepted<T, S>,
    offset: string,
  ): Promise<Folded<S>> {
    const { reducer, endpoint } = this.#cache
    const end = Number(before.offset) + endpoint.codec.lengthOf(encoded)
    // The response to a retry has the tail, which can be after the events of other writers.
    if (Number(offset) !== end) return this.#cache.catchUp(before, this.#request)
    const eventCount = (before.eventCount ?? 0) + encoded.length
    const describe = () => `an event after offset ${before.offset} of ${endpoint.path.name}`
    const lostAt = before.lostAt ?? (losesState ? reducer.reportLoss?.(describe) : undefined)
    return this.#cache.keep({ ...before, state, offset, eventCount, lostAt })
  }

  /** The events of its own first time can be the reason why a command is refused. */
  async #refuse(current: Folded<S>, refused: Refused): Promise<Outcome<T, S>> {
    const key = keyOf(this.options.key)
    const stored = key && (await findKey(this.#cache.endpointOf(current), key, this.#request))
    return stored ? this.#duplicate(current, stored) : refusal(current, refused)
  }

  async #duplicate(before: Folded<S>, stored: StoredKey): Promise<Outcome<T, S>> {
    const events = await storedMessages(this.#cache.endpointOf(before), stored, this.options.signal)
    return { after: await this.#cache.catchUp(before, this.#request), events, duplicate: true }
  }
}

/** True for `() => …`. Other functions of length 0 can have rest parameters, or use `arguments`. */
const ignoresArguments = (decide: Decide<unknown, never>): boolean =>
  decide.length === 0 && /^(async\s*)?\(\)\s*=>/.test(Function.prototype.toString.call(decide))

function refusal<T, S>(current: Folded<S>, refused: Refused): Outcome<T, S> {
  if ("error" in refused) throw refused.error
  return { after: current, events: [], duplicate: false }
}
