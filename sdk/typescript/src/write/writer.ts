import { type Endpoint, pinned } from "../endpoint.js"
import { HeadwaterError, hasStatus } from "../errors.js"
import type { Bytes } from "../frames.js"
import { STREAM_OFFSET_HEADER } from "../headers.js"
import type { Request } from "../http/connection.js"
import { heldLeases } from "../lease.js"
import { merged } from "../merged.js"
import { childController, requireSignal, timerMs } from "../signals.js"
import { type AppendRequest, append } from "./append.js"
import { endOfDuplicate } from "./duplicate.js"
import { type Batch, costOf, sendCopy } from "./keepalive-copy.js"
import { KEEPALIVE_BYTES, page } from "./page-exit.js"
import type { Producer } from "./producer.js"
import type { Appended } from "./shared-append.js"

const BATCH_MESSAGES = 4096
const BATCH_BYTES = 1 << 20
const QUEUE_BYTES = 32 << 20
const FAILURE_FORMAT = "headwater: messages for %s were not stored, or not acknowledged:"
export const CLOSE_TIMEOUT_MS = 10_000

/** The options of `Stream.writer`. */
export interface WriterOptions {
  /** Fences off writers with this id and a lower epoch. With `null`, retries can store twice. */
  producerId?: string | null
  /**
   * Must be higher for each new writer with the same `producerId`, or the writer fails with
   * `PRODUCER_FENCED`. Default: `Date.now()`.
   */
  epoch?: number
  /** `append` throws `QUEUE_FULL` beyond this many unsent bytes. Default: 32 MiB. */
  maxQueueBytes?: number
  /** Lets each request outlive its browser tab. Browsers allow 64 KiB. */
  keepalive?: boolean
  /** How long each request is retried. Default: the client's option. */
  retryForMs?: number
  /** Cancels at once, which is a failure if messages are queued. `close` sends them first. */
  signal?: AbortSignal
  /**
   * Gets the writer's failure, and `UNSENT` if a browser tab closes with more than it can send.
   * Default: `console.error`, unless a call of `flush` or `close` is waiting to throw the failure.
   */
  onError?: (error: unknown) => void
  /** @internal The text of `QUEUE_FULL`, for a caller that does not have the writer's options. */
  explainFull?: (messageBytes: number, limit: number) => string
  /** @internal Whether a closing page may repeat messages although there is no producer. */
  allowsDuplicates?: boolean
  /** @internal Runs before the first append, in place of the request for the incarnation. */
  prepare?: <T>(endpoint: Endpoint<T>, request: Request) => Promise<void>
  /** @internal Called with true before each retry, and with false when a batch is stored. */
  onRetrying?: (isRetrying: boolean, cause?: unknown) => void
}

/**
 * Appends messages in the background, in order. After a failure, every call throws it. A browser tab
 * that is hidden or closed sends up to 60 KiB of the queue in a request that outlives it.
 */
export class Writer<T> {
  readonly #endpoint: Endpoint<T>
  readonly #options: WriterOptions
  /** Without `producerId`, one of the pool while there are batches. */
  #producer?: Producer | null
  /** The first one is in flight. There are more only if the page was hidden meanwhile. */
  readonly #batches: Batch[] = []
  /** The messages behind the batches. */
  readonly #queue: Bytes[] = []
  #unsent = 0
  #unsentBytes = 0
  #offset?: string
  /** Where the stream ended before the next append. */
  #knownEnd?: string
  #isPrepared = false
  #isClosed = false
  /** Whether a call of `flush` waits for `#sending`. */
  #isAwaited = false
  #sending?: Promise<void>
  #requests?: AbortController
  #failure?: { error: unknown }

  /** @internal */
  constructor(endpoint: Endpoint<T>, options: WriterOptions) {
    const { producerId: id, epoch = Date.now() } = options
    requireSignal(options.signal)
    this.#endpoint = pinned(endpoint)
    this.#options = options
    this.#producer = typeof id === "string" ? { id, epoch, sequence: 0 } : id
    page.watch()
  }

  /** The number of messages that the server has not acknowledged. */
  get unsent(): number {
    return this.#unsent
  }

