import { Codec, JSON_TYPE, jsonBody, parseJson } from "./codec.js"
import { type Endpoint, nextOffset, pinned } from "./endpoint.js"
import { ignore } from "./errors.js"
import { STREAM_CLOSED_HEADER } from "./headers.js"
import type { CallOptions, Request } from "./http/connection.js"
import { createLink, type Link, type LinkOptions } from "./management/links.js"
import { encodeSegment, parsePath, textOfName } from "./path.js"
import { incarnationOf, Pin } from "./pin.js"
import { live } from "./read/live.js"
import { type Batch, batches, type FollowOptions, type ReadOptions, read } from "./read/reader.js"
import { recordIn } from "./read/records.js"
import { hasPlaceholder } from "./read/retention.js"
import type { Session } from "./session.js"
import type { AnyStateDefinition } from "./state/definition.js"
import { StateHandle } from "./state/handle.js"
import type { StateOptions } from "./state/options.js"
import { snapshotBody } from "./state/snapshot-body.js"
import { type CreateOptions, configuration, create } from "./write/create.js"
import { appendAtOnce, appendInOrder } from "./write/order.js"
import { keyed } from "./write/producer.js"
import { Writer, type WriterOptions } from "./write/writer.js"

/** The options of a stream's handle. */
export interface StreamOptions {
  /** Messages are values for JSON (the default), strings for `text/*`, else `Uint8Array`. */
  contentType?: string
}

export type { CreateOptions, Link, LinkOptions }

/** The options of `Stream.fork`. */
export interface ForkOptions extends Omit<CreateOptions, "inheritRule" | "ifMissing"> {
  /** The fork has the messages before this offset. Default: the tail. */
  offset?: string
}

/** The options of `Stream.append`. */
export interface AppendOptions {
  /** Throws `Conflict` unless the stream ends at this offset. */
  expectOffset?: string
  /** Throws `Conflict` unless the first message gets this record number. JSON only. */
  expectRecord?: number
  /** Idempotency key: a later append with the same key succeeds and stores nothing. */
  key?: string
  /** Ends the call, which then throws the signal's reason. The messages may still be stored. */
  signal?: AbortSignal
}

/** The options of `Stream.close`. */
export interface CloseOptions extends Pick<AppendOptions, "expectOffset" | "signal"> {
  /** Replaces the client's option for this call. */
  retryForMs?: number
}

/** The metadata of a stream. */
export interface StreamHead {
  /** The tail: the offset after the last message. */
  offset: string
  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  incarnation?: string
  /** On JSON streams: the record number that the next message gets. */
  nextRecord?: number
  /** Whether the stream refuses further messages. */
  closed: boolean
  /** The content type with which the stream was created. */
  contentType: string | null
  /** The latest snapshot covers the messages before this offset. */
  snapshotOffset: string | null
  /** The snapshot is the empty one of a retention rule, and holds no state. */
  snapshotIsPlaceholder?: boolean
  /** The messages before this offset are discarded. */
  retainedOffset: string | null
  /** The stream's retention rule, such as `max-age=7d`. */
  retentionRule: string | null
}

const encodeOffset = (offset: string) => encodeSegment(textOfName(offset, "an offset"))

/** A stream with messages of type `T`. Received messages are not validated against `T`. */
export class Stream<T = unknown> {
  /** The URL of the stream, without a credential. */
  readonly url: string
  readonly #path: string
  readonly #endpoint: Endpoint<T>
  /** `withIncarnation` has got an argument, which may have had no value. */
  #expectsIncarnation = false
  #store = appendInOrder

  /** @internal */
  constructor(
    connection: Session,
    path: string,
    { contentType = JSON_TYPE }: StreamOptions,
    pin?: Pin,
  ) {
    this.#path = path
    this.#endpoint = { connection, path: parsePath(path), codec: new Codec(contentType), pin }
    this.url = connection.url + this.#endpoint.path.encoded
  }

  /** @internal */
  get endpoint(): Endpoint<T> {
    return this.#endpoint
  }

  /** @internal The client's limit on the retries of a request. */
  get retryForMs(): number {
    return this.#endpoint.connection.retryForMs
  }

  /** @internal The incarnation that this handle is tied to. */
  get incarnation(): string | undefined {
    return this.#endpoint.pin?.incarnation
  }

