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

import type { Codec } from "../codec.js"
import { HeadwaterError, hasCode, hasStatus, ignore } from "../errors.js"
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
import { digestIn, SnapshotRequests, type Visible } from "./snapshot-requests.js"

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
/** How often `publish` begins, if other clients keep replacing the snapshot that it builds on. */
const MAX_ATTEMPTS = 10

/** What the snapshots need from their log. */
interface Log<T> {
  readonly signal: AbortSignal
  readonly skipped: SkippedUpdates<T>
  readonly unsent: number
  offer(update: T): void
  flushUpdates(): Promise<void>
  report(error: unknown): void
}

/** The bytes of updates after a snapshot of this size that make the next one due. */
export function bytesUntilDue(snapshotBytes: number, { snapshotEvery }: SharedLogOptions): number {
  const minBytes = Math.max(snapshotEvery ?? EVERY_BYTES, 1)
  const maxSizeRatio = snapshotEvery === undefined ? MAX_SIZE_RATIO : Infinity
  return snapshotThreshold(snapshotBytes, { minBytes, maxSizeRatio })
}

/** Not for `onError`, since a job whose edits are stored has succeeded. */
export function warnOfNoSnapshot<T>({ endpoint }: Stream<T>, error: unknown): void {
  const remedy = hasStatus(error, 403)
    ? ' Allow the action "snapshot", or "publish" with keep: "all", or set snapshotEvery: Infinity.'
    : ""
  const { encoded } = endpoint.path
  console.warn(`headwater: ${encoded} was not compacted by a snapshot (${error}).${remedy}`)
}

export class Snapshots<T> {
  /** Set by the first update of a loaded log. It never rejects. */
  firstPublish?: Promise<void>
  readonly #log: Log<T>
  readonly #binding: Binding<T>
  readonly #options: SharedLogOptions
  readonly #every: number
  readonly #stream: Stream<T>
  readonly #requests: SnapshotRequests<T>
  /** Set once the log writes. */
  #codec?: Codec<T>
  /** The replica has all updates before it. */
  #offset = "0"
  /** The offset of the stream's snapshot, as last seen. */
  #previous: string | null = null
  /** The digest of the snapshot that is about to be merged. */
  #arrivingDigest?: string
  #loadedDigest?: string
  #writtenDigest?: string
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
    this.#requests = new SnapshotRequests(stream.endpoint)
    this.#binding = binding
    this.#options = options
    this.#every = bytesUntilDue(0, options)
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

  readonly onBootstrap = (headers: Headers): void => {
    this.#arrivingDigest = digestIn(headers)
  }

