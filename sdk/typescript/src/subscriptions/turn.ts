/** Processes one wake of any type of subscription: read, call the handler, acknowledge. */

import { HeadwaterError, hasCode, isTimeout, STREAM_ENDED } from "../errors.js"
import type { Gap } from "../read/retention.js"
import type { Ack, Acks } from "./acks.js"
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
  /** The acknowledgements that go into the request that ends the lease. */
  readonly #last: Ack[] = []
  /** The streams whose batches come again if the lease is lost now. */
  readonly #inProgress = new Set<string>()
  #failure?: Failure

  constructor(
    context: Context,
    acks: Acks,
    readonly wake: HeldWake,
  ) {
    this.#context = context
    this.#acks = acks
  }

  /**
   * Returns whether nothing has failed. It calls `onHandled` when the last handler has returned,
   * and until then keeps the lease, even after the worker's stop.
   */
  async run(streams: Pending[], onHandled?: () => void): Promise<boolean> {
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
      await forEachConcurrently(streams, this.#context.concurrency, process).finally(onHandled)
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
    // A retry begins with one message and saves each batch, so it stops exactly at a bad message.
    const isRetry = (wake.attempt ?? 1) > 1
    let dueAt: number | undefined
    for (let size = isRetry ? 1 : maxBatch; !wake.cancellation; ) {
      const batch = await batches.next(size)
      dueAt ??= performance.now() + TURN_MS
      const hasNews = batch.gap || batch.messages.length > 0
      if (hasNews && !(await this.#handle({ id: progress.id, ...batch }))) return
      progress.unsaved = {
        stream: progress.id,
        offset: batch.offset,
        incarnation: batch.incarnation,
      }
      const isDue = size === maxBatch && performance.now() >= dueAt
      if (batches.isAtEnd || wake.cancellation || (isDue && wake.lease)) return
      if (isDue || isRetry) {
        await this.#acks.send(wake, [progress.unsaved])
        progress.unsaved = undefined
        wake.attempt &&= 1
      }
      if (isDue) dueAt = undefined
      size = Math.min(2 * size, maxBatch)
    }
  }

  /** Returns whether the batch may be acknowledged. */
  async #handle(batch: WorkBatch<unknown>): Promise<boolean> {
    const { wake } = this
    const { handler, running } = this.#context
    const { pauses } = this.#acks
    for (let pause = pauses.beforeHandler(); pause; pause = pauses.beforeHandler()) await pause
    if (batch.gap && !wake.cancellation) this.#report(lossOf(batch.id, batch.gap), batch.id)
    if (wake.cancellation) return false
    if (wake.lease) Object.assign(batch, { lease: wake.lease, attempt: wake.attempt })
    const own = new HandlerSignal(wake)
    const call = (async () => handler(batch, own.signal))()
    running.add(call)
    try {
      await call
      wake.checkExpiry()
      if (wake.writers.size > 0) await wake.flush()
      return !own.hasSeenStop && !wake.isOver
    } catch (error) {
      this.#fail(error, batch.id)
      return false
    } finally {
      running.delete(call)
      own.release()
    }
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
      // Without it, the streams wait until the lease expires.
      if (!hasCode(wake.cancellation?.reason, "FENCED"))
        await this.#acks.release(wake).catch(() => {})
    }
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
