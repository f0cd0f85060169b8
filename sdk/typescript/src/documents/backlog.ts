/** Stores the content that a document has from a local copy or a peer, if the stream lacks it. */

import { Ranges } from "./ranges.js"
import type { SharedLog, Status } from "./shared-log.js"

/** The time that the author of an update gets to store it. */
const AUTHOR_MS = 500
/** The same after an outage, because the author can reconnect later. */
const AUTHOR_AFTER_OUTAGE_MS = 3000
/** Editors add a random part of this, so that one of them stores the content before the others. */
const SPREAD_MS = 1500
/** The first comparison sends up to this much at once. Other tabs can have the same local copy. */
const AT_ONCE_BYTES = 16 << 10

export class Backlog {
  readonly #log: SharedLog<Uint8Array>
  readonly #encode: (ids: Ranges) => Uint8Array
  /** What the stream has, and what the log has queued for it. */
  readonly #stored = new Ranges()
  #waiting = new Ranges()
  #timer?: ReturnType<typeof setTimeout>
  #hasCompared = false
  readonly #flushes = new Set<{ ids: Ranges; resolve: () => void }>()
  readonly #onLive: (() => void)[] = []

  /** `encode` returns an update that has at least `ids`. */
  constructor(log: SharedLog<Uint8Array>, encode: (ids: Ranges) => Uint8Array) {
    this.#log = log
    this.#encode = encode
  }

  get isEmpty(): boolean {
    this.#waiting = this.lacking(this.#waiting)
    return this.#waiting.isEmpty
  }

  lacking(ids: Ranges): Ranges {
    return ids.without(this.#stored)
  }

  /** Notes content of the document. */
  add(ids: Ranges): void {
    this.#waiting.addAll(this.lacking(ids))
    this.#schedule(AUTHOR_MS)
  }

  /** Notes content of the stream. */
  markStored(ids: Ranges): void {
    this.#stored.addAll(ids)
  }

  /** Waits until the present content is in the stream or the log's queue, or the log is closed. */
  async flush(): Promise<void> {
    const ids = this.lacking(this.#waiting)
    if (ids.isEmpty || this.#log.signal.aborted) return
    await new Promise<void>((resolve) => this.#flushes.add({ ids, resolve }))
  }

  /** Waits until the reader has reached the stream's tail, or the log is closed. */
  async whenLive(): Promise<void> {
    if (this.#log.readerStatus === "live" || this.#log.signal.aborted) return
    await new Promise<void>((resolve) => this.#onLive.push(resolve))
  }

  /** Ends the waits: returns what the stream lacks, for the log's queue, unless it is too large. */
  take(maxBytes: number, due = this.#waiting): Uint8Array | undefined {
    const ids = this.lacking(due)
    if (ids.isEmpty) return undefined
    const update = this.#encode(ids)
    if (update.length > maxBytes) return undefined
    this.markStored(ids)
    this.#endFlushes()
    return update
  }

  onReaderStatus(status: Status): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (status === "live" && !this.#hasCompared) this.#compare(AT_ONCE_BYTES)
    this.#endFlushes()
    this.#schedule(AUTHOR_AFTER_OUTAGE_MS)
    if (status !== "live" && !this.#log.signal.aborted) return
    for (const resolve of this.#onLive.splice(0)) resolve()
  }

  #compare(maxBytes: number) {
    this.#hasCompared = this.#send(this.#waiting, maxBytes)
    this.#endFlushes()
    if (!this.#hasCompared) this.#after(0, () => this.#compare(Infinity))
  }

  #schedule(delayMs: number) {
    if (this.#timer !== undefined || this.#log.readerStatus !== "live" || this.isEmpty) return
    // Content that arrives during the wait gets a wait of its own.
    const due = this.lacking(this.#waiting)
    this.#after(delayMs, () => {
      this.#send(due)
      this.#endFlushes()
      this.#schedule(AUTHOR_MS)
    })
  }

  /** A change of the reader's status cancels `step`. */
  #after(delayMs: number, step: () => void) {
    const run = async () => {
      // A slow reader can lack what is stored. After a failure, the cost is a duplicate at most.
      if (!this.isEmpty) await this.#log.catchUp().catch(() => {})
      if (this.#timer !== timer) return
      this.#timer = undefined
      step()
    }
    const timer = setTimeout(run, delayMs + Math.random() * SPREAD_MS)
    this.#timer = timer
  }

  /** Returns false, and sends nothing, if the update is too large. */
  #send(due: Ranges, maxBytes = Infinity): boolean {
    if (this.lacking(due).isEmpty) return true
    try {
      const update = this.take(maxBytes, due)
      if (!update) return false
      this.#log.offer(update)
    } catch (error) {
      this.#log.fail(error)
    }
    return true
  }

  #endFlushes() {
    for (const flush of this.#flushes) {
      if (!(this.#log.signal.aborted || this.lacking(flush.ids).isEmpty)) continue
      this.#flushes.delete(flush)
      flush.resolve()
    }
  }
}