  /**
   * Those messages, in order. After a failure, a new writer can send them. The server may have
   * stored the first ones, if their response was lost.
   */
  unsentMessages(): T[] {
    const inBatches = this.#batches.flatMap(({ messages }) => messages)
    const { codec } = this.#endpoint
    return [...inBatches, ...this.#queue].map((bytes) => codec.decodeLosslessly(bytes.slice()))
  }

  /**
   * After `flush`, the offset after this writer's last message. Messages of other writers can be
   * before it, and a snapshot at it has to include them. It is undefined before the first message,
   * and if the end of a retried append cannot be found.
   */
  get offset(): string | undefined {
    return this.#offset
  }

  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  get incarnation(): string | undefined {
    return this.#endpoint.pin?.incarnation
  }

  /** Queues a message. Throws `QUEUE_FULL`, `WRITER_CLOSED`, or the writer's earlier failure. */
  append(message: T): void {
    if (this.#failure) throw this.#failure.error
    if (this.#isClosed) throw new HeadwaterError(0, "WRITER_CLOSED", "close() was called")
    const bytes = this.#endpoint.codec.encode(message)
    const { maxQueueBytes, explainFull = explainFullQueue } = this.#options
    const limit = maxQueueBytes ?? QUEUE_BYTES
    if (this.#unsentBytes + bytes.length > limit) {
      throw new HeadwaterError(0, "QUEUE_FULL", explainFull(bytes.length, limit))
    }
    this.#queue.push(bytes)
    this.#unsent++
    this.#unsentBytes += bytes.length
    this.#sending ??= this.#sendAll()
    // The application's listener for `pagehide` can run after ours.
    if (page.isClosing) queueMicrotask(this.#onHide)
  }

  /** Waits until all messages are stored. */
  async flush(): Promise<void> {
    if (this.#sending) this.#isAwaited = true
    await this.#sending
    if (this.#failure) throw this.#failure.error
  }

  /**
   * Ends the writer, not the stream. Like `flush`, but fails with `UNSENT` after `timeoutMs`
   * (default: 10,000). With `onError`, the result need not be awaited.
   */
  close({
    timeoutMs = CLOSE_TIMEOUT_MS,
  }: {
    /** How long the writer goes on sending. */
    timeoutMs?: number
  } = {}): Promise<void> {
    this.#isClosed = true
    const giveUp = () => this.#requests?.abort(unsentError("the time for closing has ended"))
    const timer = setTimeout(giveUp, timerMs(timeoutMs))
    const closed = this.flush().finally(() => clearTimeout(timer))
    if (this.#options.onError) closed.catch(() => {})
    return closed
  }

  /**
   * @internal Sends the unsent messages in a request that outlives the page. Returns false if they
   * do not all fit. The usual requests go on, because the page may stay.
   */
  sendKeepaliveCopy(): boolean {
    return this.#sending ? this.#sendCopy() : this.#unsent === 0
  }

  #sendCopy(): boolean {
    const batches = this.#batches
    const mayRepeat = this.#mayRepeat
    // A batch that is too large may have arrived, so those behind it are worth sending.
    const isLeftOut = ({ outlivesPage, cost, isSent }: Batch) =>
      outlivesPage || cost > page.freeBytes || (isSent === true && !mayRepeat)
    const start = batches.map(isLeftOut).lastIndexOf(true) + 1
    const freeBytes = batches.slice(start).reduce((free, { cost }) => free - cost, page.freeBytes)
    const [next] = this.#queue
    if (next && costOf(next) <= freeBytes) this.#cutBatch(freeBytes, costOf)
    const copied = freeBytes >= 0 ? batches.slice(start) : []
    const isStored = sendCopy(this.#endpoint, copied, this.#requests?.signal)
    for (const batch of mayRepeat ? [] : copied) {
      batch.isSent = true
      batch.isStoredByCopy = isStored
    }
    return this.#queue.length === 0 && batches.every(({ outlivesPage }) => outlivesPage)
  }

  /** Whether two requests with the same batch do no harm. */
  get #mayRepeat(): boolean {
    return this.#producer !== null || this.#options.allowsDuplicates === true
  }

  readonly #onHide = () => {
    // Without a producer, a copy can overtake or repeat. That is too much for a change of the tab.
    if (!this.#sending || (this.#producer === null && !page.isClosing)) return
    if (this.sendKeepaliveCopy() || !page.isClosing) return
    this.#report(unsentError("the page closes with more than it can send"))
  }

  async #sendAll() {
    const { connection, path } = this.#endpoint
    const requests = childController(this.#options.signal)
    const stopListening = page.onHide(this.#onHide)
    const withPooled = (producer: Producer) => {
      this.#producer = producer
      return this.#sendBatches(requests.signal)
    }
    this.#requests = requests
    heldLeases.get(connection.lease)?.writers.add(this)
    try {
      while (this.#unsent > 0) {
        if (this.#options.producerId !== undefined) await this.#sendBatches(requests.signal)
        else await connection.producers.use(path.name, withPooled)
      }
    } catch (error) {
      this.#failure = { error }
    }
    this.#sending = undefined
    stopListening()
    requests.abort()
    const mustReport = this.#options.onError || !this.#isAwaited
    this.#isAwaited = false
    if (this.#failure && mustReport) this.#report(this.#failure.error)
  }

  async #sendBatches(signal: AbortSignal) {
    const { retryForMs, keepalive, onRetrying } = this.#options
    const onRetry = (error: unknown) => onRetrying?.(true, error)
    const showsRetries = onRetrying !== undefined
    const request = { signal, retryForMs, onRetry, showsRetries, isLongLived: true }
    // A page that is closing has time for one request only.
    if (!this.#isPrepared && !keepalive) await this.#prepare(request)
    this.#isPrepared = true
    // The page would cancel a usual request, and no copy could follow that.
    if (page.isClosing && !keepalive && !this.#mayRepeat) this.#sendCopy()
    if (this.#batches.length === 0) {
      if (keepalive) this.#cutBatch(KEEPALIVE_BYTES, costOf)
      else this.#cutBatch(BATCH_BYTES, ({ length }) => length)
    }
    for (let batch = this.#batches[0]; batch; batch = this.#batches[0]) {
      const isStored = batch.isStoredByCopy && (await batch.isStoredByCopy)
      this.#offset = isStored ? undefined : await this.#store(batch, request)
      this.#knownEnd = this.#offset
      this.#batches.shift()
      this.#unsent -= batch.messages.length
      for (const { length } of batch.messages) this.#unsentBytes -= length
      onRetrying?.(false)
    }
  }

  async #prepare(request: Request) {
    const { prepare } = this.#options
    if (prepare) await prepare(this.#endpoint, request)
    else if (!this.incarnation || this.#isNamed) {
      this.#knownEnd = await fetchTail(this.#endpoint, request)
    }
  }

  /** Returns the offset behind the batch, if that can be found. */
  async #store(batch: Batch, base: AppendRequest): Promise<string | undefined> {
    const { messages, producer } = batch
    const { keepalive } = this.#options
    // A shared request would number a binary batch otherwise than its copy does.
    const alone = page.exists && producer !== null && this.#numbersOf(messages) > 1
    batch.isSent = true
    batch.outlivesPage ||= keepalive
    const request = merged(base, { keepalive, alone })
    const appended = await append(this.#endpoint, messages, request, producer && { ...producer })
    const end = appended.isDuplicate
      ? await this.#endOfDuplicate(batch, appended, base)
      : appended.offset
    if (this.#isNamed && this.#repeatsEarlierWriter(batch, appended, end)) throw reusedEpoch()
    return end
  }

  #endOfDuplicate({ messages }: Batch, { records }: Appended, { signal }: AppendRequest) {
    const duplicate = { messages, nextRecord: records?.next, knownEnd: this.#knownEnd }
    return endOfDuplicate(this.#endpoint, duplicate, signal)
  }

  get #isNamed(): boolean {
    return typeof this.#options.producerId === "string"
  }

  /** A retry or a proxy can repeat a batch too, but that ends behind the tail from before it. */
  #repeatsEarlierWriter(batch: Batch, appended: Appended, end?: string): boolean {
    const { offset, firstOffset = offset, sequence } = appended
    if (Number(sequence) >= Number(this.#producer?.sequence)) return true
    // A copy can have overtaken the request for the tail.
    if (batch.isCopied) return false
    return [firstOffset, end].some((reached) => Number(reached) <= Number(this.#knownEnd))
  }

  /** Fixes the messages and producer numbers of the next append. It has one message at least. */
  #cutBatch(maxBytes: number, sizeOf: (message: Bytes) => number) {
    let size = 0
    const messages = this.#queue.slice(0, BATCH_MESSAGES).filter((message, index) => {
      size += sizeOf(message)
      return index === 0 || size <= maxBytes
    })
    this.#queue.splice(0, messages.length)
    const cost = messages.reduce((sum, message) => sum + costOf(message), 0)
    this.#batches.push({ messages, cost, producer: this.#producer ? { ...this.#producer } : null })
    if (this.#producer) this.#producer.sequence += this.#numbersOf(messages)
  }

  #numbersOf(messages: Bytes[]): number {
    return this.#endpoint.codec.isJson ? 1 : messages.length
  }

  #report(error: unknown) {
    try {
      const { onError } = this.#options
      if (onError) onError(error)
      else console.error(FAILURE_FORMAT, this.#endpoint.path.name, error)
    } catch (thrown) {
      console.error(thrown)
    }
  }
}

function explainFullQueue(messageBytes: number, limit: number): string {
  if (messageBytes <= limit) return "await flush(), or raise maxQueueBytes"
  // `relay` passes this one on to a caller who has no writer.
  return `a message of ${messageBytes} bytes is larger than the whole queue of ${limit} bytes`
}

function reusedEpoch(): HeadwaterError {
  const cause = "an earlier writer has used this producer id and epoch"
  const effect = "the server has dropped messages as duplicates, and may have stored later ones"
  const detail = `${cause}, so ${effect}: use a higher epoch`
  return new HeadwaterError(403, "PRODUCER_FENCED", detail)
}

/** The server has not acknowledged some messages, and the client may never send them again. */
export function unsentError(reason: string): HeadwaterError {
  return new HeadwaterError(0, "UNSENT", `the last messages may not be stored: ${reason}`)
}

/** Also pins the retries of the first append. A credential that cannot read goes on without. */
async function fetchTail<T>({ connection, path, pin }: Endpoint<T>, request: Request) {
  try {
    const { headers } = await connection.send(path.encoded, { ...request, method: "HEAD", pin })
    return headers.get(STREAM_OFFSET_HEADER) ?? undefined
  } catch (error) {
    if (!hasStatus(error, 401, 403, 404, 405, 410)) throw error
    return undefined
  }
}
