/** The store behind `useStreamState`: the followed state, with the page's own events on top. */

import { type Endpoint, pinned } from "../endpoint.js"
import { hasCode, hasStatus, STREAM_ENDED } from "../errors.js"
import type { ConnectionState, Request } from "../http/connection.js"
import { Pin, pinAfterRedaction } from "../pin.js"
import { live } from "../read/live.js"
import { batches } from "../read/reader.js"
import type { Session } from "../session.js"
import { childController } from "../signals.js"
import { type AnyStateDefinition, reducerOf } from "./definition.js"
import { firstOf, type Loaded, type Reducer, states } from "./fold.js"
import { editedOf } from "./hook-session.js"
import type { UseStreamStateOptions, UseStreamStateResult } from "./live-state.js"
import { Outbox, type Subscriber } from "./outbox.js"
import { Overlay } from "./overlay.js"
import {
  type Call,
  isAbsentAt,
  isForIncarnation,
  isIncludedAt,
  type OwnCommand,
  offsetOf,
  SpanScanner,
} from "./own-events.js"
import { isUsable } from "./preloaded.js"

type View<T, S> = UseStreamStateResult<T, S>
type Status = View<unknown, unknown>["status"]

export class OptimisticState<T, S> implements Subscriber<T> {
  readonly #definition: AnyStateDefinition<T, S>
  readonly #reducer: Reducer<T, S>
  readonly #overlay: Overlay<T, S>
  readonly #empty: Loaded<S>
  readonly #preloaded?: Loaded<S>
  readonly #waitsForCreation?: boolean
  /** The pin of the application's handle, which holds even after a restart. */
  readonly #givenPin?: Pin
  #endpoint: Endpoint<T>
  #outbox?: Outbox<T>
  /** The reader's newest state. */
  #followed?: Loaded<S>
  /** The newest state of which it is known which own events it includes. */
  #confirmed?: Loaded<S>
  /**
   * The state of an earlier visit, for an outage before the first load. It is only shown: the stream
   * or the user may be another one by now, so neither the reader nor a call relies on it.
   */
  #standIn?: Loaded<S>
  /** Where `#followed` comes from, until the server has let this client continue from it. */
  #takenFrom?: "earlier load" | "earlier visit" | "other client"
  #connection: { status: Status; error?: unknown } = { status: "connecting" }
  #refusal?: unknown
  #following?: AbortController
  /** The client of the latest reader, and whether that reader has had a result. */
  #reader?: { client: Session; hasReported: boolean }
  #onChange?: () => void
  #view?: View<T, S>
  #serverView?: View<T, S>
  #isViewStale = true

