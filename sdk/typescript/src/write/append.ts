/** An append of encoded messages, with its retries. */

import { type Endpoint, nextOffset } from "../endpoint.js"
import { ForeignResponse, refusal } from "../errors.js"
import { type Bytes, byteLength, frameAll } from "../frames.js"
import {
  PRODUCER_EPOCH_HEADER,
  PRODUCER_ID_HEADER,
  PRODUCER_SEQ_HEADER,
  STREAM_CLOSED_HEADER,
} from "../headers.js"
import type { Fields, Request } from "../http/connection.js"
import { type Incoming, readAll, readJson } from "../http/incoming.js"
import { nameStream } from "../http/stream-errors.js"
import { jsonArray } from "../json-array.js"
import { incarnationOf, replaced } from "../pin.js"
import { encodeId, type Producer } from "./producer.js"
import { type Appended, MAX_SHARED_BYTES } from "./shared-append.js"

/** A proxy may break off a request with a huge name or key, which would fail all its appends. */
const MAX_SHARED_TEXT = 1024

export interface AppendRequest
  extends Pick<
    Request,
    "signal" | "retryForMs" | "onRetry" | "showsRetries" | "isLongLived" | "keepalive" | "pause"
  > {
  expectOffset?: string
  expectRecord?: number
  close?: boolean
  /** Shares no request, so that its numbers of the producer are known in advance. */
  alone?: boolean
  /** Called just before each request is built. Until then, JSON messages may be added or removed. */
  beforeSend?: () => void
  /** Whether it has several calls. They use the shared route, which a proxy can refuse. */
  isJoined?: () => boolean
  /** The attributes that it sets. Null removes one. They need `sendElement`. */
  attrs?: object
  /** Sends it alone, but not to the stream's own URL, which would ignore the attributes. */
  sendElement?: (element: () => object) => Promise<Appended>
}

/** One append of a request for several streams. */
export interface StreamAppend<T> extends Pick<AppendRequest, "expectOffset" | "close" | "attrs"> {
  endpoint: Endpoint<T>
  messages: Bytes[]
}

interface FrameResult {
  status: number
  stream_next_offset: string
  code?: string
  error?: string
}

/**
 * Stores the messages, and advances the producer. The default producer is one of the pool. With
 * `null`, a retry can store the messages again.
 */
export async function append<T>(
  endpoint: Endpoint<T>,
  messages: Bytes[],
  request: AppendRequest,
  producer?: Producer | null,
): Promise<Appended> {
  const { connection, path } = endpoint
  if (producer === undefined) {
    const withPooled = (pooled: Producer) => append(endpoint, messages, request, pooled)
    return connection.producers.use(path.name, withPooled)
  }
  const operation = new Append(endpoint, messages, request, producer)
  const attempt = (isRetry: boolean) =>
    operation.attempt(isRetry).catch((error) => {
      // The reason of an abort is the application's object.
      throw request.signal?.aborted ? error : nameStream(error, path.name)
    })
  const appended = await connection.retry(request, attempt)
  if (producer) producer.sequence += operation.isBatch ? messages.length : 1
  return appended
}

class Append<T> {
  /** Alone, it goes to `append-batch`, where each message takes a number of the producer. */
  readonly isBatch: boolean
  readonly #endpoint: Endpoint<T>
  readonly #messages: Bytes[]
  readonly #request: AppendRequest
  readonly #producer: Producer | null
  readonly #startedAt = performance.now()
  /** A shared request takes one number for a batch, so its retries have to keep their form. */
  #form?: "alone" | "shared"
  #wasShared = false
  #isRetry = false

