/** The list of `useStream`: it follows a stream at one end, and loads older messages at the other. */

import type { ConnectionState } from "../http/connection.js"
import { pinAfterRedaction } from "../pin.js"
import { childController } from "../signals.js"
import type { Stream } from "../stream.js"
import { wholeNumber } from "./range.js"
import type { Batch, FollowOptions } from "./reader.js"
import { recordIn } from "./records.js"
import type { Gap } from "./retention.js"

/** How many messages `loadOlder` loads if neither the call nor the option `last` says it. */
const DEFAULT_COUNT = 50

/** The options of `useStream`. */
export interface UseStreamOptions
  extends Pick<
    FollowOptions,
    "offset" | "incarnation" | "last" | "bootstrap" | "skipGaps" | "waitForCreation"
  > {
  /**
   * On JSON streams: begins with this message, counted from 0, such as the first unread one.
   * It is ignored if there is an `offset`.
   *
   * - The hook loads everything up to the tail. For a link to an old message, use
   *   `stream.read({ record, before })`.
   * - `maxMessages` keeps the newest messages, and so can drop this one.
   * - A new value restarts the list, so do not pass a read marker that moves.
   * - The status becomes `failed` if the record is beyond the tail, or if `last` is set too.
   *   It becomes `gone` if the record is discarded, unless `skipGaps` is set.
   */
  record?: number
  /** Keeps only so many of the newest messages. `loadOlder` raises it. Default: all. */
  maxMessages?: number
}

/** The result of `useStream`. */
export interface StreamState<T> {
  /** The messages that have been read, oldest first. */
  messages: T[]
  /** On JSON streams: the record number of the first of `messages`, unless a bootstrap gave it. */
  record?: number
  /** Whether `loadOlder` can find messages. False on other streams than JSON, and with a `snapshot`. */
  hasOlder?: boolean
  /**
   * Puts up to `count` older messages before `messages`, and raises `maxMessages` by `count`.
   * Default: the option `last`, or 50. Concurrent calls share the first one's request.
   * Rejects if the read fails, for example with `STREAM_REPLACED`.
   */
  loadOlder?: (count?: number) => Promise<void>
  /** Drops the messages and starts again with the options, even after `gone` or `failed`. */
  restart?: () => void
  /** The offset after `messages`, once a batch has arrived. */
  offset?: string
  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  incarnation?: string
  /** With `bootstrap`: it stands for everything before `messages`. */
  snapshot?: Uint8Array
  /** The latest gap, with `skipGaps`. */
  gap?: Gap
  /** `live` means that the messages have reached the tail. `idle` is for a missing `stream`. */
  status: "idle" | "connecting" | ConnectionState | "closed" | "failed"
  /** Why the status is `gone` or `failed`. */
  error?: unknown
}

export type View<T> = StreamState<T> & { hasOlder: boolean }

export const CONNECTING: View<never> = { messages: [], status: "connecting", hasOlder: false }

export class MessageWindow<T> {
  readonly #stream: Stream<T>
  #options: UseStreamOptions
  readonly #render: (view: View<T>) => void
  readonly #open = new AbortController()
  /** Aborted when the list is closed, or starts again. */
  #reading = childController(this.#open.signal)
  #view: View<T> = CONNECTING
  /** The record of each message. A gap leaves a hole, and a bootstrap has no numbers. */
  #records: (number | undefined)[] = []
  /** The record of the next live message. */
  #next?: number
  /** The stream is known to keep no record before this one. */
  #oldest = 0
  #maxMessages: number
  #loading?: Promise<void>

  constructor(
    stream: Stream<T>,
    { maxMessages = Infinity, ...options }: UseStreamOptions,
    render: (view: View<T>) => void,
  ) {
    this.#stream = stream
    this.#options = options
    this.#maxMessages = maxMessages
    this.#render = render
  }

