/** Keeps a replica, such as a CRDT document, in sync through one stream with snapshots. */

import type { Endpoint } from "../endpoint.js"
import { ForeignResponse, HeadwaterError, hasCode, hasStatus } from "../errors.js"
import type { ConnectionState, Request } from "../http/connection.js"
import { childController, onAbort, timerMs } from "../signals.js"
import type { Stream } from "../stream.js"
import { KEEPALIVE_BYTES, page } from "../write/page-exit.js"
import { protectFromRule } from "../write/protection.js"
import { CLOSE_TIMEOUT_MS, unsentError, type Writer, type WriterOptions } from "../write/writer.js"
import type { Binding } from "./binding.js"
import { createIfMissing } from "./creation.js"
import { joinFirstLoad } from "./first-load.js"
import type { SharedLogOptions, Status } from "./options.js"
import { SkippedUpdates } from "./skipped-updates.js"
import { Snapshots } from "./snapshots.js"

export type { SharedLogOptions, Status }

/** How long the request of `sendLast` can outlast `close`. */
const LAST_UPDATE_MS = 2000

/** Local state. Merging an update or a snapshot twice must change nothing. */
export interface Replica<T> {
  /** Merges a snapshot into the state, and keeps local changes. An exception closes the log. */
  load: (snapshot: Uint8Array) => void
  /**
   * Merges updates, including this client's own. After an exception it gets each update again,
   * alone. An update that fails then is reported and skipped, but stays in the stream for clients
   * that understand it.
   */
  apply: (updates: T[]) => void
  /** Returns the whole state, in the form that `load` takes. */
  makeSnapshot: () => Uint8Array
}

/**
 * Keeps a replica of your own in sync through a stream, until `close` is called. The log stores
 * only the updates that you pass to `send`.
 *
 * @example
 * ```ts
 * import { openSharedLog } from "headwater-client"
 *
 * const tags = new Set<string>()
 * const add = (more: string[]) => more.forEach((tag) => tags.add(tag))
 * const log = openSharedLog(bucket.stream<string>("tags"), {
 *   create: true,
 *   apply: add,
 *   load: (snapshot) => add(JSON.parse(new TextDecoder().decode(snapshot))),
 *   makeSnapshot: () => new TextEncoder().encode(JSON.stringify([...tags])),
 * })
 * tags.add("urgent")
 * log.send("urgent")
 * ```
 */
export function openSharedLog<T>(stream: Stream<T>, options: Replica<T> & SharedLogOptions) {
  return new SharedLog<T>(stream, options, (log) => ({
    merge({ snapshot, messages }) {
      if (snapshot?.length) options.load(snapshot)
      if (messages.length > 0) applyOrSkip(log, messages, (updates) => options.apply(updates))
    },
    makeSnapshot: () => options.makeSnapshot(),
  }))
}

function applyOrSkip<T>(log: SharedLog<T>, updates: T[], apply: (updates: T[]) => void) {
  try {
    apply([...updates])
  } catch (error) {
    let hasSkipped = false
    for (const update of updates) {
      try {
        apply([update])
      } catch (errorOfUpdate) {
        log.skip(update, errorOfUpdate)
        hasSkipped = true
      }
    }
    if (!hasSkipped) log.report(error)
  }
}

function explainFullQueue(updateBytes: number, limit: number): string {
  if (updateBytes <= limit) return `more than ${limit} bytes of updates wait for the server`
  const advice = "store a large document with publishSnapshot, at offset 0 of a new stream"
  return `an update of ${updateBytes} bytes is above the limit of ${limit}: ${advice}`
}

/** The running sync of a document or another replica. */
export class SharedLog<T> {
  /** Resolves when the replica first has the stored content. Rejects if it closes before that. */
  readonly whenLoaded: Promise<void>
  /** @internal */
  readonly skipped = new SkippedUpdates<T>()
  readonly #stream: Stream<T>
  readonly #options: SharedLogOptions
  readonly #binding: Binding<T>
  readonly #snapshots: Snapshots<T>
  readonly #writer: Writer<T>
  readonly #closed = childController()
  /** Outlasts `#closed` if only the stream is closed, because that still takes snapshots. */
  readonly #publishing = childController()
  /** Can outlast `#closed`, to compare a backlog with the stream. */
  readonly #reading = childController()
  readonly #following: Promise<void>
  /** Resolves when a closed log has no request left, with the failure of its last updates. */
  #finished?: Promise<unknown>
  readonly #removeListeners: (() => void)[] = []
  #readerStatus: Status = "connecting"
  #isWriterRetrying = false
  /** Whether `onError` knows that something else answers the writer. */
  #hasReportedForeign = false
  /** What the application sees: it depends on the reader and the writer. */
  #status: Status = "connecting"
  #incarnation?: string
  #offset = 0
  /** Called once, after the next batch or on close. */
  readonly #onProgress: (() => void)[] = []
  #loaded = false
  #onLoaded = () => {}
  #hasEdits = false
  /** An editor can make edits by itself while it loads, so only later ones are the user's. */
  #hasEditsSinceLoad = false
  /** Whether an update was queued whose loss the application has to know of. */
  #hasNeededUpdates = false
  /** The server's 403 for updates that were only offered, or made before the load. */
  #refusal?: unknown
  /** Updates that the writer did not take. */
  #dropped = 0
  /** Set from the close of the stream until the next edit, or until the application calls `close`. */
  #unwatchEdits?: () => void