  constructor(
    endpoint: Endpoint<T>,
    messages: Bytes[],
    request: AppendRequest,
    producer: Producer | null,
  ) {
    this.#endpoint = endpoint
    this.#messages = messages
    this.#request = request
    this.#producer = producer
    this.isBatch = !endpoint.codec.isJson && messages.length > 1 && !request.sendElement
    if (!this.#canShare()) this.#form = "alone"
  }

  async attempt(isRetry: boolean): Promise<Appended> {
    const { connection, path, pin } = this.#endpoint
    this.#isRetry = isRetry
    if (this.#form === "alone") return this.#sendAlone()
    const appended = await connection.appends.send(path.scope, {
      messages: this.#messages,
      element: () => this.#element(),
      alone: () => this.#sendAlone(),
      keepsSharedForm: () => this.#form === "shared" || this.#request.isJoined?.() === true,
      hasProducer: this.#producer !== null,
      onShared: () => {
        this.#keep("shared")
        this.#wasShared = true
      },
      signal: this.#request.signal,
    })
    if (pin && !pin.matches(appended.incarnation)) throw replaced()
    return appended
  }

  #canShare(): boolean {
    const { keepalive, alone, expectRecord } = this.#request
    if (alone || !this.#endpoint.connection.sharesAppends || !this.#hasShortTexts()) return false
    const bytes = byteLength(this.#messages)
    if (keepalive || expectRecord !== undefined || !(bytes > 0 && bytes <= MAX_SHARED_BYTES)) {
      return false
    }
    // The numbers of a key or a named producer must not depend on the form.
    return !this.isBatch || this.#producer === null || Boolean(this.#producer.isTemporary)
  }

  #hasShortTexts(): boolean {
    const { path, codec, pin } = this.#endpoint
    const { expectOffset } = this.#request
    const texts = [path.id, codec.contentType, pin?.incarnation, expectOffset, this.#producer?.id]
    return texts.every((text) => isShortText(text ?? ""))
  }

  #keep(form: "alone" | "shared") {
    if (this.isBatch) this.#form = form
  }

  /** With it, the server refuses a retry if it may have forgotten the first attempt. */
  #retryAgeMs(): number | undefined {
    if (!this.#isRetry || !this.#producer?.isTemporary) return undefined
    return Math.ceil(performance.now() - this.#startedAt)
  }

  #queryOfRetry(): Fields {
    const retryAgeMs = () => this.#retryAgeMs()
    return {
      // The request may first wait for a connection or a token.
      get retry_age_ms() {
        return retryAgeMs()
      },
    }
  }

  #element(): object {
    this.#request.beforeSend?.()
    const { expectOffset, close, attrs } = this.#request
    const producer = this.#producer && {
      ...this.#producer,
      // If this is stored, the higher epoch fences a later attempt by `append-batch`.
      epoch: this.#producer.epoch + Number(this.isBatch),
    }
    const [endpoint, messages] = [this.#endpoint, this.#messages]
    const append = { endpoint, messages, expectOffset, close, attrs }
    return elementOf(append, producer, this.#retryAgeMs())
  }

  async #sendAlone(): Promise<Appended> {
    if (this.#request.sendElement) return this.#request.sendElement(() => this.#element())
    this.#request.beforeSend?.()
    const { connection, path, codec, pin } = this.#endpoint
    const { expectOffset, expectRecord, close, signal, keepalive, retryForMs } = this.#request
    const [producer, messages] = [this.#producer, this.#messages]
    const headers = {
      "content-type": codec.contentType,
      "stream-expected-offset": expectOffset,
      "stream-record-match": expectRecord,
      [STREAM_CLOSED_HEADER]: close,
      [PRODUCER_ID_HEADER]: producer && encodeId(producer.id),
      [PRODUCER_EPOCH_HEADER]: producer?.epoch,
      [PRODUCER_SEQ_HEADER]: producer?.sequence,
    }
    const query = this.#isRetry ? this.#queryOfRetry() : undefined
    const isRepeatable = producer !== null
    const post = {
      method: "POST",
      headers,
      query,
      pin,
      signal,
      keepalive,
      retryForMs,
      isRepeatable,
    }
    this.#keep("alone")
    if (this.isBatch) {
      const batch = { body: frameAll(messages), ...post }
      const consume = (incoming: Incoming) => readBatch(incoming, this.#wasShared)
      return connection.attempt(`${path.resources}/append-batch`, batch, consume)
    }
    const body = codec.isJson ? jsonArray(messages) : messages[0]
    return connection.attempt(path.encoded, { body, ...post }, readAppended)
  }
}

/** An element of `appends` in `POST /-/append`. */
export function elementOf<T>(
  { endpoint, messages, expectOffset, close, attrs }: StreamAppend<T>,
  producer?: Producer | null,
  retryAgeMs?: number,
): object {
  const stamp = producer && {
    id: encodeId(producer.id),
    epoch: producer.epoch,
    seq: producer.sequence,
    retry_age_ms: retryAgeMs,
  }
  return {
    stream: endpoint.path.id,
    frames: messages.length,
    content_type: endpoint.codec.contentType,
    producer: stamp ?? undefined,
    expected_offset: expectOffset,
    incarnation: endpoint.pin?.incarnation,
    close,
    attrs,
  }
}

const isShortText = (text: unknown) => typeof text === "string" && text.length <= MAX_SHARED_TEXT

async function readAppended(incoming: Incoming): Promise<Appended> {
  const { headers } = await readAll(incoming)
  const numberIn = (name: string) => Number(headers.get(name) ?? NaN)
  return {
    offset: nextOffset(headers),
    incarnation: incarnationOf(headers),
    isDuplicate: incoming.status === 204 && headers.has(PRODUCER_SEQ_HEADER),
    sequence: numberIn(PRODUCER_SEQ_HEADER),
    records: { start: numberIn("stream-record-start"), next: numberIn("stream-record-next") },
  }
}

async function readBatch(incoming: Incoming, wasShared: boolean): Promise<Appended> {
  let offset = ""
  let firstOffset: string | undefined
  let isDuplicate = false
  for (const result of await readJson<FrameResult[]>(incoming)) {
    if (!result?.status) throw new ForeignResponse("has no result for a message")
    const isStored = wasShared && result.code === "PRODUCER_FENCED"
    if (result.code && !isStored) throw refusal(result.status, result.code, result.error ?? "")
    // A frame that the server stores now ends behind the previous one.
    isDuplicate = result.stream_next_offset === offset
    offset = result.stream_next_offset
    firstOffset ??= offset
  }
  return { offset, firstOffset, isDuplicate }
}