  /** The constructor has no side effects, since it runs in a render, which may be on a server. */
  constructor(
    endpoint: Endpoint<T>,
    definition: AnyStateDefinition<T, S>,
    { preloaded, waitForCreation }: UseStreamStateOptions<S>,
  ) {
    const reducer = reducerOf(definition)
    this.#definition = definition
    this.#overlay = new Overlay(reducer, definition.immutable === true)
    this.#reducer = { ...reducer, fold: this.#overlay.fold }
    this.#empty = { state: reducer.initial(), offset: "0" }
    this.#waitsForCreation = waitForCreation
    this.#givenPin = endpoint.pin
    this.#endpoint = pinned(endpoint)
    this.#outbox = Outbox.findUsedOrKept(endpoint)
    if (preloaded && isUsable(preloaded, endpoint, definition) && this.#fitsPin(preloaded)) {
      this.#preloaded = { ...preloaded, state: reducer.copy(preloaded.state) }
    }
    const start = this.#chooseStart()
    if (start) this.#startFrom(start)
    if (start && start !== this.#preloaded && !this.#outbox?.unsent)
      this.#takenFrom = "earlier visit"
  }

  /** Follows the stream for one listener, until the result is called. */
  readonly subscribe = (onChange: () => void): (() => void) => {
    this.#onChange = onChange
    this.#join().refresh()
    void this.#follow()
    return () => {
      this.#following?.abort()
      this.#onChange = undefined
      this.#outbox?.unsubscribe(this)
    }
  }

  /** Later calls and reads use this client. */
  setClient(connection: Session): void {
    if (connection === this.#endpoint.connection) return
    this.#endpoint = { ...this.#endpoint, connection }
    // React allows no update during this call, and a token function might cause one.
    void Promise.resolve().then(() => this.#replaceOutdatedReader())
  }

  /** Returns the same object until something changes. */
  readonly view = (): View<T, S> => {
    if (this.#view && !this.#isViewStale) return this.#view
    const { status, error = this.#refusal } = this.#connection
    const next = {
      state: this.#overlay.show(...this.#layers()),
      status: status === "live" ? this.#liveStatus : status,
      error,
      unsent: this.#outbox?.unsent ?? 0,
      ...this.#actions,
    }
    const last = this.#view ?? this.#serverView
    this.#view = last && haveSameMembers(last, next) ? last : next
    this.#isViewStale = false
    return this.#view
  }

  /** The view for a server's render and for its hydration, which have to be equal. */
  readonly serverView = (): View<T, S> => {
    this.#serverView ??= {
      state: this.#overlay.show((this.#preloaded ?? this.#empty).state, []),
      status: "connecting",
      error: undefined,
      unsent: 0,
      ...this.#actions,
    }
    return this.#serverView
  }

  get isReading(): boolean {
    return this.#connection.status !== "gone" && this.#connection.status !== "failed"
  }

  hasRead(call: Call<T>): boolean {
    return !this.#concerns(call) || isIncludedAt(call, offsetOf(this.#base))
  }

  setRefusal(error: unknown): void {
    this.#refusal = error
  }

  refresh(): void {
    if (this.#followed && this.#isCertain(this.#followed)) this.#confirmed = this.#followed
    if (this.#confirmed && this.isReading)
      this.#outbox?.states.set(this.#definition, this.#confirmed)
    else if (!this.isReading) this.#outbox?.states.delete(this.#definition)
    this.#isViewStale = true
    this.#onChange?.()
  }

  async catchUp(signal: AbortSignal): Promise<void> {
    const outbox = this.#outbox
    if (!this.#confirmed || !this.isReading) return
    // After a redaction, the confirmed state is only shown until the next one is loaded.
    const isCurrent = this.#confirmed.incarnation === this.#endpoint.pin?.incarnation
    const from = isCurrent && this.#confirmed !== this.#empty ? this.#confirmed : undefined
    const request = { signal, retryForMs: 0 }
    const loaded = await firstOf(states(this.#endpoint, this.#reducer, from, request))
    if (!signal.aborted && this.#isCertain(loaded)) outbox?.states.set(this.#definition, loaded)
  }

  readonly #actions: Pick<View<T, S>, "append" | "command" | "restart"> = {
    append: (events) => this.#call(events),
    command: (expected, send, options) => this.#call(expected, { ...options, send }),
    restart: () => {
      if (this.isReading || !this.#onChange) return
      // A new snapshot can lead past an event on which `fold` has thrown.
      this.#followed = undefined
      if (this.#connection.status === "gone") this.#startFrom(undefined)
      else this.#takenFrom = "earlier load"
      this.#show("connecting")
      void this.#follow()
    },
  }

  #call<R>(events: readonly T[], command?: OwnCommand<T>): Promise<R> {
    let result: Promise<unknown>
    try {
      result = this.#enqueue(events, command)
    } catch (error) {
      if (!this.#onChange) console.error(error)
      this.#refusal = error
      this.refresh()
      result = Promise.reject(error)
    }
    // The view has the error, so the caller need not handle it.
    result.catch(() => {})
    return result as Promise<R>
  }

  #enqueue(events: readonly T[], command?: OwnCommand<T>): Promise<unknown> {
    if (!Array.isArray(events)) {
      throw new TypeError(`${command ? "command" : "append"} takes an array of events`)
    }
    if (command && typeof command.send !== "function") {
      throw new TypeError("command takes a function that sends it")
    }
    if (!command && events.length === 0) return Promise.resolve()
    const endpoint = this.#endpoint
    const call = { endpoint, command, encoded: events.map((event) => endpoint.codec.encode(event)) }
    // An event on which `fold` throws would stop all readers.
    this.#overlay.add(...this.#layers(), call)
    return this.#join().add(call)
  }

  /** After a change of the client, the store keeps its outbox until that is empty, for the order. */
  #join(): Outbox<T> {
    const outbox = this.#outbox?.calls.size ? this.#outbox : Outbox.open(this.#endpoint)
    if (outbox !== this.#outbox) this.#outbox?.unsubscribe(this)
    this.#outbox = outbox
    if (this.#onChange) outbox.subscribe(this)
    const newest = this.#followed ?? this.#confirmed
    if (newest && this.#connection.status !== "gone")
      outbox.onReached(newest.incarnation, offsetOf(newest))
    return outbox
  }

  /** After own events, the page has a state that fits them, and `preloaded` may not. */
  #chooseStart(): Loaded<S> | undefined {
    const preloaded = this.#preloaded
    const outbox = this.#outbox
    const kept = this.#keptState()
    if (!outbox || !kept) return preloaded
    if (!preloaded) {
      const isCurrent = outbox.callsOfThisVisit.length > 0 && outbox.states.isOfThisVisit(kept)
      return isCurrent ? kept : undefined
    }
    const isNewer =
      preloaded.incarnation === kept.incarnation
        ? offsetOf(preloaded) > offsetOf(kept) && this.#isCertain(preloaded)
        : !outbox.hasReached(preloaded.incarnation)
    return isNewer ? preloaded : kept
  }

  #keptState(): Loaded<S> | undefined {
    const kept = this.#outbox?.states.get<S>(this.#definition, this.#preloaded !== undefined)
    return kept?.incarnation && this.#outbox?.hasEdits && this.#fitsPin(kept) ? kept : undefined
  }

  #fitsPin({ incarnation }: Loaded<S>): boolean {
    return !this.#givenPin || this.#givenPin.incarnation === incarnation
  }

  #startFrom(start: Loaded<S> | undefined): void {
    this.#followed = this.#confirmed = start
    this.#standIn = undefined
    this.#takenFrom = start && "earlier load"
    this.#endpoint = { ...this.#endpoint, pin: this.#givenPin ?? new Pin(start?.incarnation) }
  }

  /** A reader stays until its first result, or a new client in each render would prevent that. */
  #replaceOutdatedReader(): void {
    if (!this.#onChange || !this.#reader?.hasReported) return
    if (this.#reader.client !== this.#endpoint.connection) void this.#follow()
  }

  async #follow(): Promise<void> {
    const reader = { client: this.#endpoint.connection, hasReported: false }
    if (this.#reader && this.#reader.client !== reader.client) this.#takenFrom = "other client"
    this.#reader = reader
    this.#following?.abort()
    this.#following = childController()
    const { signal } = this.#following
    const report = (status: Status, error?: unknown) => {
      if (signal.aborted) return
      reader.hasReported = true
      this.#show(status, error)
      this.#replaceOutdatedReader()
    }
    let isGone = false
    const onState = (status: ConnectionState) => {
      isGone = status === "gone"
      if (status === "retrying") report(status)
    }
    try {
      for await (const loaded of live({ signal, onState }, (request) => this.#states(request))) {
        if (signal.aborted) return
        editedOf(reader.client).hasServer = true
        this.#followed = loaded
        this.#takenFrom = undefined
        report("live")
      }
      report("closed")
    } catch (error) {
      report(isGone ? "gone" : "failed", error)
    }
  }

  /** Loads the stream anew if it cannot continue its state, or had to wait for the stream. */
  async *#states(
    request: Request,
    mayWait = this.#waitsForCreation,
  ): AsyncGenerator<Loaded<S>, void> {
    // A later call can create the stream while the response with the error is under way.
    const earlierCalls = this.#outbox?.settledCalls ?? []
    try {
      return yield* this.#scannedStates(request)
    } catch (error) {
      request.signal?.throwIfAborted()
      const pin = !this.#givenPin && pinAfterRedaction(error)
      if (pin) {
        this.#endpoint = { ...this.#endpoint, pin }
        this.#followed = undefined
        return yield* this.#states(request, false)
      }
      if (isLost(error)) this.#outbox?.onLost(earlierCalls)
      if (this.#takenFrom) {
        this.#dropTakenState(error)
        return yield* this.#states(request)
      }
      const hasExisted = this.#followed?.incarnation ?? this.#givenPin?.incarnation
      if (!(mayWait && !hasExisted && hasCode(error, "STREAM_NOT_FOUND"))) throw error
    }
    yield* this.#untilCreated(request)
    yield* this.#states(request, false)
  }

  #dropTakenState(error: unknown): void {
    if (this.#takenFrom === "other client" || hasCode(error, ...STREAM_ENDED)) {
      this.#startFrom(undefined)
    } else if (this.#takenFrom === "earlier visit" && isLost(error)) {
      this.#startFrom(this.#preloaded)
    }
    this.#followed = this.#takenFrom = undefined
    this.refresh()
  }

  async *#untilCreated(request: Request): AsyncGenerator<Loaded<S>, void> {
    const options = { offset: "oldest", waitForCreation: true }
    for await (const { offset } of batches(
      { ...this.#endpoint, pin: undefined },
      options,
      request,
    )) {
      if (offset !== "-1") return
      yield this.#empty
    }
  }

  async *#scannedStates(request: Request): AsyncGenerator<Loaded<S>, void> {
    const from = this.#followed === this.#empty ? undefined : this.#followed
    const scanner = new SpanScanner(offsetOf(from), () => {
      const call = this.#outbox?.lastSent
      return call && this.#concerns(call) ? call.span : undefined
    })
    for await (const loaded of states(
      this.#endpoint,
      scanner.observe(this.#reducer),
      from,
      request,
    )) {
      scanner.onReached(offsetOf(loaded))
      yield loaded
    }
  }

  #show(status: Status, error?: unknown): void {
    this.#connection = { status, error }
    if (this.#confirmed || !this.isReading) this.#standIn = undefined
    else if (status === "retrying") this.#standIn ??= this.#keptState() ?? this.#empty
    this.#join().refresh()
  }

  get #liveStatus(): Status {
    if (this.#outbox?.isRetrying) return "retrying"
    return this.#confirmed ? "live" : "connecting"
  }

  get #base(): Loaded<S> {
    return this.#confirmed ?? this.#empty
  }

  #concerns(call: Call<T>): boolean {
    return isForIncarnation(call, this.#endpoint.pin?.incarnation)
  }

  #calls(calls: Iterable<Call<T>> = this.#outbox?.calls ?? []): Call<T>[] {
    return [...calls].filter((call) => this.#concerns(call))
  }

  /** The state that the page shows, and the calls on top of it. */
  #layers(): [S, Call<T>[]] {
    const standIn = this.#confirmed ? undefined : this.#standIn
    const incarnation = this.#endpoint.pin?.incarnation
    const isReplaced = incarnation && standIn?.incarnation && incarnation !== standIn.incarnation
    if (standIn && !isReplaced) {
      return [standIn.state, this.#calls().filter((call) => !isIncludedAt(call, offsetOf(standIn)))]
    }
    const offset = offsetOf(this.#base)
    const calls = this.#confirmed ? this.#calls() : this.#calls(this.#outbox?.callsOfThisVisit)
    const onTop = calls.filter((call) => isAbsentAt(call, offset) && !isIncludedAt(call, offset))
    return [this.#base.state, onTop]
  }

  #isCertain(loaded: Loaded<S>): boolean {
    const offset = offsetOf(loaded)
    return this.#calls().every((call) => isAbsentAt(call, offset) || isIncludedAt(call, offset))
  }
}

const isLost = (error: unknown): boolean =>
  hasCode(error, ...STREAM_ENDED) || hasStatus(error, 401, 403)

const haveSameMembers = <V extends object>(a: V, b: V): boolean =>
  Object.entries(b).every(([name, value]) => Object.is(value, a[name as keyof V]))