  /** Called when the replica has merged the batch. */
  onBatch({ snapshot, messages, offset, upToDate }: Batch<T>): void {
    this.#offset = offset
    if (snapshot) this.#size = snapshot.length
    if (snapshot?.length) this.#loadedDigest = this.#arrivingDigest
    this.#findOwn(messages)
    if (!this.#hasLoaded) this.#loadedBytes += sizeOf(messages)
    this.#hasLoaded ||= upToDate
    this.#beginFirstPublish()
    if (upToDate) void this.#publishIfDue()
  }

  async publish(signal: AbortSignal): Promise<void> {
    // A log that has loaded nothing has nothing to publish, even after it has closed.
    if (Number(this.#offset) === 0) return
    for (let attempt = 1; ; attempt++) {
      const visible = await this.#readHead(signal)
      if (this.#uncovered <= 0) return this.#discardBefore(visible, signal)
      try {
        return await this.#publish(visible, () => true, signal)
      } catch (error) {
        if (!hasCode(error, "PRECONDITION_FAILED") || attempt === MAX_ATTEMPTS) throw error
      }
    }
  }

  /** The history is the only way to repair a snapshot that turns out to be unreadable. */
  async #discardBefore({ offset, digest }: Visible, signal: AbortSignal): Promise<void> {
    const isKnown = digest && [this.#loadedDigest, this.#writtenDigest].includes(digest)
    if (this.#options.keep !== "none" || !offset || !isKnown) return
    await this.#stream.retain(offset, { signal }).catch(ignore("RETENTION_BACKWARDS"))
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
      .catch((error) => warnOfNoSnapshot(this.#stream, error))
      .then(() => {
        clearTimeout(timer)
        this.#isRunning = false
        void this.#publishIfDue()
      })
  }

  /** Makes the snapshot at once, because the application can close the log and free its state. */
  async #publishFirst(signal: AbortSignal): Promise<void> {
    this.#log.signal.throwIfAborted()
    const offset = this.#offset
    const base = this.#loadedDigest
    const snapshot = this.#make((leftOut) => this.#loadedBytes >= this.#neededBytes(leftOut))
    if (!snapshot) return
    const visible = await this.#readHead(signal)
    if (Number(offset) - Number(visible.offset) < this.#neededBytes(0)) return
    if (this.#binding.buildsOnSnapshot && visible.offset && visible.digest !== base) return
    if (snapshot.length >= ASK_FIRST_BYTES) {
      await this.#requests.requirePermission(signal).catch((error) => {
        this.#refusal = error
        throw error
      })
    }
    await this.#upload(offset, snapshot, visible, signal).catch(ignore("PRECONDITION_FAILED"))
  }

  async #publishIfDue() {
    if (this.#isRunning) return
    this.#isRunning = true
    try {
      // While it waits, a client looks again after its own updates: one can hold a newer mark.
      while (this.#isDue && (this.#timer === undefined || this.#isOverdue || this.#hasWritten)) {
        this.#hasWritten = false
        const visible = await this.#readHead()
        if (!this.#isDue) break
        if (!this.#isOverdue && !this.#wroteMark) this.#wait()
        else if (this.#refusal) throw this.#refusal
        else await this.#publish(visible, this.#isWorthUploading).catch(this.#onLostRace)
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

  /** The next batch leads to another look at the stream. */
  readonly #onLostRace = (error: unknown) => {
    if (!hasCode(error, "PRECONDITION_FAILED")) throw error
    this.#notBefore = Number(this.#offset) + 1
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

  async #readHead(signal = this.#log.signal): Promise<Visible> {
    // The replica has all updates before its offset, so its snapshot may replace a placeholder.
    const visible = await this.#requests.head(signal)
    if (visible.offset !== this.#previous) this.#stopWaiting()
    this.#previous = visible.offset
    return visible
  }

  #neededBytes(leftOutBytes: number): number {
    // Updates that are appended again must not make the next snapshot due by themselves.
    return bytesUntilDue(this.#size, this.#options) + 2 * leftOutBytes
  }

  readonly #isWorthUploading = (leftOutBytes: number) => {
    const needed = this.#neededBytes(leftOutBytes)
    this.#notBefore = Number(this.#previous) + needed
    return this.#uncovered >= needed
  }

  async #publish(
    visible: Visible,
    isWanted: (leftOutBytes: number) => boolean,
    signal = this.#log.signal,
  ) {
    const needsBase = this.#binding.buildsOnSnapshot && visible.offset
    const base = needsBase ? await this.#requests.download(signal) : undefined
    signal.throwIfAborted()
    const snapshot = this.#make(isWanted, base)
    if (snapshot) await this.#upload(this.#offset, snapshot, visible, signal)
  }

  #make(isWanted: (leftOutBytes: number) => boolean, base?: Uint8Array): Uint8Array | undefined {
    this.#stopWaiting()
    const skipped = this.#log.skipped.all()
    const snapshot = this.#binding.makeSnapshot(base)
    const appended = [...skipped, ...(this.#binding.appendBeforeSnapshot?.() ?? [])]
    if (this.#log.signal.aborted && appended.length + this.#log.unsent > 0) {
      const detail = "the snapshot needs updates that are unsent, skipped or incomplete"
      throw new HeadwaterError(409, "STREAM_CLOSED", `${detail}, and the stream takes no more`)
    }
    this.#size = snapshot.length
    if (!isWanted(sizeOf(appended))) return undefined
    for (const update of appended) this.#log.offer(update)
    return snapshot
  }

  /** Throws `PRECONDITION_FAILED` if the snapshot builds on `previous`, and that was replaced. */
  async #upload(offset: string, snapshot: Uint8Array, previous: Visible, signal: AbortSignal) {
    // The snapshot contains unsent updates. It may be published only once the stream has them.
    await unlessAborted(this.#log.flushUpdates(), signal)
    const { keep = "previous" } = this.#options
    const boundary = { all: null, previous: previous.offset, none: offset }[keep]
    const replaced = this.#binding.buildsOnSnapshot ? previous.digest : undefined
    try {
      this.#writtenDigest = await this.#requests.upload(offset, snapshot, signal, replaced)
      if (boundary) await this.#stream.retain(boundary, { signal })
    } catch (error) {
      if (!hasCode(error, "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT", "RETENTION_BACKWARDS")) throw error
    }
    this.#previous = offset
  }
}

/** FNV-1a. A collision costs one more upload at most. */
function hash(update: unknown): number {
  return bytesOf(update).reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), 0x811c9dc5)
}
