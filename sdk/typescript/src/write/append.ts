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
import { incarnationOf } from "../pin.js"
import { encodeId, type Producer } from "./producer.js"
import type { Appended, Attempt, Caller } from "./shared-append.js"

/** A larger append has a request of its own. */
const MAX_SHARED_BYTES = 256 << 10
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
  /** The append shares no request, so that its numbers of the producer are known in advance. */
  alone?: boolean
  /** The attributes that the append sets. Null removes one. They need `sendElement`. */
  attrs?: object
  /** Sends the append alone, but not to the stream's own URL, which would ignore the attributes. */
  sendElement?: (element: () => object, retriedUntil: number) => Promise<Appended>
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
  const retriedUntil = connection.endOfRetries(request)
  const operation = new Append(endpoint, messages, request, producer, retriedUntil)
  const appended = await connection.retry(request, () => operation.attempt(request))
  if (producer) producer.sequence += operation.isBatch ? messages.length : 1
  return appended
}

/** Whether an append can be an element of a shared request. Without `producer`, it has a pooled one. */
export function fitsSharedRequest<T>(
  { path, codec, pin }: Endpoint<T>,
  messages: Bytes[],
  request: AppendRequest,
  producer?: Producer | null,
): boolean {
  const { keepalive, alone, expectOffset, expectRecord } = request
  if (alone || keepalive || expectRecord !== undefined) return false
  const texts = [path.id, codec.contentType, pin?.incarnation, expectOffset, producer?.id]
  if (!texts.every((text) => isShortText(text ?? ""))) return false
  const bytes = byteLength(messages)
  if (bytes === 0 || bytes > MAX_SHARED_BYTES) return false
  // The numbers of a key or a named producer must not depend on the form.
  return !isBatch(codec, messages, request) || !producer || Boolean(producer.isTemporary)
}

const isBatch = (codec: { isJson: boolean }, messages: Bytes[], request: AppendRequest) =>
  !codec.isJson && messages.length > 1 && !request.sendElement

/** The attempts of one append. */
export class Append<T> {
  /** Alone, the append goes to `append-batch`, where each message takes a number of the producer. */
  readonly isBatch: boolean
  /** JSON messages may be replaced between two attempts. */
  messages: Bytes[]
  readonly #endpoint: Endpoint<T>
  readonly #request: AppendRequest
  readonly #producer: Producer | null
  readonly #retriedUntil: number
  readonly #startedAt = performance.now()
  /** A shared request takes one number for a batch, so its retries have to keep their form. */
  #form?: "alone" | "shared"
  #wasShared = false
  #attempts = 0

  constructor(
    endpoint: Endpoint<T>,
    messages: Bytes[],
    request: AppendRequest,
    producer: Producer | null,
    retriedUntil: number,
  ) {
    this.#endpoint = endpoint
    this.messages = messages
    this.#request = request
    this.#producer = producer
    this.#retriedUntil = retriedUntil
    this.isBatch = isBatch(endpoint.codec, messages, request)
  }

  /** Whether the latest attempt was not the first. */
  get isRetry(): boolean {
    return this.#attempts > 1
  }

  get canShare(): boolean {
    if (this.#form) return this.#form === "shared"
    return fitsSharedRequest(this.#endpoint, this.messages, this.#request, this.#producer)
  }

  async attempt(caller: Caller): Promise<Appended> {
    const { connection, path } = this.#endpoint
    const attempt = this.sharedAttempt(caller)
    const mayShare = connection.sharesAppends || attempt.keepsSharedForm
    try {
      if (mayShare && this.canShare && connection.appends.isOpen(path.scope)) {
        const [result] = await connection.appends.send(path.scope, [attempt])
        if (result?.status === "rejected") throw result.reason
        if (result?.value) return result.value
      }
      return await attempt.alone()
    } catch (error) {
      // The reason of an abort is the application's object.
      throw caller.signal?.aborted ? error : nameStream(error, path.name)
    }
  }

  /** Begins an attempt that `SharedAppends` can send. */
  sharedAttempt(caller: Caller): Attempt {
    this.#attempts++
    return {
      caller,
      messages: this.messages,
      pin: this.#endpoint.pin,
      element: () => {
        this.#keep("shared")
        this.#wasShared = true
        return this.#element()
      },
      alone: () => this.#sendAlone(caller),
      keepsSharedForm: this.#form === "shared",
      hasProducer: this.#producer !== null,
      retriedUntil: this.#retriedUntil,
    }
  }

  #keep(form: "alone" | "shared") {
    if (this.isBatch) this.#form = form
  }

  /** With this age, the server refuses a retry if it may have forgotten the first attempt. */
  #retryAgeMs(): number | undefined {
    if (!this.isRetry || !this.#producer?.isTemporary) return undefined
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
    const { expectOffset, close, attrs } = this.#request
    const producer = this.#producer && {
      ...this.#producer,
      // If this is stored, the higher epoch fences a later attempt by `append-batch`.
      epoch: this.#producer.epoch + Number(this.isBatch),
    }
    const [endpoint, messages] = [this.#endpoint, this.messages]
    const append = { endpoint, messages, expectOffset, close, attrs }
    return elementOf(append, producer, this.#retryAgeMs())
  }

  async #sendAlone({ signal, callerToken }: Caller): Promise<Appended> {
    const retriedUntil = this.#retriedUntil
    const { sendElement } = this.#request
    if (sendElement) return sendElement(() => this.#element(), retriedUntil)
    const { connection, path, codec, pin } = this.#endpoint
    const { expectOffset, expectRecord, close, keepalive } = this.#request
    const [producer, messages] = [this.#producer, this.messages]
    const common = { method: "POST", pin, signal, callerToken, keepalive }
    if (close && messages.length === 0) {
      const headers = { [STREAM_CLOSED_HEADER]: true, "stream-expected-offset": expectOffset }
      await connection.attempt(path.encoded, { headers, ...common }, readAll)
      return { offset: "" }
    }
    const headers = {
      "content-type": codec.contentType,
      "stream-expected-offset": expectOffset,
      "stream-record-match": expectRecord,
      [STREAM_CLOSED_HEADER]: close,
      [PRODUCER_ID_HEADER]: producer && encodeId(producer.id),
      [PRODUCER_EPOCH_HEADER]: producer?.epoch,
      [PRODUCER_SEQ_HEADER]: producer?.sequence,
    }
    const query = this.isRetry ? this.#queryOfRetry() : undefined
    const isRepeatable = producer !== null
    const post = { headers, query, isRepeatable, ...common }
    this.#keep("alone")
    if (this.isBatch) {
      const batch = { body: frameAll(messages), ...post }
      const consume = (incoming: Incoming) => readBatch(incoming, this.#wasShared)
      return connection.attempt(`${path.resources}/append-batch`, batch, consume, retriedUntil)
    }
    const body = codec.isJson ? jsonArray(messages) : messages[0]
    return connection.attempt(path.encoded, { body, ...post }, readAppended, retriedUntil)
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