  /** @internal */
  constructor(
    stream: Stream<T>,
    options: SharedLogOptions,
    bind: (log: SharedLog<T>) => Binding<T>,
  ) {
    this.#stream = stream.withIncarnation()
    this.#options = options
    this.whenLoaded = new Promise((resolve, reject) => {
      this.#onLoaded = resolve
      this.signal.addEventListener("abort", () => reject(this.signal.reason))
    })
    // An application need not await it.
    this.whenLoaded.catch(() => {})
    // Repeated updates are harmless, and a producer for each page load would reach their limit.
    this.#writer = this.#stream.writer({
      producerId: null,
      allowsDuplicates: true,
      retryForMs: Infinity,
      explainFull: explainFullQueue,
      prepare: this.#prepare as WriterOptions["prepare"],
      onRetrying: (isRetrying, cause) => this.#setWriterRetrying(isRetrying, cause),
    })
    this.#binding = bind(this)
    this.#snapshots = new Snapshots(this, this.#stream, this.#binding, options)
    this.#following = this.#follow()
    this.#following.catch((error) => this.fail(error))
    if (!this.#binding.isEphemeral) this.#removeListeners.push(page.onHide(this.#onHide))
    if (options.signal?.aborted) queueMicrotask(() => this.close())
    else this.#removeListeners.push(onAbort(options.signal, () => this.close()))
  }

  /** The state of the connection. The option `onStatus` reports each change. */
  get status(): Status {
    return this.#status
  }

  /** @internal The status without the writer. A client whose appends fail still gets updates. */
  get readerStatus(): Status {
    return this.#readerStatus
  }

  /** Whether the replica has received the stored content. It stays true through outages. */
  get loaded(): boolean {
    return this.#loaded
  }

  /** Known once the log has loaded. Save it with a local copy: see `Stream.withIncarnation`. */
  get incarnation(): string | undefined {
    return this.#incarnation
  }

  /** Updates that the server has not acknowledged. Content that is not queued counts as one. */
  get unsent(): number {
    return this.#writer.unsent + this.#dropped + Number(this.#binding.hasBacklog?.() ?? false)
  }

  /** Aborted when the log closes. After a failure, that is its `reason`. */
  get signal(): AbortSignal {
    return this.#closed.signal
  }

  /** @internal Whether the credential has turned out not to append. */
  get isReadOnly(): boolean {
    return this.#refusal !== undefined
  }

  /** Queues an update that the replica already contains. */
  send(update: T): void {
    this.#hasEdits = true
    this.#hasEditsSinceLoad = this.#loaded
    this.offer(update)
    this.#reportLateEdit()
    if (this.isReadOnly && this.#loaded) this.fail(this.#refusal)
  }

  /** @internal Like `send`, for an update that is no edit of this client: a viewer stays live. */
  offer(update: T): void {
    this.#hasNeededUpdates = true
    this.offerRepair(update)
  }

  /** @internal Like `offer`, for an update that each client can make. Its refusal is no error. */
  offerRepair(update: T): void {
    this.#binding.onSend?.(update)
    if (this.signal.aborted) this.#dropped++
    else this.#enqueue(update)
  }

  #enqueue(update: T) {
    try {
      this.#writer.append(update)
      if (this.#writer.unsent === 1) this.#writer.flush().catch(this.#onWriteFailure)
      this.#snapshots.onSend(update)
    } catch (error) {
      this.#dropped++
      this.#onWriteFailure(error)
    }
  }

  /** Sends an update from a page that is closing, ahead of the queue. It can get lost. */
  sendLast(update: T): void {
    const writer = this.#stream.writer({ producerId: null, retryForMs: 0, keepalive: true })
    writer.append(update)
    writer.close({ timeoutMs: LAST_UPDATE_MS }).catch(() => {})
  }

  /**
   * Waits until the stream has all that `send` has got, and the present content of a Yjs or Loro
   * document. Rejects if that cannot happen.
   */
  async flush(): Promise<void> {
    await this.flushUpdates()
    // A job can end its process next.
    await this.#snapshots.firstPublish
  }

  /** @internal Like `flush`, without the wait for a snapshot. */
  async flushUpdates(): Promise<void> {
    await this.#binding.flushBacklog?.()
    await this.#writer.flush().catch((error) => {
      if (!this.signal.aborted) throw error
    })
    if (!this.signal.aborted) return
    const failure = await this.#finished
    if (this.unsent > 0) throw failure ?? this.signal.reason
  }

  /**
   * Publishes a snapshot, unless the stream has one that is as new. It also works if the stream is
   * closed, but not after `close`.
   */
  async publish(): Promise<void> {
    // A log whose stream is closed no longer listens to the application's signal by itself.
    const stopListening = onAbort(this.#options.signal, () => this.close())
    await this.#snapshots.publish(this.#publishing.signal).finally(stopListening)
  }

  /**
   * Ends the sync. What is unsent is sent in the background for `closeTimeoutMs`, and `onError` is
   * called if that fails. `flush` waits for it.
   */
  close(): void {
    this.#stopWatchingEdits()
    if (!this.signal.aborted) this.#binding.commit?.()
    this.#publishing.abort()
    this.#end()
  }

  /** @internal Reports the error, and closes the log. */
  fail(error: unknown): void {
    this.report(error)
    if (!this.signal.aborted) this.#publishing.abort(error)
    this.#end({ error })
  }

  /** @internal */
  report(error: unknown): void {
    if (!this.signal.aborted) this.#callOnError(error)
  }

  #callOnError(error: unknown) {
    const { onError = console.error } = this.#options
    try {
      onError(error)
    } catch (thrown) {
      console.error(thrown)
    }
  }

  /** @internal Reports an update that cannot be applied, and keeps snapshots from discarding it. */
  skip(update: T, error: unknown): void {
    if (this.skipped.add(update)) this.report(error)
  }

  /** @internal Runs `step`. If it throws, reports that and returns false. */
  guard(step: () => void): boolean {
    try {
      step()
      return true
    } catch (error) {
      this.report(error)
      return false
    }
  }

  /** @internal Waits until the replica has what the stream has now, or the log is closed. */
  async catchUp(): Promise<void> {
    const { offset } = await this.#stream.head({ signal: this.signal })
    while (!this.signal.aborted && this.#offset < Number(offset)) {
      await new Promise<void>((resolve) => this.#onProgress.push(resolve))
    }
  }

  async #follow() {
    const { skipGaps = false, create } = this.#options
    const { signal } = this.#reading
    // The reader is `live` with its first batch, which can be far from the tail.
    const onState = (state: ConnectionState) => state !== "live" && this.#setReaderStatus(state)
    if (create) {
      const request = { signal, retryForMs: Infinity, onRetry: () => onState("retrying") }
      await this.#createIfMissing(request).catch((error) => {
        if (!signal.aborted) throw error
      })
    }
    const { onBootstrap } = this.#snapshots
    const options = { bootstrap: true, skipGaps, signal, onState, onBootstrap }
    const batches = this.#stream.follow(options)
    for await (const batch of joinFirstLoad(batches, this.#binding)) {
      this.#incarnation = batch.incarnation ?? this.#incarnation
      this.#binding.merge(batch)
      if (this.signal.aborted && batch.upToDate) return
      if (this.signal.aborted) continue
      this.#offset = Number(batch.offset)
      for (const resolve of this.#onProgress.splice(0)) resolve()
      this.#snapshots.onBatch(batch)
      if (batch.upToDate) this.#setReaderStatus("live")
    }
    this.#onStreamClosed()
  }

  /** A closed stream is no error for a client that only reads it. Its next edit is one. */
  #onStreamClosed() {
    if (!this.signal.aborted) this.#binding.commit?.()
    if (this.signal.aborted) return
    this.#unwatchEdits = this.#binding.watchEdits?.(this.#reportLateEdit) ?? (() => {})
    this.#end()
  }

  readonly #reportLateEdit = () => {
    if (!this.#unwatchEdits) return
    this.#stopWatchingEdits()
    if (this.#options.signal?.aborted) return
    const detail = "the stream is closed, so this edit and later ones are not stored"
    this.#callOnError(new HeadwaterError(409, "STREAM_CLOSED", detail))
  }

  #stopWatchingEdits() {
    this.#unwatchEdits?.()
    this.#unwatchEdits = undefined
  }

  #createIfMissing(request: Request): Promise<void> {
    const { skipGaps = false } = this.#options
    return createIfMissing(this.#stream.endpoint, request, { inheritRule: skipGaps })
  }

  #end(failure?: { error: unknown }) {
    if (this.signal.aborted) return
    this.#closed.abort(failure?.error)
    this.#finished = this.#finish(failure !== undefined || this.isReadOnly)
    for (const resolve of this.#onProgress.splice(0)) resolve()
    this.#setReaderStatus(this.#readerStatus === "gone" ? "gone" : "closed", true)
  }

  /** Sends what is unsent. After a failure, which `onError` has got, that is only the queue. */
  async #finish(hasFailed: boolean): Promise<unknown> {
    const { closeTimeoutMs = CLOSE_TIMEOUT_MS } = this.#options
    const { isEphemeral } = this.#binding
    const deadline = performance.now() + (isEphemeral ? 0 : closeTimeoutMs)
    let failure: unknown
    const keep = (error: unknown) => {
      failure ??= error
    }
    if (!hasFailed && this.#binding.hasBacklog?.()) {
      this.#hasNeededUpdates = true
      await this.#queueBacklog(closeTimeoutMs / 2).catch(keep)
    }
    this.#reading.abort()
    await this.#writer.close({ timeoutMs: Math.max(deadline - performance.now(), 0) }).catch(keep)
    for (const remove of this.#removeListeners) remove()
    onAbort(this.#publishing.signal, () => this.#binding.free?.())
    if (hasFailed || isEphemeral || failure === undefined) return undefined
    if (this.#hasNeededUpdates) this.#callOnError(failure)
    return failure
  }

  /** A log that has not loaded reads on for `waitMs`, so that it does not store a copy again. */
  async #queueBacklog(waitMs: number) {
    if (!this.#loaded) {
      const timer = setTimeout(() => this.#reading.abort(), timerMs(waitMs))
      await this.#following.finally(() => clearTimeout(timer))
    }
    const update = this.#binding.takeBacklog?.(Infinity)
    if (update === undefined) return
    try {
      this.#writer.append(update)
    } catch (error) {
      this.#dropped++
      throw error
    }
  }

  readonly #onHide = () => {
    if (this.isReadOnly) return
    if (!this.signal.aborted) this.#binding.commit?.()
    // A change of the tab is worth a duplicate only for edits, which can depend on the backlog.
    if (this.#hasEdits || page.isClosing) this.#queueSmallBacklog()
    const isComplete = this.#writer.sendKeepaliveCopy()
    if (page.isClosing && (!isComplete || (this.#hasEdits && this.#binding.hasBacklog?.()))) {
      this.#callOnError(unsentError("the page closes with more than it can send"))
    }
  }

  #queueSmallBacklog() {
    try {
      const update = this.#binding.takeBacklog?.(KEEPALIVE_BYTES)
      if (update === undefined) return
      this.#hasNeededUpdates = true
      this.#binding.onSend?.(update)
      this.#enqueue(update)
    } catch {
      // It stays in the backlog, whose own attempt reports the error.
    }
  }

  #setReaderStatus(status: Status, isLast = false) {
    if (!isLast && (status === this.#readerStatus || this.signal.aborted)) return
    this.#readerStatus = status
    this.#binding.onReaderStatus?.(status)
    // The binding can have closed the log.
    if (this.#readerStatus === "live") {
      this.#loaded = true
      this.#onLoaded()
    }
    this.#updateStatus()
  }

  #setWriterRetrying(isRetrying: boolean, cause?: unknown) {
    this.#isWriterRetrying = isRetrying
    this.#updateStatus()
    if (!isRetrying) this.#hasReportedForeign = false
    if (this.#hasReportedForeign || !(cause instanceof ForeignResponse)) return
    this.#hasReportedForeign = true
    this.report(cause)
  }

  #updateStatus() {
    const isOnlyReading = this.#readerStatus === "live" && this.#isWriterRetrying
    const status = isOnlyReading ? "retrying" : this.#readerStatus
    if (status === this.#status) return
    this.#status = status
    try {
      this.#options.onStatus?.(status)
    } catch (error) {
      if (this.signal.aborted) console.error(error)
      else this.report(error)
    }
  }

  readonly #onWriteFailure = (error: unknown) => {
    if (this.isReadOnly) return
    if (this.#hasEditsSinceLoad || !hasStatus(error, 403)) return this.fail(error)
    this.#refusal = error
    if (this.#hasNeededUpdates) this.report(error)
    this.#setWriterRetrying(false)
  }

  readonly #prepare = async (endpoint: Endpoint<T>, request: Request) => {
    const { connection, path, pin } = endpoint
    this.#snapshots.onFirstAppend(endpoint.codec)
    // The reader also does this, but a closed log sends its updates without the reader.
    if (this.#options.create) await this.#createIfMissing(request)
    try {
      if (!this.#options.skipGaps) await protectFromRule(endpoint, request)
      else if (!pin?.incarnation) {
        await connection.send(path.encoded, { ...request, method: "HEAD", pin })
      }
    } catch (error) {
      // A retention rule would discard the updates, and so the whole document.
      if (!this.#options.skipGaps && hasStatus(error, 403)) throw error
      // The append and the reader report a stream that is gone, and with a precise code.
      if (!hasCode(error, "HTTP_404", "HTTP_410", "STREAM_REPLACED")) this.report(error)
    }
  }
}
