/**
 * A shared document is a stream of updates, and needs snapshots so that it stays quick to load.
 * Only a client can compute one. But its writers do not coordinate, and they should not all upload
 * a snapshot at the same time.
 *
 * So the stream itself selects the writer. After the stream's snapshot, every `snapshotEvery`th
 * byte is a mark, and the client whose update contains the newest mark publishes at once. In case
 * that client is gone, the other writers wait for a random time, and publish only if the stream
 * still has the same snapshot. By default, a large snapshot also waits for updates of a quarter of
 * its size.
 *
 * A client that only makes an edit and exits is gone before either happens. So if a snapshot is
 * already due when a client loads the stream, that client publishes one with its first update.
 */

import { type Codec, formatOffset } from "../codec.js"
import { hasStatus, ignore } from "../errors.js"
import { isTemporary } from "../http/retry.js"
import type { Batch } from "../read/reader.js"
import { childController, unlessAborted } from "../signals.js"
import { snapshotThreshold } from "../snapshot-rule.js"
import type { Stream } from "../stream.js"
import { CLOSE_TIMEOUT_MS } from "../write/writer.js"
import type { Binding } from "./binding.js"
import type { SharedLogOptions } from "./options.js"
import type { Range } from "./ranges.js"
import { bytesOf, sizeOf } from "./sizes.js"
import type { SkippedUpdates } from "./skipped-updates.js"

const EVERY_BYTES = 256 << 10
/** Without `snapshotEvery`, a snapshot is at most this many times as large as its new updates. */
const MAX_SIZE_RATIO = 4
/** The author of the mark gets this time, plus that of an upload at `UPLOAD_BYTES_PER_MS`. */
const AUTHOR_MS = 3000
const UPLOAD_BYTES_PER_MS = 200
/** Other writers add a random time of up to this many times the author's. */
const SPREAD = 2
/** The longest that `flush` waits for a snapshot, whatever `closeTimeoutMs` is. */
const MAX_FIRST_PUBLISH_MS = 60_000
/** From this size on, a job asks whether it may publish before it uploads. */
const ASK_FIRST_BYTES = 16 << 10
const BEYOND_ANY_TAIL = Number.MAX_SAFE_INTEGER

/** What the snapshots need from their log. */
interface Log<T> {
  readonly signal: AbortSignal
  readonly skipped: SkippedUpdates<T>
  offer(update: T): void
  flushUpdates(): Promise<void>
  report(error: unknown): void
}

export class Snapshots<T> {
  /** Set by the first update of a loaded log. It never rejects. */
  firstPublish?: Promise<void>
  readonly #log: Log<T>
  readonly #binding: Binding<T>
  readonly #options: SharedLogOptions
  readonly #every: number
  readonly #stream: Stream<T>
  /** Set once the log writes. */
  #codec?: Codec<T>
  /** The replica has all updates before it. */
  #offset = "0"
  /** The offset of the stream's snapshot, as last seen. */
  #previous: string | null = null
  #size = 0
  /** No snapshot is due before this offset. */
  #notBefore = 0
  /** Hashes of the sent updates that the log has not read yet. */
  readonly #sent = new Set<number>()
  /** Where this client's newest updates are in the stream. */
  #own: Range[] = []
  #hasWritten = false
  #isRunning = false
  #timer?: ReturnType<typeof setTimeout>
  #isOverdue = false
  /** The size of the updates that the log has loaded after the snapshot. */
  #loadedBytes = 0
  #hasLoaded = false
  #hasSent = false
  /** The server's 403, if the first publish has found that the credential may not publish. */
  #refusal?: unknown

