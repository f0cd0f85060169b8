import { STREAM_CLOSED_HEADER, STREAM_TTL_HEADER } from "@durable-streams/client"
import { asciiJson, Codec, JSON_TYPE, jsonBody, parseJson } from "./codec.js"
import { type Endpoint, nextOffset, pinned } from "./endpoint.js"
import { hasCode, ignore } from "./errors.js"
import type { CallOptions, Request } from "./http/connection.js"
import { LINK_SECONDS } from "./link.js"
import { encodeSegment, parsePath } from "./path.js"
import { incarnationOf, Pin } from "./pin.js"
import { live } from "./read/live.js"
import { type Batch, batches, type FollowOptions, type ReadOptions, read } from "./read/reader.js"
import { hasPlaceholder } from "./read/retention.js"
import type { Session } from "./session.js"
import type { StateDefinition } from "./state/definition.js"
import { StateHandle, type StateOptions } from "./state/handle.js"
import { snapshotBody } from "./state/snapshot-body.js"
import { type Update, update } from "./state/update.js"
import { append } from "./write/append.js"
import { keyed } from "./write/producer.js"
import { Writer, type WriterOptions } from "./write/writer.js"

export interface StreamOptions {
  /** Messages are values for JSON (the default), strings for `text/*`, else `Uint8Array`. */
  contentType?: string
}

export interface CreateOptions extends CallOptions {
  attrs?: object
  ttlSeconds?: number
  /** For example `max-age=7d, max-bytes=1GiB`. */
  retentionRule?: string
  /** With false, a new stream does not get its bucket's rule. An existing one keeps its rule. */
  inheritRule?: boolean
  /** Accepts any existing stream and leaves it as it is, also a closed one. */
  ifMissing?: boolean
}

export interface ForkOptions extends Omit<CreateOptions, "inheritRule" | "ifMissing"> {
  /** The fork has the messages before this offset. Default: the tail. */
  offset?: string
}

export interface AppendOptions {
  /** Throws `Conflict` unless the stream ends at this offset. */
  expectOffset?: string
  /** Throws `Conflict` unless the first message gets this record number. JSON only. */
  expectRecord?: number
  /** Idempotency key: a later append with the same key succeeds and stores nothing. */
  key?: string
  signal?: AbortSignal
}

export interface CloseOptions extends Pick<AppendOptions, "expectOffset" | "signal"> {
  /** Replaces the client's option for this call. */
  retryForMs?: number
}

export interface StreamHead {
  /** The tail. */
  offset: string
  incarnation?: string
  closed: boolean
  contentType: string | null
  snapshotOffset: string | null
  /** The snapshot is the empty one of a retention rule, and holds no state. */
  snapshotIsPlaceholder?: boolean
  retainedOffset: string | null
  retentionRule: string | null
}

/** On a server without `--auth`, `token` and `expiresAtMs` are null. */
export interface Link {
  url: string
  token: string | null
  expiresAtMs: number | null
}

/** A stream with messages of type `T`. Received messages are not validated against `T`. */
export class Stream<T = unknown> {
  readonly url: string
  readonly #path: string
  readonly #endpoint: Endpoint<T>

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

