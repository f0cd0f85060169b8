import { STREAM_CLOSED_HEADER, STREAM_TTL_HEADER } from "@durable-streams/client"
import { append } from "./append.js"
import { asciiJson, Codec, JSON_TYPE, parseJson } from "./codec.js"
import type { Connection, Request } from "./connection.js"
import { type Endpoint, nextOffset, pinned } from "./endpoint.js"
import { Conflict, HeadwaterError, hasCode, ignore } from "./errors.js"
import { LINK_SECONDS } from "./link.js"
import { live } from "./live.js"
import { encodeSegment, parsePath } from "./path.js"
import { incarnationOf, Pin } from "./pin.js"
import { type Batch, batches, type FollowOptions, type ReadOptions } from "./reader.js"
import { hasPlaceholder } from "./retention.js"
import { Writer, type WriterOptions } from "./writer.js"

const UPDATE_ATTEMPTS = 1000

export interface StreamOptions {
  /** Messages are values for JSON (the default), strings for `text/*`, else `Uint8Array`. */
  contentType?: string
}

export interface CreateOptions {
  attrs?: object
  ttlSeconds?: number
  /** For example `max-age=7d, max-bytes=1GiB`. */
  retentionRule?: string
  /** With false, a new stream does not get its bucket's rule. An existing one keeps its rule. */
  inheritRule?: boolean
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

export interface Update<T, S> extends Pick<AppendOptions, "key" | "signal"> {
  /** The state of an empty stream. A snapshot, parsed as JSON, replaces it. */
  initial: S
  fold: (state: S, message: T) => S
  /** Returns the messages to append. Runs again after a conflict, up to 1,000 times. */
  decide: (state: S) => T[] | Promise<T[]>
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
    connection: Connection,
    path: string,
    { contentType = JSON_TYPE }: StreamOptions,
    pin?: Pin,
  ) {
    this.#path = path
    this.#endpoint = { connection, path: parsePath(path), codec: new Codec(contentType), pin }
    this.url = connection.url + this.#endpoint.path.encoded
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
    const { attrs, ttlSeconds, retentionRule, inheritRule = true } = options
    const headers = {
      "content-type": this.#endpoint.codec.contentType,
      "stream-attrs": attrs && asciiJson(attrs),
      "stream-retention": retentionRule,
      [STREAM_TTL_HEADER]: ttlSeconds,
    }
    const put = (more = {}) => this.#send("PUT", "", { headers: { ...headers, ...more } })
    const declinesRule = !inheritRule && retentionRule === undefined
    try {
      await put(declinesRule ? { "stream-retention": "none" } : {})
    } catch (error) {
      if (!(declinesRule && hasCode(error, "STREAM_EXISTS"))) throw error
      // Compares the configuration without the rule, and never creates.
      await put({ "if-match": "*" })
    }
    return this
  }

  async head(): Promise<StreamHead> {
    const { headers } = await this.#send("HEAD")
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

  async attrs(): Promise<Record<string, unknown>> {
    return parseJson((await this.#send("GET", "/attrs")).body)
  }

  /** Replaces all attributes. */
  async setAttrs(attrs: object): Promise<void> {
    await this.#send("PUT", "/attrs", jsonBody(attrs))
  }

  /** Stores the messages once, also through retries. Returns an offset behind them. */
  async append(messages: readonly T[], options: AppendOptions = {}): Promise<string> {
    if (!Array.isArray(messages)) throw new TypeError("append takes an array of messages")
    const { expectOffset, expectRecord, key, signal } = options
    const headers = { "stream-expected-offset": expectOffset, "stream-record-match": expectRecord }
    const producer = key === undefined ? undefined : { id: key, epoch: 0, sequence: 0 }
    const encoded = messages.map((message) => this.#endpoint.codec.encode(message))
    return append(this.#endpoint, encoded, { headers, signal }, producer)
  }

  /** Reads, decides, and appends unless another writer came first. Returns the last decision. */
  async update<S>({ initial, fold, decide, key, signal }: Update<T, S>): Promise<T[]> {
    const stream = this.withIncarnation()
    let state = initial
    let offset: string | undefined
    for (let attempt = 1; ; attempt++) {
      for await (const batch of stream.read({ offset, bootstrap: true, skipGaps: false, signal })) {
        if (batch.snapshot) state = parseState(batch.snapshot)
        for (const message of batch.messages) state = fold(state, message)
        offset = batch.offset
      }
      const messages = await decide(state)
      try {
        if (messages.length === 0) return messages
        await stream.append(messages, { expectOffset: offset, key, signal })
        return messages
      } catch (error) {
        if (!(error instanceof Conflict) || attempt === UPDATE_ATTEMPTS) throw error
      }
    }
  }

  writer(options: WriterOptions = {}): Writer<T> {
    return new Writer(this.#endpoint, options)
  }

  /** Reads up to the tail. */
  async *read(options: ReadOptions = {}): AsyncGenerator<Batch<T>, void> {
    for await (const batch of batches(this.#endpoint, options, { signal: options.signal })) {
      yield batch
      if (batch.upToDate) return
    }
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

  /** Publishes the state before `offset`: a `Uint8Array` as it is, any other value as JSON. */
  async publishSnapshot(offset: string, state: unknown): Promise<void> {
    const request = state instanceof Uint8Array ? { body: new Uint8Array(state) } : jsonBody(state)
    await this.#send("PUT", `/snapshot/${encodeSegment(offset)}`, request)
  }

  /** Discards the messages before `offset`. A snapshot has to cover them. */
  async retain(offset: string): Promise<void> {
    await this.#send("PUT", `/retention/${encodeSegment(offset)}`)
  }

  /** Sets a rule such as `max-age=7d`. `none` removes it. */
  async setRetentionRule(rule: string): Promise<void> {
    await this.#send("PUT", "/retention-rule", { headers: { "stream-retention": rule } })
  }

  /** Has the server sign a link that reads this stream. */
  async link({
    expiresInSeconds = LINK_SECONDS,
  }: {
    expiresInSeconds?: number
  } = {}): Promise<Link> {
    const { connection, path } = this.#endpoint
    const request = jsonBody({ path: path.encoded, expires_in_seconds: expiresInSeconds })
    const { body } = await connection.send("/-/links", { method: "POST", ...request })
    const link = parseJson<{ url: string; token: string | null; expires_at_ms: number | null }>(
      body,
    )
    return { url: link.url, token: link.token, expiresAtMs: link.expires_at_ms }
  }

  /** Closes the stream, in one step with the message `last`. */
  async close(last?: T): Promise<void> {
    const request = { headers: { [STREAM_CLOSED_HEADER]: true } }
    if (last === undefined) await this.#send("POST", "", request)
    else await append(this.#endpoint, [this.#endpoint.codec.encode(last)], request)
  }

  /** Also succeeds if the stream does not exist. */
  async delete(): Promise<void> {
    await this.#send("DELETE").catch(ignore("STREAM_NOT_FOUND", "STREAM_DELETED"))
  }

  #send(method: string, resource = "", request: Request = {}) {
    const { connection, path, pin } = this.#endpoint
    const target = resource ? path.resources + resource : path.encoded
    return connection.send(target, { method, pin, ...request })
  }
}

function jsonBody(value: unknown): Request {
  return { headers: { "content-type": JSON_TYPE }, body: new Codec(JSON_TYPE).encode(value) }
}

function parseState<S>(snapshot: Uint8Array): S {
  if (snapshot.length > 0) return parseJson(snapshot)
  throw new HeadwaterError(410, "OFFSET_TRIMMED", "history is discarded, and the snapshot is empty")
}
