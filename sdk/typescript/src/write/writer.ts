import { type Endpoint, pinned } from "../endpoint.js"
import { HeadwaterError, hasStatus } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { Request } from "../http/connection.js"
import { append } from "./append.js"
import type { Producer } from "./producer.js"

const BATCH_MESSAGES = 4096
const BATCH_BYTES = 1 << 20
const QUEUE_BYTES = 32 << 20

export interface WriterOptions {
  /** Fences off writers with this id and a lower epoch. With `null`, retries can store twice. */
  producerId?: string | null
  /** Must be higher for each new writer with the same `producerId`. Default: `Date.now()`. */
  epoch?: number
  /** `append` throws `QUEUE_FULL` beyond this many unsent bytes. Default: 32 MiB. */
  maxQueueBytes?: number
  /** Lets a request outlive its page. Browsers allow 64 KiB. */
  keepalive?: boolean
  retryForMs?: number
  signal?: AbortSignal
  /** @internal Runs before the first append. */
  prepare?: <T>(endpoint: Endpoint<T>, request: Request) => Promise<void>
}

/** Appends messages in the background, in order. After a failure, every call throws it. */
export class Writer<T> {
  readonly #endpoint: Endpoint<T>
  readonly #options: WriterOptions
  readonly #producer?: Producer | null
  readonly #queue: Bytes[] = []
  #queueBytes = 0
  #isPrepared = false
  #sending?: Promise<void>
  #failure?: { error: unknown }

  /** @internal */
  constructor(endpoint: Endpoint<T>, options: WriterOptions) {
    const { producerId: id, epoch = Date.now() } = options
    this.#endpoint = pinned(endpoint)
    this.#options = options
    this.#producer = typeof id === "string" ? { id, epoch, sequence: 0 } : id
  }

  /** The number of messages that the server has not acknowledged. */
  get unsent(): number {
    return this.#queue.length
  }

  append(message: T): void {
    if (this.#failure) throw this.#failure.error
    const bytes = this.#endpoint.codec.encode(message)
    if (this.#queueBytes + bytes.length > (this.#options.maxQueueBytes ?? QUEUE_BYTES)) {
      throw new HeadwaterError(0, "QUEUE_FULL", "await flush(), or raise maxQueueBytes")
    }
    this.#queue.push(bytes)
    this.#queueBytes += bytes.length
    this.#sending ??= this.#sendAll()
  }

  /** Waits until all messages are stored. */
  async flush(): Promise<void> {
    await this.#sending
    if (this.#failure) throw this.#failure.error
  }

  async #sendAll() {
    const { signal, retryForMs, keepalive, prepare = fetchIncarnation } = this.#options
    try {
      // A page that is closing has time for one request only.
      if (!this.#isPrepared && !keepalive) await prepare(this.#endpoint, { signal, retryForMs })
      this.#isPrepared = true
      while (this.#queue.length > 0) {
        const batch = this.#nextBatch()
        await append(this.#endpoint, batch, { signal, retryForMs, keepalive }, this.#producer)
        for (const sent of this.#queue.splice(0, batch.length)) this.#queueBytes -= sent.length
      }
    } catch (error) {
      this.#failure = { error }
    }
    this.#sending = undefined
  }

  #nextBatch(): Bytes[] {
    let size = 0
    return this.#queue.slice(0, BATCH_MESSAGES).filter((bytes, index) => {
      size += bytes.length
      return index === 0 || size <= BATCH_BYTES
    })
  }
}

/** Pins the retries of the first append too. A credential that cannot read goes on without. */
async function fetchIncarnation<T>({ connection, path, pin }: Endpoint<T>, request: Request) {
  if (pin?.incarnation) return
  try {
    await connection.send(path.encoded, { ...request, method: "HEAD", pin })
  } catch (error) {
    if (!hasStatus(error, 401, 403, 404, 405, 410)) throw error
  }
}