  /**
   * A handle whose requests throw `STREAM_REPLACED` once another stream has the name.
   * Without an `incarnation`, it keeps this handle's, or takes that of its first response.
   */
  withIncarnation(incarnation?: string | null): Stream<T> {
    const { connection, codec, pin } = pinned(this.#endpoint)
    return new Stream(connection, this.#path, codec, incarnation ? new Pin(incarnation) : pin)
  }

  /** Also succeeds if the stream exists with the same configuration. */
  async create(options: CreateOptions = {}): Promise<this> {
    const { retentionRule, inheritRule = true, ifMissing, signal } = options
    const headers = { "content-type": this.#endpoint.codec.contentType, ...configuration(options) }
    const put = (more = {}) => this.#send("PUT", "", { headers: { ...headers, ...more }, signal })
    const declinesRule = !inheritRule && retentionRule === undefined
    try {
      await put(declinesRule ? { "stream-retention": "none" } : {})
    } catch (error) {
      if (!hasCode(error, "STREAM_EXISTS")) throw error
      if (ifMissing) return this
      if (!declinesRule) throw error
      // Compares the configuration without the rule, and never creates.
      await put({ "if-match": "*" })
    }
    return this
  }

  /** Creates a stream that begins with this one's messages. `to` is a path, as in `stream`. */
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

  async head({ signal }: CallOptions = {}): Promise<StreamHead> {
    const { headers } = await this.#send("HEAD", "", { signal })
    return {
      offset: nextOffset(headers),
      incarnation: incarnationOf(headers),
      closed: headers.has(STREAM_CLOSED_HEADER),
      contentType: headers.get("content-type"),
      snapshotOffset: headers.get("stream-snapshot-offset"),
      snapshotIsPlaceholder: hasPlaceholder(headers),
      retainedOffset: headers.get("stream-retained-offset"),
      retentionRule: headers.get("stream-retention"),
    }
  }

  async attrs({ signal }: CallOptions = {}): Promise<Record<string, unknown>> {
    return parseJson((await this.#send("GET", "/attrs", { signal })).body)
  }

  /** Replaces all attributes. */
  async setAttrs(attrs: object, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PUT", "/attrs", { ...jsonBody(attrs), signal })
  }

  /**
   * Stores the messages once, also through retries. Returns an offset behind them. Calls that are
   * not awaited can be stored in any order: `writer` keeps the order.
   */
  async append(messages: readonly T[], options: AppendOptions = {}): Promise<string> {
    if (!Array.isArray(messages)) throw new TypeError("append takes an array of messages")
    const { expectOffset, expectRecord, key, signal } = options
    const encoded = messages.map((message) => this.#endpoint.codec.encode(message))
    const request = { expectOffset, expectRecord, signal }
    return (await append(this.#endpoint, encoded, request, keyed(key))).offset
  }

  /**
   * Reads, decides, and appends unless another writer came first. Returns the stored messages:
   * for a repeated `key`, those of the first time.
   */
  update<S>(options: Update<T, S>): Promise<T[]> {
    return update(pinned(this.#endpoint), options)
  }

  /** A handle that loads, updates and follows the state to which the messages add up. */
  state<S>(definition: StateDefinition<T, S>, options: StateOptions = {}): StateHandle<T, S> {
    return new StateHandle(this.#endpoint, definition, options)
  }

  writer(options: WriterOptions = {}): Writer<T> {
    return new Writer(this.#endpoint, options)
  }

  /** Reads up to the tail. */
  read(options: ReadOptions = {}): AsyncGenerator<Batch<T>, void> {
    return read(this.#endpoint, options)
  }

  /** Reads the snapshot and the messages behind it, as they arrive. */
  bootstrap({
    signal,
    skipGaps,
  }: Pick<ReadOptions, "signal" | "skipGaps"> = {}): AsyncGenerator<Batch<T>, void> {
    return this.read({ bootstrap: true, skipGaps, signal })
  }

  /** Reads and waits for new messages, until the stream is closed. Reconnects by itself. */
  follow(options: FollowOptions = {}): AsyncGenerator<Batch<T>, void> {
    return live(options, (request) => batches(this.#endpoint, options, request))
  }

  /**
   * Publishes the state before `offset`: a `Uint8Array` or `ArrayBuffer` as it is, any other value
   * as JSON. Throws for a value whose content JSON drops, such as a map or a set.
   */
  async publishSnapshot(
    offset: string,
    state: unknown,
    { signal }: CallOptions = {},
  ): Promise<void> {
    const request = snapshotBody(state)
    await this.#send("PUT", `/snapshot/${encodeSegment(offset)}`, { ...request, signal })
  }

  /** Discards the messages before `offset`. A snapshot has to cover them. */
  async retain(offset: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PUT", `/retention/${encodeSegment(offset)}`, { signal })
  }

  /** Sets a rule such as `max-age=7d`. `none` removes it. */
  async setRetentionRule(rule: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#send("PUT", "/retention-rule", { headers: { "stream-retention": rule }, signal })
  }

  /** Has the server sign a link that reads this stream. */
  async link({
    expiresInSeconds = LINK_SECONDS,
    signal,
  }: CallOptions & { expiresInSeconds?: number } = {}): Promise<Link> {
    const { connection, path } = this.#endpoint
    const request = jsonBody({ path: path.encoded, expires_in_seconds: expiresInSeconds })
    const { body } = await connection.send("/-/links", { method: "POST", ...request, signal })
    const link = parseJson<{ url: string; token: string | null; expires_at_ms: number | null }>(
      body,
    )
    return { url: link.url, token: link.token, expiresAtMs: link.expires_at_ms }
  }

  /** Closes the stream, in one step with the message `last`. */
  async close(last?: T, { expectOffset, signal, retryForMs }: CloseOptions = {}): Promise<void> {
    if (last === undefined) {
      const headers = { [STREAM_CLOSED_HEADER]: true, "stream-expected-offset": expectOffset }
      await this.#send("POST", "", { headers, signal, retryForMs })
    } else {
      const request = { close: true, expectOffset, signal, retryForMs }
      await append(this.#endpoint, [this.#endpoint.codec.encode(last)], request)
    }
  }

  /** Also succeeds if the stream does not exist. */
  async delete({ signal }: CallOptions = {}): Promise<void> {
    await this.#send("DELETE", "", { signal }).catch(ignore("STREAM_NOT_FOUND", "STREAM_DELETED"))
  }

  #send(method: string, resource = "", request: Request = {}) {
    const { connection, path, pin } = this.#endpoint
    const target = resource ? path.resources + resource : path.encoded
    return connection.send(target, { method, pin, ...request })
  }
}

function configuration({ attrs, ttlSeconds, retentionRule }: CreateOptions) {
  return {
    "stream-attrs": attrs && asciiJson(attrs),
    "stream-retention": retentionRule,
    [STREAM_TTL_HEADER]: ttlSeconds,
  }
}
