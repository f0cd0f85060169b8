/** Processes one wake of any type of subscription: read, call the handler, acknowledge. */

import type { Endpoint } from "../endpoint.js"
import { HeadwaterError, hasCode, isTimeout, STREAM_ENDED } from "../errors.js"
import { parsePath } from "../path.js"
import { Pin } from "../pin.js"
import { type Batch, read } from "../read/reader.js"
import type { Ack, Acks } from "./acks.js"
import { type Context, unlimitedRetries, type WorkBatch } from "./context.js"
import { HandlerSignal } from "./handler-signal.js"
import type { HeldWake } from "./held-wake.js"
import type { Cursor } from "./wake.js"

/** A stream of a wake. `first` is its first batch, if a shared request returns that. */
export type Pending = { cursor: Cursor; first?: Promise<Batch<unknown> | undefined> }

export class Turn {
  readonly #context: Context
  readonly #acks: Acks
  /** The acknowledgements that go into the request that ends the lease. */
  readonly #last: Ack[] = []
  /** The streams whose batches come again if the lease is lost now. */
  readonly #inProgress = new Set<string>()
  #hasFailed = false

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
      if (!wake.isOver) this.#inProgress.add(id)
      const ack = await this.#processStream(stream).catch((error) => this.#onRequestError(error))
      const isLast = --unfinished === 0 || wake.cancellation
      if (ack && isLast) return void this.#last.push(ack)
      if (ack) await this.#acks.send(wake, [ack]).catch((error) => this.#onRequestError(error))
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
    return !this.#hasFailed
  }

  /** Returns the acknowledgement of the last batch that was handled, unless it is sent already. */
  async #processStream(stream: Pending): Promise<Ack | undefined> {
    const { wake } = this
    const { id, tail } = stream.cursor
    let earlierGap = stream.cursor.gap
    for await (const batch of this.#batches(stream)) {
      const gap = earlierGap ? { ...(batch.gap ?? earlierGap), from: earlierGap.from } : batch.gap
      earlierGap = undefined
      const hasNews = gap || batch.messages.length > 0
      if (hasNews && !(await this.#handle({ id, ...batch, ...(gap && { gap }) }))) return undefined
      const ack = { stream: id, offset: batch.offset, incarnation: batch.incarnation }
      // Later messages come with the next wake, so that a busy stream does not starve the others.
      const isLast = batch.upToDate || Number(batch.offset) >= Number(tail)
      if (isLast || wake.cancellation) return ack
      await this.#acks.send(wake, [ack])
      wake.attempt &&= 1
    }
  }

  async *#batches({ cursor, first }: Pending): AsyncGenerator<Batch<unknown>, void> {
    const shared = await first
    if (shared) yield shared
    const { signal } = this.wake
    signal.throwIfAborted()
    const endpoint = { ...endpointOf(this.#context, cursor.id), pin: new Pin(cursor.incarnation) }
    const options = { offset: (shared ?? cursor).offset, skipGaps: true, signal }
    yield* read(endpoint, options, unlimitedRetries(this.#context))
  }

  /** Returns whether the batch may be acknowledged. */
  async #handle(batch: WorkBatch<unknown>): Promise<boolean> {
    const { wake } = this
    const { handler } = this.#context
    if (wake.cancellation) return false
    if (wake.lease) Object.assign(batch, { lease: wake.lease, attempt: wake.attempt })
    const own = new HandlerSignal(wake)
    try {
      wake.handlers++
      try {
        await handler(batch, own.signal)
      } finally {
        wake.handlers--
      }
      await wake.flush()
      return !own.hasSeenStop && !wake.isOver
    } catch (error) {
      this.#report(error)
      return false
    } finally {
      own.release()
    }
  }

  async #endLease(): Promise<void> {
    const { wake } = this
    const isInterrupted = wake.isOver || (wake.cancellation && this.#last.length === 0)
    wake.isEnding = true
    try {
      if (!isInterrupted) return void (await this.#acks.send(wake, this.#last, true))
    } catch (error) {
      this.#onRequestError(error)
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
    if (!loss || this.#inProgress.size === 0 || (hasRepeatedEnd && !isTimeout(loss))) return
    const ids = [...this.#inProgress].join(", ")
    const detail = `the lease of ${ids} was lost, so its batch comes again if it is pending`
    const { onError } = this.#context
    onError(Object.assign(new HeadwaterError(409, "FENCED", detail), { cause: loss }))
  }

  /** The end of a stream leaves nothing to process. */
  #onRequestError(error: unknown): undefined {
    if (!hasCode(error, ...STREAM_ENDED)) this.#report(error)
  }

  #report(error: unknown): void {
    if (this.wake.cancellation) return
    this.#hasFailed = true
    const { onError } = this.#context
    onError(error)
  }
}

export function endpointOf({ session, address, codec }: Context, id: string): Endpoint<unknown> {
  return { connection: session, path: parsePath(`/${address.bucket || "v1/stream"}/${id}`), codec }
}

/** Takes the items in their order, and has at most `limit` of them in progress. */
async function forEachConcurrently<I>(items: I[], limit: number, run: (item: I) => Promise<void>) {
  const remaining = items.values()
  const runRemaining = async () => {
    for (const item of remaining) await run(item)
  }
  await Promise.all(items.slice(0, limit).map(runRemaining))
}