  async follow(): Promise<void> {
    const { signal } = this.#reading
    let isGone = false
    const onState = (status: ConnectionState) => {
      isGone = status === "gone"
      if (status === "retrying") this.#change({ status })
    }
    const options = { ...this.#options, signal, onState, onPage: this.#noteOldest }
    try {
      for await (const batch of this.#stream.follow(options)) this.#append(batch)
    } catch (error) {
      if (!this.#restartIfRedacted(error))
        this.#change({ status: isGone ? "gone" : "failed", error })
    }
  }

  close(): void {
    this.#open.abort()
  }

  async loadOlder(count = this.#options.last || DEFAULT_COUNT): Promise<void> {
    const wanted = wholeNumber("count", count)
    const { hasOlder, record } = this.#view
    if (!hasOlder || record === undefined || wanted === 0) return
    this.#loading ??= this.#load(wanted, record).finally(() => {
      this.#loading = undefined
    })
    await this.#loading
  }

  /** Drops the messages, and reads them again. A handle with an incarnation insists on that one. */
  #restartIfRedacted(error: unknown): boolean {
    const pin = pinAfterRedaction(error)
    if (!pin || this.#stream.endpoint.pin) return false
    this.#reading.abort()
    this.#reading = childController(this.#open.signal)
    this.#options = { ...this.#options, incarnation: pin.incarnation }
    this.#view = CONNECTING
    this.#records = []
    this.#next = undefined
    this.#change({})
    void this.follow()
    return true
  }

  async #load(count: number, before: number): Promise<void> {
    const { signal } = this.#reading
    const stream = this.#stream.withIncarnation(this.#view.incarnation)
    const options = { last: count, before, skipGaps: true, signal, onPage: this.#noteOldest }
    // The bound rises first. So if live messages push out `before`, the older ones have no room.
    const bound = this.#maxMessages
    this.#maxMessages += count
    let older: T[] = []
    try {
      for await (const { messages, gap } of stream.read(options)) {
        older = gap ? messages : older.concat(messages)
      }
    } catch (error) {
      this.#maxMessages = bound
      if (this.#view.messages.length > bound) this.#change({})
      if (signal.aborted || this.#restartIfRedacted(error)) return
      throw error
    }
    if (signal.aborted || this.#view.record !== before) return
    const start = before - older.length
    if (older.length < count) this.#oldest = Math.max(this.#oldest, start)
    this.#records = recordsFrom(start, older).concat(this.#records)
    this.#change({ messages: joined(older, this.#view.messages) })
  }

  #append(batch: Batch<T>): void {
    const view = this.#view
    const { snapshot = view.snapshot, gap = view.gap, offset, incarnation, record } = batch
    // A restart after a redaction has to begin at the same place.
    if (this.#options.offset === "now" && incarnation) this.#options = { ...this.#options, offset }
    const messages = joined(batch.snapshot ? [] : view.messages, batch.messages)
    this.#records = joined(batch.snapshot ? [] : this.#records, recordsFrom(record, batch.messages))
    this.#next = record === undefined ? undefined : record + batch.messages.length
    const status = batch.closed ? "closed" : batch.upToDate ? "live" : view.status
    this.#change({ messages, offset, incarnation, snapshot, gap, status })
  }

  /** Applies the bound, and renders. */
  #change(members: Partial<StreamState<T>>): void {
    const view = { ...this.#view, ...members }
    const excess = view.messages.length - this.#maxMessages
    if (excess > 0) {
      view.messages = view.messages.slice(excess)
      this.#records = this.#records.slice(excess)
    }
    view.record = view.messages.length > 0 ? this.#records[0] : this.#next
    // A snapshot stands for the older messages.
    view.hasOlder = !view.snapshot && view.record !== undefined && view.record > this.#oldest
    this.#view = view
    if (!this.#open.signal.aborted) this.#render(view)
  }

  readonly #noteOldest = (headers: Headers): void => {
    this.#oldest = Math.max(this.#oldest, recordIn(headers, "first") ?? 0)
  }
}

/** Keeps the identity of a list to which nothing is added. */
function joined<V>(first: V[], second: V[]): V[] {
  if (second.length === 0) return first
  return first.length === 0 ? second : first.concat(second)
}

function recordsFrom(start: number | undefined, messages: unknown[]): (number | undefined)[] {
  return messages.map((_, index) => (start === undefined ? undefined : start + index))
}