  constructor(log: Log<T>, stream: Stream<T>, binding: Binding<T>, options: SharedLogOptions) {
    this.#log = log
    this.#stream = stream
    this.#binding = binding
    this.#options = options
    this.#every = Math.max(options.snapshotEvery ?? EVERY_BYTES, 1)
    log.signal.addEventListener("abort", () => this.#stopWaiting())
  }

  onFirstAppend(codec: Codec<T>): void {
    this.#codec = codec
  }

  onSend(update: T): void {
    this.#sent.add(hash(update))
    this.#hasSent = true
    this.#beginFirstPublish()
  }

  /** Called when the replica has merged the batch. */
  onBatch({ snapshot, messages, offset, upToDate }: Batch<T>): void {
    this.#offset = offset
    if (snapshot) this.#size = snapshot.length
    this.#findOwn(messages)
    if (!this.#hasLoaded) this.#loadedBytes += sizeOf(messages)
    this.#hasLoaded ||= upToDate
    this.#beginFirstPublish()
    if (upToDate) void this.#publishIfDue()
  }

  async publish(): Promise<void> {
    // A log that has loaded nothing has nothing to publish, even after it has closed.
    if (Number(this.#offset) === 0) return
    await this.#readHead()
    if (this.#uncovered > 0) await this.#publish(() => true)
  }

  get #uncovered(): number {
    return Number(this.#offset) - Number(this.#previous)
  }

  get #isDue(): boolean {
    const canPublish = this.#codec !== undefined && !this.#log.signal.aborted
    return canPublish && this.#uncovered >= this.#every && Number(this.#offset) >= this.#notBefore
  }

  get #wroteMark(): boolean {
    const mark = Number(this.#offset) - (this.#uncovered % this.#every)
    return this.#own.some(([start, end]) => start < mark && mark <= end)
  }

  #findOwn(messages: T[]) {
    const codec = this.#codec
    if (!codec || this.#sent.size === 0) return
    let end = Number(this.#offset)
    const oldest = end - this.#every
    const own: Range[] = []
    for (const message of [...messages].reverse()) {
      const start = end - codec.encode(message).length - Number(codec.isJson)
      if (this.#sent.delete(hash(message))) own.push([start, end])
      end = start
    }
    if (own.length === 0) return
    this.#hasWritten = true
    // Without automatic snapshots, the list would only grow.
    if (this.#every === Infinity) return
    for (const range of own.reverse()) this.#own.push(range)
    const kept = this.#own.findIndex(([, end]) => end > oldest)
    if (kept !== 0) this.#own = kept < 0 ? [] : this.#own.slice(kept)
  }

  #beginFirstPublish(): void {
    if (!this.#hasLoaded || !this.#hasSent || this.firstPublish) return
    // The publish can send updates, which lead here again.
    this.firstPublish = Promise.resolve()
    if (this.#binding.isEphemeral || this.#loadedBytes < this.#neededBytes(0)) return
    const { closeTimeoutMs = CLOSE_TIMEOUT_MS } = this.#options
    const timeout = childController()
    const timer = setTimeout(() => timeout.abort(), Math.min(closeTimeoutMs, MAX_FIRST_PUBLISH_MS))
    this.#isRunning = true
    this.firstPublish = this.#publishFirst(timeout.signal)
      // The updates do not depend on it. A log that stays open tries again, and reports a failure.
      .catch((error) => this.#warn(error))
      .then(() => {
        clearTimeout(timer)
        this.#isRunning = false
        void this.#publishIfDue()
      })
  }

  /** Makes the snapshot at once, because the application can close the log and free its state. */
  async #publishFirst(signal: AbortSignal): Promise<void> {
    const offset = this.#offset
    const snapshot = this.#make((leftOut) => this.#loadedBytes >= this.#neededBytes(leftOut))
    if (!snapshot) return
    await this.#readHead(signal)
    if (Number(offset) - Number(this.#previous) < this.#neededBytes(0)) return
    if (snapshot.length >= ASK_FIRST_BYTES) await this.#requirePermission(signal)
    await this.#upload(offset, snapshot, signal)
  }

  /** The server checks the credential first, and then refuses this offset, so nothing changes. */
  async #requirePermission(signal: AbortSignal): Promise<void> {
    try {
      await this.#stream.publishSnapshot(formatOffset(BEYOND_ANY_TAIL), new Uint8Array(), {
        signal,
      })
    } catch (error) {
      if (!hasStatus(error, 403)) return
      this.#refusal = error
      throw error
    }
  }

  /** Not for `onError`, since a job whose edits are stored has succeeded. */
  #warn(error: unknown): void {
    const remedy = hasStatus(error, 403)
      ? ' Allow the action "snapshot", or "publish" with keep: "all", or set snapshotEvery: Infinity.'
      : ""
    const { encoded } = this.#stream.endpoint.path
    console.warn(`headwater: ${encoded} was not compacted by a snapshot (${error}).${remedy}`)
  }

  async #publishIfDue() {
    if (this.#isRunning) return
    this.#isRunning = true
    try {
      // While it waits, a client looks again after its own updates: one can hold a newer mark.
      while (this.#isDue && (this.#timer === undefined || this.#isOverdue || this.#hasWritten)) {
        this.#hasWritten = false
        await this.#readHead()
        if (!this.#isDue) break
        if (!this.#isOverdue && !this.#wroteMark) this.#wait()
        else if (this.#refusal) throw this.#refusal
        else await this.#publish(this.#isWorthUploading)
      }
    } catch (error) {
      this.#stopWaiting()
      // After a long outage, the next batch begins another attempt.
      if (!isTemporary(error)) {
        this.#notBefore = hasStatus(error, 403) ? Infinity : Number(this.#offset) + this.#every
        this.#log.report(error)
      }
    }
    this.#isRunning = false
  }

  #wait() {
    const authorMs = AUTHOR_MS + (this.#size + this.#uncovered) / UPLOAD_BYTES_PER_MS
    const takeOver = () => {
      this.#isOverdue = true
      void this.#publishIfDue()
    }
    this.#timer ??= setTimeout(takeOver, authorMs * (1 + SPREAD * Math.random()))
  }

  #stopWaiting() {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#isOverdue = false
  }

  async #readHead(signal = this.#log.signal) {
    const { snapshotOffset, snapshotIsPlaceholder } = await this.#stream.head({ signal })
    // The replica has all updates before its offset, so its snapshot may replace a placeholder.
    const previous = snapshotIsPlaceholder || Number(snapshotOffset) === 0 ? null : snapshotOffset
    if (previous !== this.#previous) this.#stopWaiting()
    this.#previous = previous
  }

  #neededBytes(leftOutBytes: number): number {
    const maxSizeRatio = this.#options.snapshotEvery === undefined ? MAX_SIZE_RATIO : Infinity
    const threshold = snapshotThreshold(this.#size, { minBytes: this.#every, maxSizeRatio })
    // Updates that are appended again must not make the next snapshot due by themselves.
    return threshold + 2 * leftOutBytes
  }

  readonly #isWorthUploading = (leftOutBytes: number) => {
    const needed = this.#neededBytes(leftOutBytes)
    this.#notBefore = Number(this.#previous) + needed
    return this.#uncovered >= needed
  }

  async #publish(isWanted: (leftOutBytes: number) => boolean) {
    const snapshot = this.#make(isWanted)
    if (snapshot) await this.#upload(this.#offset, snapshot, this.#log.signal)
  }

  #make(isWanted: (leftOutBytes: number) => boolean): Uint8Array | undefined {
    this.#log.signal.throwIfAborted()
    this.#stopWaiting()
    const skipped = this.#log.skipped.all()
    const snapshot = this.#binding.makeSnapshot()
    const appended = [...skipped, ...(this.#binding.appendBeforeSnapshot?.() ?? [])]
    this.#size = snapshot.length
    if (!isWanted(sizeOf(appended))) return undefined
    for (const update of appended) this.#log.offer(update)
    return snapshot
  }

  async #upload(offset: string, snapshot: Uint8Array, signal: AbortSignal): Promise<void> {
    const previous = this.#previous
    // The snapshot contains unsent updates. It may be published only once the stream has them.
    await unlessAborted(this.#log.flushUpdates(), signal)
    const boundary = { all: null, previous, none: offset }[this.#options.keep ?? "previous"]
    await this.#stream
      .publishSnapshot(offset, snapshot, { signal })
      .then(() => (boundary ? this.#stream.retain(boundary, { signal }) : undefined))
      .catch(ignore("SNAPSHOT_STALE", "SNAPSHOT_CONFLICT", "RETENTION_BACKWARDS"))
    this.#previous = offset
  }
}

/** FNV-1a. A collision costs one more upload at most. */
function hash(update: unknown): number {
  return bytesOf(update).reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), 0x811c9dc5)
}
