/** One stream of a command: the state that `decide` sees, and the state after the events. */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { hasCode } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { Request } from "../http/connection.js"
import type { Session } from "../session.js"
import type { StateCache } from "./cache.js"
import { type Folded, foldEncoded } from "./fold.js"
import type { Publisher } from "./publisher.js"
import type { RuleGuard } from "./rule-guard.js"

/** What the commands of a handle share. */
export interface Context<T, S> {
  cache: StateCache<T, S>
  /** Sends the events. Unlike the session of the cache, it can have a lease. */
  connection: Session
  guard: RuleGuard<T>
  publisher?: Publisher<T, S>
  attrs: (state: S) => object | undefined
  create?: (signal?: AbortSignal) => Promise<void>
}

export type CommandRequest = Pick<Request, "signal" | "retryForMs">

/** Events that are folded, but not stored yet. */
export interface Proposal<T, S> {
  participant: Participant<T, S>
  events: T[]
  encoded: Bytes[]
  /** The state after the events. */
  state: S
  attrs?: object
}

/** A state on which a command decides. */
interface Basis<S> {
  folded: Folded<S>
  /** `missing` is the initial state of a stream that the command may create. */
  source: "remembered" | "loaded" | "missing"
}

export class Participant<T, S> {
  readonly #context: Context<T, S>
  readonly #request: CommandRequest
  #basis: Basis<S>

  private constructor(context: Context<T, S>, request: CommandRequest, basis: Basis<S>) {
    this.#context = context
    this.#request = request
    this.#basis = basis
  }

  static async open<T, S>(
    context: Context<T, S>,
    request: CommandRequest,
  ): Promise<Participant<T, S>> {
    const basis = rememberedBy(context) ?? (await load(context, request))
    return new Participant(context, request, basis)
  }

  get folded(): Folded<S> {
    return this.#basis.folded
  }

  get isRemembered(): boolean {
    return this.#basis.source === "remembered"
  }

  get isMissing(): boolean {
    return this.#basis.source === "missing"
  }

  /** An endpoint whose requests fail if another stream has replaced the one of this state. */
  get endpoint(): Endpoint<T> {
    const { cache, connection } = this.#context
    return { ...cache.endpointOf(this.folded), connection }
  }

  copyOfState(): S {
    return this.#context.cache.reducer.copy(this.folded.state)
  }

  /** Loads the stream that has the name now, and returns whether the state has changed. */
  async reload(): Promise<boolean> {
    const { offset, incarnation } = this.folded
    this.#basis = await load(this.#context, this.#request)
    return this.folded.offset !== offset || this.folded.incarnation !== incarnation
  }

  /** Reads to the tail of the same stream. */
  async catchUp(): Promise<void> {
    if (this.isMissing) return
    this.#continueWith(await this.#context.cache.catchUp(this.folded, this.#request))
  }

  mayCreateAfter(error: unknown): boolean {
    return mayCreateAfter(this.#context, error)
  }

  /** Creates a missing stream, and returns whether another writer has appended to it first. */
  async create(): Promise<boolean> {
    const { offset } = this.folded
    await this.#context.create?.(this.#request.signal)
    // This also shows the retention rule.
    this.#continueWith(await this.#context.cache.load(this.#request))
    return this.folded.offset !== offset
  }

  /** Folds the events before the append, so that an event on which `fold` throws is never stored. */
  propose(events: T[]): Proposal<T, S> {
    const { reducer, endpoint } = this.#context.cache
    const encoded = events.map((event) => endpoint.codec.encode(event))
    const state = foldEncoded(endpoint, reducer, this.folded.state, encoded)
    return { participant: this, events, encoded, state, attrs: this.#context.attrs(state) }
  }

  /** Throws if a retention rule could discard the events that follow. */
  async protectFromRule(): Promise<void> {
    const { guard, publisher } = this.#context
    if (!guard.isNeeded) return
    const request = { ...this.#request, pin: this.endpoint.pin }
    if (await guard.protect(request)) await publisher?.onEmptySnapshot(request)
  }

  /** Moves the state past the stored events. `offset` comes from the append's response. */
  async advance({ encoded, state }: Proposal<T, S>, offset: string): Promise<void> {
    const { cache } = this.#context
    const before = this.folded
    const end = Number(before.offset) + cache.endpoint.codec.lengthOf(encoded)
    // The response to a retry has the tail, which can be after the events of other writers.
    if (Number(offset) !== end) return this.catchUp()
    const eventCount = (before.eventCount ?? 0) + encoded.length
    this.#continueWith(cache.keep({ ...before, state, offset, eventCount }))
  }

  #continueWith(folded: Folded<S>): void {
    this.#basis = { folded, source: "loaded" }
  }
}

function rememberedBy<T, S>({ cache }: Context<T, S>): Basis<S> | undefined {
  // The remembered state can have been read with another caller's credential.
  if (!cache.newest || cache.endpoint.connection.credentialVaries) return undefined
  return { folded: cache.newest, source: "remembered" }
}

async function load<T, S>(context: Context<T, S>, request: CommandRequest): Promise<Basis<S>> {
  try {
    return { folded: await context.cache.load(request), source: "loaded" }
  } catch (error) {
    if (!mayCreateAfter(context, error)) throw error
    const folded = { state: context.cache.reducer.initial(), offset: formatOffset(0) }
    return { folded, source: "missing" }
  }
}

function mayCreateAfter<T, S>({ create, cache }: Context<T, S>, error: unknown): boolean {
  if (!create || cache.endpoint.pin?.incarnation) return false
  return hasCode(error, "STREAM_NOT_FOUND")
}
