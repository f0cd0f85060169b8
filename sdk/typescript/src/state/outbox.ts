/**
 * The queue of a client's calls for one stream. It sends them in order, and keeps each until the
 * mounted components have read its events. It exists while it has a component or an unsent call,
 * and after that while its stream is one of the client's `EditedStreams`.
 */

import type { Endpoint } from "../endpoint.js"
import { HeadwaterError } from "../errors.js"
import { byteLength } from "../frames.js"
import type { Request } from "../http/connection.js"
import type { Session } from "../session.js"
import { childController, sleep, unlessAborted } from "../signals.js"
import { append } from "../write/append.js"
import { unsentError } from "../write/writer.js"
import type { EditedStream } from "./edited-streams.js"
import { editedOf, unsentOf } from "./hook-session.js"
import { LastStates } from "./last-states.js"
import type { Call, OwnCommand, Span } from "./own-events.js"
import {
  type Batch,
  firstBatch,
  firstEventMatcher,
  maySplit,
  type Outcome,
  offsetIn,
  probeTail,
  readTail,
  sendCommand,
} from "./own-requests.js"
import { countEvents, type UnsentCall } from "./unsent.js"

const MAX_CALLS = 10_000
const MAX_BYTES = 32 << 20
/** An unused outbox with more stored calls that nobody has read is not kept. */
const MAX_KEPT_CALLS = 1000
const MAX_KEPT_BYTES = 1 << 20

/** The store of a mounted component. */
export interface Subscriber<T> {
  readonly isReading: boolean
  hasRead(call: Call<T>): boolean
  /** Gets the reason why a call was taken back, and `undefined` at each new call. */
  setRefusal(error: unknown): void
  refresh(): void
  /** After the unmount, reads to the tail once, and puts the result into the outbox's `states`. */
  catchUp(signal: AbortSignal): Promise<void>
}

interface Queued<T> extends Call<T>, UnsentCall {
  readonly outbox: Outbox<T>
  readonly sending: AbortController
  settle(outcome: Outcome): void
}

const outboxes = new WeakMap<Session, Map<string, unknown>>()
const keyOf = <T>({ path, codec }: Endpoint<T>) => JSON.stringify([path.name, codec.contentType])
const outboxOf = <T>(endpoint: Endpoint<T>) =>
  outboxes.get(endpoint.connection)?.get(keyOf(endpoint)) as Outbox<T> | undefined

export class Outbox<T> implements EditedStream {
  readonly calls = new Set<Call<T>>()
  readonly states = new LastStates()
  /** The first call of the latest request. */
  lastSent?: Call<T>
  isRetrying = false
  readonly #client: Session
  readonly #key: string
  readonly #unsent = new Set<Queued<T>>()
  readonly #failed = new WeakSet<Call<T>>()
  readonly #ofEarlierVisits = new WeakSet<Call<T>>()
  readonly #subscribers = new Set<Subscriber<T>>()
  /** The components that have unmounted last, until the outbox is unused. */
  readonly #leavers = new Set<Subscriber<T>>()
  /** The highest known offset of each incarnation. `undefined` stands for the latest one. */
  readonly #tails = new Map<string | undefined, number>()
  /** Aborted while the outbox has neither a component nor an unsent call. */
  #use = childController()
  #catchingUp?: AbortController
  #bytes = 0
  #isSending = false
  #leftAt = performance.now()

  /** The outbox that has a component or an unsent call. */
  static find<T>(endpoint: Endpoint<T>): Outbox<T> | undefined {
    // After a change of the client, its calls can wait in the outbox of the previous one.
    for (const call of unsentOf(endpoint.connection).calls as Set<Queued<T>>) {
      const isSameName = call.endpoint.path.name === endpoint.path.name
      if (isSameName && keyOf(call.endpoint) === keyOf(endpoint)) return call.outbox
    }
    const own = outboxOf(endpoint)
    return own && !own.#use.signal.aborted ? own : undefined
  }

