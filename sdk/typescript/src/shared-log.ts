/** Keeps a replica, such as a CRDT document, in sync through one stream with snapshots. */

import type { ConnectionState } from "./connection.js"
import { hasCode, ignore } from "./errors.js"
import { protectFromRule } from "./retention.js"
import type { Stream } from "./stream.js"
import type { Writer, WriterOptions } from "./writer.js"

const SNAPSHOT_EVERY_BYTES = 256 << 10

/** Local state. Merging an update or a snapshot twice must change nothing. */
export interface Replica<T> {
  /** Merges a snapshot into the state. It must keep local changes. */
  load: (snapshot: Uint8Array) => void
  /** Merges updates, including this client's own. */
  apply: (updates: T[]) => void
  makeSnapshot: () => Uint8Array
}

type Status = "connecting" | ConnectionState | "closed"

export interface SharedLogOptions {
  /** Bytes of updates after which a client that writes publishes a snapshot. Default: 256 KiB. */
  snapshotEvery?: number
  /** History to keep behind a new snapshot. Default: back to the `previous` snapshot. */
  keep?: "all" | "previous" | "none"
  /** For state that needs no history, such as presence: a rule may discard its updates. */
  skipGaps?: boolean
  onStatus?: (status: Status) => void
  /** Failures that retries cannot fix. All close the log, except those of snapshots. */
  onError?: (error: unknown) => void
}

/** Follows an existing stream until `close` is called. */
export function openSharedLog<T>(stream: Stream<T>, options: Replica<T> & SharedLogOptions) {
  return new SharedLog(stream, options)
}

export class SharedLog<T> {
  readonly #stream: Stream<T>
  readonly #options: Replica<T> & SharedLogOptions
  readonly #writer: Writer<T>
  readonly #closed = new AbortController()
  #status: Status = "connecting"
  #offset = "0"
  #incarnation?: string
  /** The offset from which `snapshotEvery` counts. */
  #countFrom = "0"
  #hasSent = false
  #publishing = false

  /** @internal */
  constructor(stream: Stream<T>, options: Replica<T> & SharedLogOptions) {
    this.#stream = stream.withIncarnation()
    this.#options = options
    // Repeated updates are harmless, and a producer for each page load would reach their limit.
    this.#writer = this.#stream.writer({
      producerId: null,
      retryForMs: Infinity,
      signal: this.signal,
      prepare: options.skipGaps ? undefined : this.#protect,
    })
    this.#follow().catch(this.#fail)
  }

  get status(): Status {
    return this.#status
  }

  /** Known once the log has loaded. Save it with a local copy: see `Stream.withIncarnation`. */
  get incarnation(): string | undefined {
    return this.#incarnation
  }

  get unsent(): number {
    return this.#writer.unsent
  }

  /** Aborted when the log closes. */
  get signal(): AbortSignal {
    return this.#closed.signal
  }

  /** Queues an update that the replica already contains. */
  send(update: T): void {
    this.#hasSent = true
    try {
      this.#writer.append(update)
      if (this.unsent === 1) this.flush().catch(this.#fail)
    } catch (error) {
      this.#fail(error)
    }
  }

  /** Sends an update from a page that is closing, ahead of the queue. It can get lost. */
  sendLast(update: T): void {
    this.#stream.writer({ producerId: null, retryForMs: 0, keepalive: true }).append(update)
  }

  flush(): Promise<void> {
    return this.#writer.flush()
  }

  /** Publishes a snapshot, unless the stream has one that is as new. */
  async publish(): Promise<void> {
    await this.#publishAfter(1)
  }

  /** Stops reading and writing. Await `flush` first to keep unsent updates. */
  close(): void {
    if (this.signal.aborted) return
    this.#closed.abort()
    if (this.#status !== "gone") this.#setStatus("closed")
  }

  async #follow() {
    const { skipGaps = false } = this.#options
    const options = { bootstrap: true, skipGaps, signal: this.signal, onState: this.#setStatus }
    for await (const batch of this.#stream.follow(options)) {
      const { snapshot, messages, offset, upToDate } = batch
      this.#incarnation = batch.incarnation
      if (snapshot?.length) this.#options.load(snapshot)
      if (messages.length > 0) this.#options.apply(messages)
      this.#offset = offset
      if (upToDate && this.#hasSent && !this.#publishing) void this.#publishIfDue()
    }
    this.close()
  }

  async #publishIfDue() {
    const bytes = Math.max(this.#options.snapshotEvery ?? SNAPSHOT_EVERY_BYTES, 1)
    this.#publishing = true
    try {
      while (this.#bytesSince(this.#countFrom) >= bytes) await this.#publishAfter(bytes)
    } catch (error) {
      this.#report(error)
    }
    this.#publishing = false
  }

  async #publishAfter(bytes: number) {
    const { snapshotOffset, snapshotIsPlaceholder } = await this.#stream.head()
    // The replica has all updates before its offset, so its snapshot may replace a placeholder.
    const previous = snapshotIsPlaceholder || Number(snapshotOffset) === 0 ? null : snapshotOffset
    this.#countFrom = previous ?? "0"
    if (this.#bytesSince(this.#countFrom) < bytes) return
    const offset = this.#offset
    const snapshot = this.#options.makeSnapshot()
    // The snapshot contains unsent updates. It may be published only once the stream has them.
    await this.flush()
    this.signal.throwIfAborted()
    this.#countFrom = offset
    const boundary = { all: null, previous, none: offset }[this.#options.keep ?? "previous"]
    await this.#stream
      .publishSnapshot(offset, snapshot)
      .then(() => (boundary ? this.#stream.retain(boundary) : undefined))
      .catch(ignore("SNAPSHOT_STALE", "SNAPSHOT_CONFLICT", "RETENTION_BACKWARDS"))
  }

  #bytesSince(offset: string): number {
    return Number(this.#offset) - Number(offset)
  }

  readonly #protect: WriterOptions["prepare"] = async (endpoint, request) => {
    try {
      await protectFromRule(endpoint, request)
    } catch (error) {
      // The append and the reader report a stream that is gone, and with a precise code.
      if (!hasCode(error, "HTTP_404", "HTTP_410", "STREAM_REPLACED")) this.#report(error)
    }
  }

  readonly #setStatus = (status: Status) => {
    this.#status = status
    this.#options.onStatus?.(status)
  }

  readonly #report = (error: unknown) => {
    const { onError = console.error } = this.#options
    if (!this.signal.aborted) onError(error)
  }

  readonly #fail = (error: unknown) => {
    this.#report(error)
    this.close()
  }
}
