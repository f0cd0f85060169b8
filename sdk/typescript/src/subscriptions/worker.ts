/** Processes the wakes of a subscription: claim, read, call the handler, acknowledge. */

import { Codec, JSON_TYPE, jsonBody } from "../codec.js"
import { withDeadline } from "../deadline.js"
import type { Endpoint } from "../endpoint.js"
import { ForeignResponse, hasCode, ignore, STREAM_ENDED } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { Backoff } from "../http/retry.js"
import { parsePath } from "../path.js"
import { Pin } from "../pin.js"
import { type Batch, batches, read } from "../read/reader.js"
import type { Session } from "../session.js"
import { childController, sleep, unlessAborted } from "../signals.js"
import { randomId } from "../write/producer.js"
import { HandlerSignal } from "./handler-signal.js"
import { sharedAcks } from "./shared-acks.js"
import { type Cursor, toWake, type Wake, type WireWake } from "./wake.js"

/** A worker claims even without a wake event, which it may have missed or may not read. */
const CLAIM_INTERVAL_MS = 5000
const DEFAULT_LEASE_MS = 30_000
/** How long a stopped worker waits for the response to its last acknowledgement. */
const RELEASE_MS = 1000
const NOTHING_TO_CLAIM = ["NO_PENDING_WORK", "ALREADY_CLAIMED", "SUBSCRIPTION_PAUSED"]
const WAKE_ENDED = ["FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID"]

/**
 * Processes a batch of stream `id`. `signal` aborts if the worker stops or loses its lease meanwhile.
 * If the handler then reads the signal's `aborted` or `reason`, or is listening for `abort`, its
 * batch is not acknowledged.
 */
export type Handler<T> = (batch: Batch<T> & { id: string }, signal: AbortSignal) => unknown

/** The options of `Subscription.process`. */
export interface ProcessOptions extends CallOptions {
  /** The content type of the streams. Default: JSON. */
  contentType?: string
  /** How many streams are processed side by side, each in its own order. Default: 1. */
  concurrency?: number
  /**
   * Gets the handler's exceptions, whose messages come again, and each `FOREIGN_RESPONSE` to a
   * claim, a read or an acknowledgement. Default: `console.error`.
   */
  onError?: (error: unknown) => void
  /** For a webhook, the `leaseMs` of the subscription. Default: 30,000. */
  leaseMs?: number
}

/** The options of `Subscription.work`. */
export interface WorkOptions extends Omit<ProcessOptions, "leaseMs"> {
  /** The name that the server shows as the holder of the lease. Default: a random id. */
  worker?: string
}

/** `bucket` is empty for streams below `/v1/stream`. */
export type Address = { path: string; bucket: string; id: string }
type Claim = WireWake & { token: string; lease_ttl_ms: number }
type Ack = { stream: string; offset: string; incarnation?: string }

export class Worker {
  readonly #connection: Session
  readonly #address: Address

  constructor(connection: Session, address: Address) {
    this.#connection = connection
    this.#address = address
  }