  /** Also finds the outbox that is kept from an earlier visit. */
  static findUsedOrKept<T>(endpoint: Endpoint<T>): Outbox<T> | undefined {
    return Outbox.find(endpoint) ?? outboxOf(endpoint)
  }

  /** The caller has to subscribe or to add a call. */
  static open<T>(endpoint: Endpoint<T>): Outbox<T> {
    return Outbox.findUsedOrKept(endpoint) ?? new Outbox(endpoint)
  }

  private constructor(endpoint: Endpoint<T>) {
    this.#client = endpoint.connection
    this.#key = keyOf(endpoint)
    const ofClient = outboxes.get(this.#client) ?? new Map()
    outboxes.set(this.#client, ofClient.set(this.#key, this))
  }

  /** Whether `states` and `calls` have own events that another state of the stream can lack. */
  get hasEdits(): boolean {
    return this.calls.size > 0 || editedOf(this.#client).has(this)
  }

  /** The calls that have had their response, and that a component still has to read. */
  get settledCalls(): Call<T>[] {
    return [...this.calls].filter((call) => !this.#unsent.has(call as Queued<T>))
  }

  /** The calls that were made since the outbox was last unused. */
  get callsOfThisVisit(): Call<T>[] {
    return [...this.calls].filter((call) => !this.#ofEarlierVisits.has(call))
  }

  /** The number of events that wait for a response. */
  get unsent(): number {
    return countEvents(this.#unsent)
  }

  subscribe(subscriber: Subscriber<T>): void {
    this.#subscribers.add(subscriber)
    this.#leavers.clear()
    this.#resume()
  }

  unsubscribe(subscriber: Subscriber<T>): void {
    if (!this.#subscribers.delete(subscriber)) return
    this.#leftAt = performance.now()
    this.#leavers.add(subscriber)
    // React subscribes a component's successor in the same task.
    void Promise.resolve().then(() => this.#freeIfUnused())
  }

  /** Notes that each call which is sent from now on is stored after this offset. */
  onReached(incarnation: string | undefined, offset: number): void {
    const tail = Math.max(offset, this.#tails.get(incarnation) ?? 0)
    this.#tails.set(incarnation, tail).set(undefined, tail)
  }

  hasReached(incarnation: string | undefined): boolean {
    return this.#tails.has(incarnation)
  }

  /** The stream is gone or may not be read, so its tail and these calls say nothing about it now. */
  onLost(settledCalls: Call<T>[]): void {
    this.#tails.delete(undefined)
    this.#remove(...settledCalls)
  }

  release(): void {
    this.#freeIfUnused()
  }

  add(call: Call<T>): Promise<unknown> {
    if (this.calls.size >= MAX_CALLS || this.#bytes >= MAX_BYTES) {
      throw new HeadwaterError(0, "QUEUE_FULL", "too many appends wait for the server")
    }
    this.#resume()
    return new Promise((resolve, reject) => {
      const queued: Queued<T> = Object.assign(call, {
        outbox: this,
        isTokenForgotten: false,
        sending: childController(),
        discard: () => this.#discard(call.endpoint.connection),
        settle: (end: Outcome) => ("error" in end ? reject(end.error) : resolve(end.result)),
      })
      this.calls.add(call)
      this.#bytes += byteLength(call.encoded)
      this.#unsent.add(queued)
      unsentOf(call.endpoint.connection).calls.add(queued)
      for (const subscriber of this.#subscribers) subscriber.setRefusal(undefined)
      if (!this.#isSending) void this.#sendAll()
      // The sign-out of another client's user would not reach what is kept here.
      if (call.endpoint.connection === this.#client) editedOf(this.#client).add(this)
      else editedOf(this.#client).delete(this)
      this.refresh()
    })
  }

  /** Updates the components, and forgets the calls that they have read. */
  refresh(): void {
    const subscribers = [...this.#subscribers]
    for (const subscriber of subscribers) subscriber.refresh()
    const readers = subscribers.filter(({ isReading }) => isReading)
    if (readers.length === 0) return
    for (const call of this.calls) {
      if (!call.span || call.span.end === Infinity) break
      if (readers.every((reader) => reader.hasRead(call))) this.#remove(call)
    }
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true
    // The calls of one event handler share a request.
    await undefined
    while (this.#unsent.size > 0)
      await this.#send(firstBatch([...this.#unsent] as Batch<Queued<T>>))
    this.#isSending = false
    this.#freeIfUnused()
  }

  /** Settles the calls. It halves a refused batch until it has found the refused calls. */
  async #send(batch: Batch<Queued<T>>): Promise<void> {
    const [first] = batch
    const command = batch[batch.length - 1]?.command
    try {
      await (command ? this.#command(batch, command) : this.#append(batch))
    } catch (error) {
      if (batch.length > 1 && (await maySplit(first, error, this.isRetrying))) {
        return this.#sendHalves(batch)
      }
      for (const call of batch) this.#takeBack(call, error)
    }
    this.isRetrying = false
    this.refresh()
  }

  async #sendHalves(batch: Queued<T>[]): Promise<void> {
    for (const call of batch) call.span = undefined
    this.isRetrying = false
    this.refresh()
    const middle = batch.length >> 1
    await this.#send(batch.slice(0, middle) as Batch<Queued<T>>)
    await this.#send(batch.slice(middle) as Batch<Queued<T>>)
  }

  async #append(batch: Batch<Queued<T>>): Promise<void> {
    const [first] = batch
    const { codec } = first.endpoint
    const span = this.#openSpan(batch, firstEventMatcher(first))
    const encoded = batch.flatMap((call) => call.encoded)
    // A request that is shared with other streams could not be aborted at a sign-out.
    const request = { ...this.#requestOf(first), alone: true }
    const { offset, isDuplicate } = await append(first.endpoint, encoded, request)
    this.#closeSpan(first, Number(offset))
    // The response to a duplicate has the tail, and only an append of JSON is one step.
    if (!isDuplicate && codec.isJson) {
      span.start = Math.max(span.start, span.end - codec.lengthOf(encoded))
    }
    for (const call of batch) this.#settle(call, { result: undefined })
  }

  /** A failed command may be stored too. Whatever it has stored is before the tail at its end. */
  async #command(batch: Batch<Queued<T>>, command: OwnCommand<T>): Promise<void> {
    const [first] = batch
    const { endpoint, sending } = first
    this.#openSpan(batch, command.matches ?? (() => true))
    const outcome = await sendCommand(endpoint, command, this.#requestOf(first))
    try {
      const given = "result" in outcome ? offsetIn(outcome.result, endpoint) : undefined
      const end = given ?? (await probeTail(endpoint, sending.signal))
      if (end !== undefined) this.#closeSpan(first, end)
      else if ("result" in outcome) void this.#closeSpanAfterOutage(batch)
      else this.#remove(...batch)
    } catch {
      // The stream is missing or cannot be read, which its reader reports.
      this.#remove(...batch)
    }
    for (const call of batch) this.#settle(call, outcome)
  }

  async #closeSpanAfterOutage(batch: Batch<Call<T>>): Promise<void> {
    const [first] = batch
    const { signal } = this.#use
    const request = { signal, retryForMs: Infinity, pause: sleepInBackground }
    await readTail(first.endpoint, request).then(
      (tail) => this.#closeSpan(first, tail),
      () => signal.aborted || this.#remove(...batch),
    )
    this.refresh()
  }

  #openSpan(batch: Batch<Call<T>>, matches: Span<T>["matches"]): Span<T> {
    this.lastSent = batch[0]
    const start = this.#tails.get(batch[0].endpoint.pin?.incarnation) ?? 0
    const span = { start, end: Infinity, matches }
    for (const call of batch) call.span = span
    return span
  }

  #closeSpan({ span, endpoint }: Call<T>, end: number): void {
    if (span) span.end = end
    editedOf(endpoint.connection).hasServer = true
    this.onReached(endpoint.pin?.incarnation, end)
  }

  /**
   * Retries have no limit. Once no component has been mounted for the client's `retryForMs`, they
   * let a Node.js process exit, and they end if the user may have changed.
   */
  #requestOf(call: Queued<T>): Request {
    const pause: typeof sleep = (ms, signal) => {
      this.isRetrying = true
      this.refresh()
      const unusedMs = this.#subscribers.size > 0 ? 0 : performance.now() - this.#leftAt
      if (unusedMs <= call.endpoint.connection.retryForMs) return sleep(ms, signal)
      if (call.isTokenForgotten) throw unsentError("their component is gone")
      return sleepInBackground(ms, signal)
    }
    return { signal: call.sending.signal, retryForMs: Infinity, pause }
  }

  /** Takes back all unsent calls of a client. The next user must not see an `error` for that. */
  #discard(client: Session): void {
    const error = unsentError("they were discarded")
    for (const call of this.#unsent) {
      if (call.endpoint.connection !== client) continue
      call.sending.abort(error)
      call.settle({ error })
      this.#dequeue(call)
      this.#remove(call)
    }
    this.refresh()
  }

  #takeBack(call: Queued<T>, error: unknown): void {
    this.#remove(call)
    this.#settle(call, { error })
  }

  #settle(call: Queued<T>, outcome: Outcome): void {
    if (!this.#dequeue(call)) return
    call.settle(outcome)
    if (!("error" in outcome)) return
    this.#failed.add(call)
    if (this.#subscribers.size === 0) console.error(outcome.error)
    for (const subscriber of this.#subscribers) subscriber.setRefusal(outcome.error)
  }

  #dequeue(call: Queued<T>): boolean {
    unsentOf(call.endpoint.connection).calls.delete(call)
    return this.#unsent.delete(call)
  }

  #remove(...calls: Call<T>[]): void {
    for (const call of calls) {
      if (this.calls.delete(call)) this.#bytes -= byteLength(call.encoded)
      if (call === this.lastSent) this.lastSent = undefined
    }
  }

  #freeIfUnused(): void {
    if (this.#isSending || this.#subscribers.size > 0) return
    this.#use.abort()
    this.#tails.delete(undefined)
    const hasUnreadCommand = this.settledCalls.some((call) => call.command)
    const leavers = [...this.#leavers]
    this.#leavers.clear()
    this.#remove(...this.settledCalls.filter((call) => this.#failed.has(call)))
    const isSmall = this.calls.size <= MAX_KEPT_CALLS && this.#bytes <= MAX_KEPT_BYTES
    if (isSmall && editedOf(this.#client).hasServer && editedOf(this.#client).has(this)) {
      for (const call of this.calls) this.#ofEarlierVisits.add(call)
      if (hasUnreadCommand) this.#catchUp(leavers)
      return
    }
    this.#catchingUp?.abort()
    editedOf(this.#client).delete(this)
    this.#remove(...this.calls)
    const ofClient = outboxes.get(this.#client)
    if (ofClient?.get(this.#key) === this) ofClient.delete(this.#key)
  }

  /** Only the stream shows what a command has stored. If the read fails, the call stays. */
  #catchUp(leavers: Subscriber<T>[]): void {
    this.#catchingUp ??= childController()
    for (const leaver of leavers) leaver.catchUp(this.#catchingUp.signal).catch(() => {})
  }

  /** Takes a kept outbox into use again. */
  #resume(): void {
    if (!this.#use.signal.aborted) return
    this.#catchingUp?.abort()
    this.#catchingUp = undefined
    this.#use = childController()
    this.states.beginVisit()
    for (const call of this.calls) {
      if (call.span?.end === Infinity) void this.#closeSpanAfterOutage([call])
    }
  }
}

/** Unlike `sleep`, it does not keep a Node.js process alive. */
function sleepInBackground(ms: number, signal?: AbortSignal): Promise<void> {
  return unlessAborted(new Promise((resolve) => Object(setTimeout(resolve, ms)).unref?.()), signal)
}
