/** The store behind `useStreamState`: the followed state, with the page's own events on top. */

import { type Endpoint, pinned } from "../endpoint.js"
import type { ConnectionState } from "../http/connection.js"
import { live } from "../read/live.js"
import { childController } from "../signals.js"
import { append } from "../write/append.js"
import { unsentError } from "../write/writer.js"
import { reducerOf, type StateDefinition } from "./definition.js"
import { foldEncoded, type Loaded, type Reducer, states } from "./fold.js"
import { type OwnAppend, OwnEvents } from "./own-events.js"
import { Turns } from "./turns.js"

export interface LiveState<T, S> {
  /** It includes the events of `append` at once. Until the stream is loaded, it has only those. */
  state: S
  /** As in `useStream`. It is also `retrying` while an append is. */
  status: "idle" | "connecting" | ConnectionState | "closed" | "failed"
  /** Why the status is `gone` or `failed`, or why events were taken back since the last `append`. */
  error?: unknown
  /** The number of own events that the server has not acknowledged. */
  unsent: number
  /** Stores events in the order of the calls. The result need not be awaited. */
  append(events: readonly T[]): Promise<void>
}

export class OptimisticState<T, S> {
  readonly #endpoint: Endpoint<T>
  readonly #reducer: Reducer<T, S>
  readonly #own: OwnEvents<T>
  readonly #turns = new Turns()
  /** The follower's newest state. */
  #followed?: Loaded<S>
  /** The follower's newest state that is known to have none of `#own`. */
  #confirmed?: Loaded<S>
  #connection: Pick<LiveState<T, S>, "status" | "error"> = { status: "connecting" }
  #isAppendRetrying = false
  /** Appends are retried while the component is mounted, and for the client's usual time after. */
  #retriesEndAt = Infinity
  #refusal?: unknown
  #view?: LiveState<T, S>
  #onChange?: () => void

  constructor(endpoint: Endpoint<T>, definition: StateDefinition<T, S>) {
    this.#endpoint = pinned(endpoint)
    this.#reducer = reducerOf(definition)
    this.#own = new OwnEvents(endpoint.codec)
  }

  /** Follows the stream for one listener, until the result is called. */
  readonly subscribe = (onChange: () => void): (() => void) => {
    const following = childController()
    this.#onChange = onChange
    this.#retriesEndAt = Infinity
    void this.#follow(following.signal)
    return () => {
      following.abort()
      this.#onChange = undefined
      this.#retriesEndAt = performance.now() + this.#endpoint.connection.retryForMs
    }
  }

  /** Returns the same object until something changes. */
  readonly view = (): LiveState<T, S> => {
    const { status, error = this.#refusal } = this.#connection
    this.#view ??= {
      state: this.#foldOwn(),
      status: status === "live" ? this.#liveStatus : status,
      error,
      unsent: this.#own.unsent,
      append: this.#append,
    }
    return this.#view
  }

  readonly #append = (events: readonly T[]): Promise<void> => {
    const stored = this.#store(events)
    stored.catch((error) => {
      if (!this.#onChange) console.error(error)
      this.#refusal = error
      this.#changed()
    })
    return stored
  }

  async #store(events: readonly T[]): Promise<void> {
    if (!Array.isArray(events)) throw new TypeError("append takes an array of events")
    if (events.length === 0) return
    const encoded = events.map((event) => this.#endpoint.codec.encode(event))
    // An event on which `fold` throws would stop all readers.
    foldEncoded(this.#endpoint, this.#reducer, this.view().state, encoded)
    const own = this.#own.add(encoded)
    this.#refusal = undefined
    this.#changed()
    await this.#turns.take(() => this.#send(own))
    this.#changed()
  }

  async #send(own: OwnAppend): Promise<void> {
    const onRetry = () => {
      if (performance.now() > this.#retriesEndAt) throw unsentError("their component is gone")
      this.#isAppendRetrying = true
      this.#changed()
    }
    try {
      this.#own.onSend(own)
      const request = { retryForMs: Infinity, onRetry }
      this.#own.onStored(own, await append(this.#endpoint, own.encoded, request))
    } catch (error) {
      this.#own.appends.delete(own)
      throw error
    } finally {
      this.#isAppendRetrying = false
    }
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const reducer = this.#own.observe(this.#reducer)
    const show = (status: LiveState<T, S>["status"], error?: unknown) => {
      if (signal.aborted) return
      this.#connection = { status, error }
      this.#changed()
    }
    const onState = (status: ConnectionState) => status === "live" || show(status)
    const followed = live({ signal, onState }, (request) =>
      states(this.#endpoint, reducer, this.#followed, request),
    )
    try {
      for await (const loaded of followed) {
        this.#followed = loaded
        show("live")
      }
      show("closed")
    } catch (error) {
      show(this.#connection.status === "gone" ? "gone" : "failed", error)
    }
  }

  #changed(): void {
    const followed = this.#followed
    if (followed && this.#own.confirm(Number(followed.offset))) this.#confirmed = followed
    this.#view = undefined
    this.#onChange?.()
  }

  get #liveStatus(): LiveState<T, S>["status"] {
    if (this.#isAppendRetrying) return "retrying"
    return this.#confirmed ? "live" : "connecting"
  }

  #foldOwn(): S {
    const confirmed = this.#confirmed ? this.#confirmed.state : this.#reducer.initial()
    const encoded = [...this.#own.appends].flatMap((own) => own.encoded)
    try {
      return foldEncoded(this.#endpoint, this.#reducer, confirmed, encoded)
    } catch {
      // They no longer fit behind the events of others. If they are stored, the follower reports it.
      return this.#reducer.copy(confirmed)
    }
  }
}