  /** @internal A handle whose appends neither wait for the application's, nor hold them up. */
  get unordered(): Stream<T> {
    const { connection, codec, pin } = this.#endpoint
    const stream = new Stream<T>(connection, this.#path, codec, pin)
    stream.#store = appendAtOnce
    return stream
  }

  /**
   * A handle whose requests throw `STREAM_REPLACED` once another stream has the name.
   * Without an `incarnation`, it keeps this handle's, or takes that of its first response.
   */
  withIncarnation(...given: [incarnation?: string | null]): Stream<T> {
    const [incarnation] = given
    const { connection, codec, pin: inherited } = pinned(this.#endpoint)
    const pin = incarnation ? new Pin(incarnation) : inherited
    const stream = new Stream<T>(connection, this.#path, codec, pin)
    stream.#expectsIncarnation = this.#expectsIncarnation || given.length > 0
    return stream
  }

  /**
   * Creates the stream. If it exists with another configuration, or is closed, the call throws
   * `STREAM_EXISTS`, unless it has `ifMissing`.
   *
   * @example
   * ```ts
   * const notes = await bucket.stream("notes").create({ ifMissing: true })
   * ```
   */
  async create(options: CreateOptions = {}): Promise<this> {
    await create(this.#endpoint, options)
    return this
  }

  /**
   * Creates a stream that begins with this one's messages. `to` is a path, as in `Headwater.stream`.
   *
   * @example
   * ```ts
   * const draft = await stream.fork("/demo/draft")
   * ```
   */
  async fork(to: string, options: ForkOptions = {}): Promise<Stream<T>> {
    const { connection, path, codec, pin } = this.#endpoint
    // The request for a fork cannot name the incarnation of its source.
    if (pin) await this.head(options)
    const fork = new Stream<T>(connection, to, codec)
    const source = { "stream-forked-from": path.encoded, "stream-fork-offset": options.offset }
    const headers = { ...source, ...configuration(options) }
    await fork.#send("PUT", "", { headers, signal: options.signal })
    return fork
  }

  /** Returns the stream's metadata. Throws an error with the status 404 if the stream is missing. */
  async head({ signal }: CallOptions = {}): Promise<StreamHead> {
    const { headers } = await this.#send("HEAD", "", { signal })
    return {
      offset: nextOffset(headers),
      incarnation: incarnationOf(headers),
      nextRecord: recordIn(headers, "next"),
      closed: headers.has(STREAM_CLOSED_HEADER),
      contentType: headers.get("content-type"),
      snapshotOffset: headers.get("stream-snapshot-offset"),
      snapshotIsPlaceholder: hasPlaceholder(headers),
      retainedOffset: headers.get("stream-retained-offset"),
      retentionRule: headers.get("stream-retention"),
    }
  }

  /** Returns the stream's attributes. */
  async attrs({ signal }: CallOptions = {}): Promise<Record<string, unknown>> {
    return parseJson((await this.#send("GET", "/attrs", { signal })).body)
  }

  /**
   * Sets the top-level attributes in `attrs`, and removes those that are `null` there. All others
   * stay, even if another writer changes them at the same time.
   *
   * @example
   * ```ts
   * await stream.mergeAttrs({ title: "Lamps", draft: null })
   * ```
   */
  async mergeAttrs(attrs: object, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PATCH", "/attrs", { ...jsonBody(attrs), signal })
  }

  /** Replaces all attributes, including a state's summary. To change some, use `mergeAttrs`. */
  async setAttrs(attrs: object, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PUT", "/attrs", { ...jsonBody(attrs), signal })
  }

  /**
   * Stores the messages once, even across retries, and returns an offset after them. A client
   * stores a stream's appends in the order of the calls, even if you do not await them. On Cloudflare
   * Workers, and with your own `fetch` and no token, use `writer` for that.
   * Throws `STREAM_NOT_FOUND`, `STREAM_CLOSED`, `Conflict` if a condition does not hold, and a
   * `TypeError` for a message whose content JSON drops, such as one with a map or a set.
   *
   * @example
   * ```ts
   * const offset = await stream.append([{ type: "placed" }], { key: "request-17" })
   * await stream.append([{ type: "paid" }], { expectOffset: offset })
   * ```
   */
  async append(messages: readonly T[], options: AppendOptions = {}): Promise<string> {
    if (!Array.isArray(messages)) throw new TypeError("append takes an array of messages")
    const { expectOffset, expectRecord, key, signal } = options
    const endpoint = this.#endpoint
    const encoded = messages.map((message) => endpoint.codec.encode(message))
    const request = { expectOffset, expectRecord, signal }
    return this.#store({ endpoint, messages: encoded, request, key: keyed(key) })
  }

  /**
   * Returns a handle that loads, updates and follows the state to which the messages add up.
   *
   * @example
   * ```ts
   * const balance = bucket.stream<number>("account-7").state({
   *   name: "balance",
   *   version: 1,
   *   initial: 0,
   *   fold: (cents, amount) => cents + amount,
   * })
   * const { state } = await balance.update((cents) => (cents >= 500 ? [-500] : []))
   * ```
   */
  state<S>(definition: AnyStateDefinition<T, S>, options: StateOptions = {}): StateHandle<T, S> {
    return new StateHandle(this.#endpoint, definition, options)
  }

  /**
   * Returns a writer, which appends in the background and keeps the order. Its messages share
   * requests, so use it for one user only.
   *
   * @example
   * ```ts
   * const writer = stream.writer()
   * for (const text of ["one", "two"]) writer.append({ text })
   * await writer.close()
   * ```
   */
  writer(options: WriterOptions = {}): Writer<T> {
    return new Writer(this.#endpoint, options)
  }

  /**
   * Reads up to the tail. Throws `STREAM_NOT_FOUND`, or `OFFSET_TRIMMED` if messages are discarded.
   *
   * It ends with the first batch that is `upToDate`, so it includes messages that are appended
   * meanwhile, and does not end while a writer is faster than your loop. To set a limit, call `head`
   * first, and leave the loop when a batch reaches that offset.
   *
   * @example
   * ```ts
   * for await (const { messages } of stream.read({ last: 20 })) console.log(messages)
   * for await (const { record } of stream.read({ last: 20, before: 100 })) console.log(record)
   * ```
   */
  read(options: ReadOptions = {}): AsyncGenerator<Batch<T>, void> {
    return read(this.#endpoint, options)
  }

  /**
   * Reads the snapshot and the messages after it, up to the tail. Without `skipGaps`, it throws
   * `OFFSET_TRIMMED` if messages are discarded that no snapshot covers.
   */
  bootstrap({
    signal,
    skipGaps,
  }: Pick<ReadOptions, "signal" | "skipGaps"> = {}): AsyncGenerator<Batch<T>, void> {
    return this.read({ bootstrap: true, skipGaps, signal })
  }

  /**
   * Reads and waits for new messages, until the stream is closed. Reconnects by itself. Throws as
   * `read` does, and `STREAM_REPLACED` if another stream takes the name.
   *
   * @example
   * ```ts
   * const signal = AbortSignal.timeout(60_000)
   * for await (const { messages, offset } of stream.follow({ signal })) console.log(messages, offset)
   * ```
   */
  follow(options: FollowOptions = {}): AsyncGenerator<Batch<T>, void> {
    return live(options, (request) => batches(this.#endpoint, options, request))
  }

  /**
   * Publishes the state before `offset`: a `Uint8Array` or `ArrayBuffer` as it is, any other value
   * as JSON. Throws for a value whose content JSON drops, such as one with a map or a set.
   */
  async publishSnapshot(
    offset: string,
    state: unknown,
    { signal }: CallOptions = {},
  ): Promise<void> {
    const request = snapshotBody(state)
    await this.#send("PUT", `/snapshot/${encodeOffset(offset)}`, { ...request, signal })
  }

  /** Discards the messages before `offset`. A snapshot has to cover them. */
  async retain(offset: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PUT", `/retention/${encodeOffset(offset)}`, { signal })
  }

  /** Sets a rule such as `max-age=7d`. `none` removes it. */
  async setRetentionRule(rule: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PUT", "/retention-rule", { headers: { "stream-retention": rule }, signal })
  }

  /** Has the server sign a link that reads this stream. */
  async link(options: LinkOptions = {}): Promise<Link> {
    return createLink(this.#endpoint, options)
  }

  /** Closes the stream after the earlier calls of `append`, in one step with the message `last`. */
  async close(last?: T, { expectOffset, signal, retryForMs }: CloseOptions = {}): Promise<void> {
    const endpoint = this.#endpoint
    const messages = last === undefined ? [] : [endpoint.codec.encode(last)]
    const request = { close: true, expectOffset, signal, retryForMs }
    await this.#store({ endpoint, messages, request })
  }

  /**
   * Deletes the stream. Succeeds even if the stream does not exist.
   *
   * With `expectOffset`, it throws `Conflict` and deletes nothing if the stream ends at another
   * offset. A re-created stream of equal length matches too, unless this handle has an
   * incarnation. It then throws `STREAM_REPLACED`, which is not a `Conflict`.
   * An `expectOffset` without a value is a `TypeError`. So is a call whose only condition is
   * `withIncarnation(undefined)`.
   *
   * @example
   * ```ts
   * const { offset, incarnation } = await stream.head()
   * await stream.withIncarnation(incarnation).delete({ expectOffset: offset })
   * ```
   */
  async delete(options: Pick<AppendOptions, "expectOffset" | "signal"> = {}): Promise<void> {
    const { expectOffset, signal } = options
    if ("expectOffset" in options && typeof expectOffset !== "string") {
      throw new TypeError("expectOffset has no value: omit it to delete the stream in any case")
    }
    if (this.#expectsIncarnation && !this.incarnation && !expectOffset) {
      throw new TypeError(
        "the incarnation has no value: omit withIncarnation to delete in any case",
      )
    }
    const request = { headers: { "stream-expected-offset": expectOffset }, signal }
    await this.#send("DELETE", "", request).catch(ignore("STREAM_NOT_FOUND", "STREAM_DELETED"))
  }

  #send(method: string, resource = "", request: Request = {}) {
    const { connection, path, pin } = this.#endpoint
    const target = resource ? path.resources + resource : path.encoded
    return connection.send(target, { method, pin, ...request })
  }
}
