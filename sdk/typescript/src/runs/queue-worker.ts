/** Takes submitted runs from their queues through a pool, and decides which of them to execute. */

import type { Source } from "../answers/source.js"
import type { Bucket } from "../bucket.js"
import { HeadwaterError, hasCode, ignore, isRedacted, STREAM_ENDED } from "../errors.js"
import { repeatIfRedacted } from "../read/redactions.js"
import type { Stream } from "../stream.js"
import type { WorkBatch } from "../subscriptions/context.js"
import { RetryAfter } from "../subscriptions/retry-after.js"
import { attempt } from "./attempt.js"
import { isKey, KEY_SEPARATOR, QUEUE_PREFIX, type QueueEntry, RUN_PREFIX } from "./format.js"

const POOL = "hw-runs"
const LEASE_MS = 30_000
/** Discards finished inputs, and an unused queue. Without the pool, it would take waiting ones. */
const QUEUE_RULE = "max-age=1s, delete-after=30d, max-unacked-age=3650d"
const MAX_CRASHES = 5
/** A run with so many crashes may be their cause, so a worker executes only one such run at once. */
const SUSPECT_CRASHES = 2
const SUSPECT_DELAY_MS = 1000

type Agent<I> = (
  run: { threadId: string; runId: string; input: I },
  signal: AbortSignal,
) => Source<unknown> | PromiseLike<Source<unknown>>
type OnError = (error: unknown, runId: string) => unknown

/** One call of `RunStore.work`. */
export class QueueWorker<I> {
  readonly #bucket: Bucket
  readonly #agent: Agent<I>
  readonly #onError: OnError
  #hasSuspect = false

  constructor(bucket: Bucket, agent: Agent<I>, onError: OnError) {
    this.#bucket = bucket
    this.#agent = agent
    this.#onError = onError
  }

  async work({ concurrency, signal }: { concurrency?: number; signal?: AbortSignal }) {
    const pool = this.#bucket.subscription(POOL)
    const options = { pattern: `${QUEUE_PREFIX}*`, pool: true as const, signal }
    try {
      await pool.create({ ...options, leaseMs: LEASE_MS }).catch((error) => {
        if (!hasCode(error, "SUBSCRIPTION_ALREADY_EXISTS")) throw error
        // An operator may have changed the lease.
        return pool.create(options)
      })
    } catch (error) {
      if (signal?.aborted) return
      throw error
    }
    const handle = (batch: WorkBatch<unknown>, stop: AbortSignal) => this.#handle(batch, stop)
    await pool.work(handle, { concurrency, signal, maxBatch: 1 })
  }

  /** Returns only if the run has ended or is gone, because the pool then acknowledges its input. */
  async #handle(batch: WorkBatch<unknown>, signal: AbortSignal): Promise<void> {
    for (const message of batch.messages) {
      const entry: QueueEntry = Object(message)
      if (!isKey(entry.run))
        throw new TypeError(`${batch.id} has a message that is not of a RunStore`)
      await this.#execute(batch, entry, signal)
    }
    if (batch.record) return
    const queue = this.#bucket.withLease(batch.lease).stream(batch.id)
    await queue.setRetentionRule(QUEUE_RULE, { signal }).catch(ignore(...STREAM_ENDED))
  }

  async #execute(batch: WorkBatch<unknown>, entry: QueueEntry, signal: AbortSignal): Promise<void> {
    const threadId = batch.id.slice(QUEUE_PREFIX.length)
    const runId = threadId + KEY_SEPARATOR + entry.run
    const unpinned = this.#bucket.stream(RUN_PREFIX + runId)
    const report = (error: unknown) =>
      (async () => this.#onError(error, runId))().catch(console.error)
    const history = await historyOf(unpinned, signal).catch(ignore(...STREAM_ENDED))
    if (!history || history.ticket !== entry.ticket) {
      const detail = "the run has expired while it waited, so its input is dropped"
      const error = new HeadwaterError(404, "STREAM_NOT_FOUND", detail)
      if (await this.#queueExists(batch, signal)) await report(error)
      return
    }
    if (history.closed) return
    const { attempts, pauses, incarnation } = history
    const pinnedIn = (bucket: Bucket) =>
      bucket.stream(RUN_PREFIX + runId).withIncarnation(incarnation)
    const [run, leased] = [pinnedIn(this.#bucket), pinnedIn(this.#bucket.withLease(batch.lease))]
    const crashes = attempts - pauses
    if (crashes >= MAX_CRASHES) {
      const error = new Error(`the worker of the run has crashed ${crashes} times`)
      return void (await leased.unordered
        .close({ type: "end", reason: "interrupted" }, { signal })
        .then(() => report(error), ignore("STREAM_CLOSED", ...STREAM_ENDED)))
    }
    const isSuspect = crashes >= SUSPECT_CRASHES
    // A wait would hold a slot, and keep the run from the other workers.
    if (isSuspect && this.#hasSuspect) throw new RetryAfter(SUSPECT_DELAY_MS)
    this.#hasSuspect ||= isSuspect
    try {
      const input = entry.input as I
      const events = (stop: AbortSignal) => this.#agent({ threadId, runId, input }, stop)
      await attempt({ run, leased, unpinned, earlier: attempts, events, report, signal })
    } finally {
      if (isSuspect) this.#hasSuspect = false
    }
  }

  /** The deletion of a thread takes its queue too, and is no error. */
  async #queueExists({ id, incarnation }: WorkBatch<unknown>, signal: AbortSignal) {
    const queue = this.#bucket.stream(id).withIncarnation(incarnation)
    try {
      await queue.attrs({ signal })
      return true
    } catch (error) {
      if (hasCode(error, ...STREAM_ENDED)) return isRedacted(error)
      throw error
    }
  }
}

/** What the earlier workers of a run have stored. */
function historyOf(run: Stream, signal: AbortSignal) {
  return repeatIfRedacted(async () => {
    let [attempts, pauses, closed] = [0, 0, false]
    let [ticket, incarnation]: (string | undefined)[] = []
    for await (const batch of run.read({ signal })) {
      ;({ closed, incarnation } = batch)
      for (const message of batch.messages.map(Object)) {
        if (message.type === "queued") ticket = message.ticket
        if (message.type === "start" || message.type === "resumed") attempts++
        if (message.type === "paused") pauses++
      }
    }
    return { ticket, attempts, pauses, closed, incarnation }
  })
}
