/** Processes one wake of any type of subscription: read, call the handler, acknowledge. */

import { HeadwaterError, hasCode, isTimeout, STREAM_ENDED } from "../errors.js"
import type { Batch } from "../read/batch.js"
import type { Gap } from "../read/retention.js"
import type { Ack, Acks } from "./acks.js"
import type { Alarm } from "./alarm.js"
import { Batches, type Pending } from "./batches.js"
import type { Context, WorkBatch } from "./context.js"
import { type Failure, failureOf } from "./failure.js"
import { HandlerSignal } from "./handler-signal.js"
import type { HeldWake } from "./held-wake.js"

/** After so long, a stream's finished batches are acknowledged, and in a pool its turn ends. */
const TURN_MS = 1000

/** One stream of the wake. */
interface Progress {
  id: string
  /** Covers the batches that are finished, and not acknowledged yet. */
  unsaved?: Ack
}

export class Turn {
  readonly #context: Context
  readonly #acks: Acks
  readonly #alarm: Alarm
  /** The acknowledgements that go into the request that ends the lease. */
  readonly #last: Ack[] = []
  /** The streams whose batches come again if the lease is lost now. */
  readonly #inProgress = new Set<string>()
  #failure?: Failure

  constructor(
    context: Context,
    acks: Acks,
    readonly wake: HeldWake,
    alarm: Alarm,
  ) {
    this.#context = context
    this.#acks = acks
    this.#alarm = alarm
  }

  /**
   * Returns whether nothing has failed. It keeps the lease until the last handler has returned,
   * even after the worker's stop.
   */
  async run(streams: Pending[]): Promise<boolean> {
    const { wake } = this
    let unfinished = streams.length
    const process = async (stream: Pending) => {
      const { id } = stream.cursor
      const progress: Progress = { id }
      const onError = (error: unknown) => this.#onRequestError(error, id)
      if (!wake.isOver) this.#inProgress.add(id)
      await this.#deliver(new Batches(this.#context, wake, stream), progress).catch(onError)
      const ack = wake.isOver ? undefined : progress.unsaved
      const isLast = --unfinished === 0 || wake.cancellation
      if (ack && isLast) return void this.#last.push(ack)
      if (ack) await this.#acks.send(wake, [ack]).catch(onError)
      if (!wake.isOver) this.#inProgress.delete(id)
    }
    this.#acks.heartbeats.add(wake)
    try {
      await forEachConcurrently(streams, this.#context.concurrency, process)
      await this.#endLease()
    } finally {
      wake.end()
      this.#acks.heartbeats.delete(wake)
    }
    return !this.#failure
  }

  /** Passes a stream's batches to the handler. The caller sends the last acknowledgement. */
  async #deliver(batches: Batches, progress: Progress): Promise<void> {
    const { wake } = this
    const { maxBatch } = this.#context
    const alarm = this.#alarm
    const hasMore = () => !wake.cancellation && (!batches.isAtEnd || alarm.dueAt !== undefined)
    // A retry begins with one message and saves each batch, so it stops exactly at a bad message.
    const isRetry = (wake.attempt ?? 1) > 1
    let dueAt: number | undefined
    for (let size = isRetry ? 1 : maxBatch; hasMore(); size = Math.min(2 * size, maxBatch)) {
      // A due alarm comes after the messages, in a batch of its own.
      const rings = batches.isAtEnd
      const batch = rings ? batches.empty(alarm.isStreamClosed) : await batches.next(size)
      dueAt ??= performance.now() + TURN_MS
      // The handler can change its batch.
      const { offset, incarnation } = batch
      const hasNews = rings || batch.gap || batch.messages.length > 0
      if (hasNews && !(await this.#handle(progress.id, batch, rings))) return
      const alarm_at_ms = alarm.take() ?? progress.unsaved?.alarm_at_ms
      progress.unsaved = { stream: progress.id, offset, incarnation, alarm_at_ms }
      if (rings || !hasMore()) return
      const isDue = size === maxBatch && performance.now() >= dueAt
      if (isDue && wake.lease && !batches.isAtEnd) return
      if (isDue || isRetry) await this.#save(progress, progress.unsaved)
      if (isDue) dueAt = undefined
    }
  }

  async #save(progress: Progress, ack: Ack): Promise<void> {
    const { wake } = this
    progress.unsaved = undefined
    try {
      await this.#acks.send(wake, [ack])
    } catch (error) {
      // Only after a stop is it sent again. A refused one would also fail the last request.
      if (wake.cancellation) progress.unsaved = ack
      throw error
    }
    wake.attempt &&= 1
  }

  /** Returns whether the batch may be acknowledged. */
  async #handle(id: string, content: Batch<unknown>, rings: boolean): Promise<boolean> {
    const { wake } = this
    const { handler, running } = this.#context
    const { pauses } = this.#acks
    for (let pause = pauses.beforeHandler(); pause; pause = pauses.beforeHandler()) await pause
    if (content.gap && !wake.cancellation) this.#report(lossOf(id, content.gap), id)
    if (wake.cancellation) return false
    const batch = this.#label(id, content, rings)
    const own = new HandlerSignal(wake)
    this.#alarm.open(rings)
    const call = (async () => handler(batch, own.signal))()
    running.add(call)
    try {
      await call
      this.#alarm.close()
      wake.checkExpiry()
      if (wake.writers.size > 0) await wake.flush()
      return !own.hasSeenStop && !wake.isOver
    } catch (error) {
      this.#alarm.close()
      this.#fail(error, id)
      return false
    } finally {
      running.delete(call)
      own.release()
    }
  }