  async work<T>(handler: Handler<T>, options: WorkOptions): Promise<void> {
    requireConcurrency(options)
    const running = childController(options.signal)
    const { signal } = running
    const body = jsonBody({ worker: options.worker ?? randomId() })
    const request = { method: "POST", ...body, signal, ...unlimitedRetries(options) }
    const backoff = new Backoff()
    let idle = new AbortController()
    // Without the wake stream, the worker still claims at intervals.
    this.#followWakes(() => idle.abort(), signal).catch(() => {})
    try {
      while (!signal.aborted) {
        idle.abort()
        idle = childController(signal)
        const claim = await this.#connection
          .open(`${this.#address.path}/claim`, request, readJson<Claim>)
          .catch(ignore(...NOTHING_TO_CLAIM))
        if (!claim) await sleep(CLAIM_INTERVAL_MS, idle.signal).catch(() => {})
        else if (await this.#processClaim(claim, handler, { ...options, signal })) backoff.reset()
        else await sleep(backoff.next(), signal)
      }
    } catch (error) {
      if (!signal.aborted) throw error
    } finally {
      running.abort()
    }
  }

  async processWebhook<T>(wake: Wake, handler: Handler<T>, options: ProcessOptions) {
    const { bucket, id } = this.#address
    if ((wake.bucket ?? "") !== bucket || wake.subscription !== id) {
      throw new TypeError("the wake belongs to another subscription")
    }
    requireConcurrency(options)
    await this.#process(wake, "callback", handler, options)
  }

  async #followWakes(onWake: () => void, signal: AbortSignal) {
    const request = { signal, retryForMs: Infinity }
    const { wake_stream } = await this.#connection.open(
      this.#address.path,
      { ...request, query: { limit: 1 } },
      readJson<{ wake_stream: string }>,
    )
    const options = { offset: "now", skipGaps: true, waitForCreation: true }
    for await (const _ of batches(this.#endpoint(wake_stream), options, request)) onWake()
  }

  #processClaim<T>(claim: Claim, handler: Handler<T>, options: ProcessOptions) {
    const wake = toWake(claim, { subscription: this.#address.id, token: claim.token })
    return this.#process(wake, "ack", handler, { ...options, leaseMs: claim.lease_ttl_ms })
  }

  /** Returns whether all streams were processed. */
  async #process<T>(wake: Wake, route: string, handler: Handler<T>, options: ProcessOptions) {
    const { leaseMs = DEFAULT_LEASE_MS, concurrency = 1, onError = console.error } = options
    const lease = childController(options.signal)
    const { signal } = lease
    const retries = unlimitedRetries(options)
    const send = (members: { acks: Ack[]; done?: boolean }, more = {}) => {
      const body = jsonBody({ wake_id: wake.id, generation: wake.generation, ...members })
      const request = { method: "POST", ...body, token: wake.token, ...retries, signal }
      return this.#connection.send(`${this.#address.path}/${route}`, { ...request, ...more })
    }
    const ack = (acks: Ack[], done?: boolean) =>
      send({ acks, done }).catch((error) => {
        if (hasCode(error, ...WAKE_ENDED)) lease.abort(error)
        throw error
      })
    const extendLease = async () => {
      for (;;) await sleep(leaseMs / 3, signal).then(() => ack([]))
    }
    extendLease().catch(() => {})
    let isComplete = true
    /** For each stream in progress, what may be acknowledged when its last handler has ended. */
    const handled = new Map<string, Promise<Ack[]>>()
    const handle = (batch: Batch<T> & { id: string }) => {
      signal.throwIfAborted()
      const own = new HandlerSignal(signal)
      const result = new Promise((resolve) => resolve(handler(batch, own.signal)))
      const acks = result.then(
        () => (own.hasSeenStop ? [] : [ackOf(batch.id, batch)]),
        () => [],
      )
      void acks.then(own.release)
      handled.set(batch.id, acks)
      return unlessAborted(result, signal)
    }
    const ackBatch = concurrency > 1 ? sharedAcks(ack) : ack
    const processStream = async (cursor: Cursor) => {
      if (signal.aborted) return
      try {
        await this.#processStream(cursor, handle, ackBatch, { ...options, signal })
      } catch (error) {
        if (signal.aborted) return
        if (!hasCode(error, ...STREAM_ENDED)) {
          isComplete = false
          onError(error)
        }
      }
      handled.delete(cursor.id)
    }
    const pending = wake.streams.filter(({ isPending }) => isPending)
    try {
      await forEachConcurrently(pending, concurrency, processStream)
      if (options.signal?.aborted) {
        // When the last handler has ended, another worker can go on behind these batches.
        const once = { signal: undefined, retryForMs: 0 }
        const release = (acks: Ack[][]) => send({ acks: acks.flat(), done: true }, once)
        const ended = Promise.all(handled.values())
        const released = ended.then(release).catch(() => {})
        // The process may exit next. A handler that still runs does not delay the stop.
        if (await Promise.race([ended, sleep(0)])) {
          const wait = (deadline: AbortSignal) => unlessAborted(released, deadline)
          await withDeadline(RELEASE_MS, undefined, wait).catch(() => {})
        }
      } else {
        await ack([], true).catch(() => {})
      }
    } finally {
      lease.abort()
    }
    return isComplete
  }

  async #processStream<T>(
    cursor: Cursor,
    handle: (batch: Batch<T> & { id: string }) => Promise<unknown>,
    ack: (acks: Ack[]) => Promise<unknown>,
    { signal, contentType, onError }: ProcessOptions & { signal: AbortSignal },
  ) {
    const { id, offset, tail } = cursor
    const endpoint = { ...this.#endpoint<T>(id, contentType), pin: new Pin(cursor.incarnation) }
    let earlierGap = cursor.gap
    const options = { offset, skipGaps: true, signal }
    for await (const batch of read(endpoint, options, unlimitedRetries({ onError }))) {
      const gap = earlierGap ? { ...(batch.gap ?? earlierGap), from: earlierGap.from } : batch.gap
      earlierGap = undefined
      if (gap || batch.messages.length > 0) await handle({ ...batch, id, ...(gap && { gap }) })
      await ack([ackOf(id, batch)])
      // Later messages come with the next wake, so that a busy stream does not starve the others.
      if (Number(batch.offset) >= Number(tail)) return
    }
  }

  #endpoint<T>(id: string, contentType = JSON_TYPE): Endpoint<T> {
    const path = parsePath(`/${this.#address.bucket || "v1/stream"}/${id}`)
    return { connection: this.#connection, path, codec: new Codec(contentType) }
  }
}

function requireConcurrency({ concurrency = 1 }: ProcessOptions): void {
  if (!(Number.isSafeInteger(concurrency) && concurrency >= 1)) {
    throw new RangeError("concurrency is a whole number from 1")
  }
}

/** Takes the items in their order, and has at most `limit` of them in progress. */
async function forEachConcurrently<I>(items: I[], limit: number, run: (item: I) => Promise<void>) {
  const remaining = items.values()
  const runRemaining = async () => {
    for (const item of remaining) await run(item)
  }
  await Promise.all(items.slice(0, limit).map(runRemaining))
}

/** A worker has no status, so it reports that something else answers in place of the server. */
function unlimitedRetries({ onError = console.error }: ProcessOptions) {
  const onRetry = (error: unknown) => error instanceof ForeignResponse && onError(error)
  return { retryForMs: Infinity, onRetry }
}

function ackOf(stream: string, { offset, incarnation }: Batch<unknown>): Ack {
  return { stream, offset, incarnation }
}