  #label(id: string, content: Batch<unknown>, rings: boolean): WorkBatch<unknown> {
    const { lease, attempt } = this.wake
    const batch = content as WorkBatch<unknown>
    const { bucket } = this.#context.address
    batch.id = id
    if (bucket) batch.bucket = bucket
    if (lease) Object.assign(batch, { lease, attempt })
    if (rings) batch.alarm = new Date(Number(this.#alarm.dueAt))
    // An enumerable function would keep the batch from being posted to another thread.
    return Object.defineProperty(batch, "setAlarm", { value: this.#alarm.set })
  }

  async #endLease(): Promise<void> {
    const { wake } = this
    const hasResult = this.#last.length > 0 || (this.#failure && wake.lease)
    const isInterrupted = wake.isOver || (wake.cancellation && !hasResult)
    wake.isEnding = true
    try {
      if (!isInterrupted) return void (await this.#acks.send(wake, this.#last, true, this.#failure))
    } catch (error) {
      this.#onRequestError(error, this.#last[0]?.stream)
    }
    try {
      this.#reportLoss()
    } finally {
      await this.#giveUp().catch(() => {})
    }
  }

  /** Ends the lease without acknowledgements, so that its streams need not wait for its expiry. */
  async #giveUp(): Promise<void> {
    const { wake } = this
    if (hasCode(wake.cancellation?.reason, "FENCED")) return
    // After a release, a pool would repeat a turn whose acknowledgement it has refused at once.
    const isRefused = wake.lease && !wake.cancellation
    await (isRefused ? this.#acks.send(wake, [], true, this.#failure) : this.#acks.release(wake))
  }

  #reportLoss(): void {
    const { loss, hasRepeatedEnd } = this.wake
    if (!loss || (hasRepeatedEnd && !isTimeout(loss))) return
    for (const id of this.#inProgress) {
      const detail = `the lease of ${id} was lost, so its batch comes again if it is pending`
      this.#report(Object.assign(new HeadwaterError(409, "FENCED", detail), { cause: loss }), id)
    }
  }

  /** The end of a stream leaves nothing to process. */
  #onRequestError(error: unknown, id?: string): void {
    if (!hasCode(error, ...STREAM_ENDED)) this.#fail(error, id)
  }

  #fail(error: unknown, id?: string): void {
    if (this.wake.cancellation) return
    this.#failure ??= failureOf(error)
    this.#report(error, id)
  }

  #report(error: unknown, id?: string): void {
    const { onError } = this.#context
    onError(error, { id, attempt: this.wake.attempt })
  }
}

function lossOf(id: string, { from, to }: Gap): HeadwaterError {
  const detail = `the messages of ${id} from ${from} to ${to} were discarded before they were processed`
  return new HeadwaterError(410, "OFFSET_TRIMMED", detail)
}

/** Takes the items in their order, and has at most `limit` of them in progress. */
async function forEachConcurrently<I>(items: I[], limit: number, run: (item: I) => Promise<void>) {
  const remaining = items.values()
  const runRemaining = async () => {
    for (const item of remaining) await run(item)
  }
  await Promise.all(items.slice(0, limit).map(runRemaining))
}
