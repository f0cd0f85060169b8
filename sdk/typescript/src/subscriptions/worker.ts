/** Claims the wakes of a subscription, and gives each a turn. */

import { Codec, JSON_TYPE, jsonBody } from "../codec.js"
import { withDeadline } from "../deadline.js"
import { ignore } from "../errors.js"
import { readJson } from "../http/incoming.js"
import { waitPreference } from "../http/live-requests.js"
import { RequestLimit } from "../http/request-limit.js"
import { Backoff } from "../http/retry.js"
import { encodeSegment } from "../path.js"
import { GroupReader } from "../projection/group.js"
import type { Entry } from "../read/entry.js"
import { batches } from "../read/reader.js"
import { hasNodeFetch } from "../runtime.js"
import type { Session } from "../session.js"
import { childController, onAbort, sleep, standardController, unlessAborted } from "../signals.js"
import { randomId } from "../write/producer.js"
import { type Acks, acksOfPool, acksOfWake } from "./acks.js"
import { Alarm } from "./alarm.js"
import { grouped } from "./batched.js"
import { type BucketWakes, type ClaimOptions, Clusters, MIN_EMPTY_CLAIM_MS } from "./clusters.js"
import {
  type Address,
  addressOf,
  type Context,
  endpointOf,
  type Handler,
  type ProcessOptions,
  unlimitedRetries,
} from "./context.js"
import { withFirstBatches } from "./first-batches.js"
import { HeldWake } from "./held-wake.js"
import { logError } from "./log.js"
import { Slots } from "./slots.js"
import { Turn } from "./turn.js"
import { type Claim, type PoolWake, toCursor, toWake, type Wake } from "./wake.js"

/** A worker claims even without a wake event, which it may have missed or may not read. */
const CLAIM_INTERVAL_MS = 5000
const DEFAULT_MAX_BATCH = 100
const DEFAULT_LEASE_MS = 30_000
/** How long a stopped worker waits for the responses to its last acknowledgements. */
const RELEASE_MS = 1000
/** A younger claim may have its wakes on their way. A stop waits for them, to release them. */
const YOUNG_CLAIM_MS = 500
const NOTHING_TO_CLAIM = ["NO_PENDING_WORK", "ALREADY_CLAIMED", "SUBSCRIPTION_PAUSED"]

/** One call of `work` or `process`. */
export class Worker<T> {
  readonly #context: Context
  readonly #signal?: AbortSignal
  /** Aborted by the caller's signal, by a failure, and at the end of the call. */
  readonly #running: AbortController
  readonly #slots: Slots
  readonly #reader: GroupReader
  /** The results of the turns whose leases have not been ended. */
  readonly #turns = new Set<Promise<unknown>>()
  readonly #openClaims = new Set<Promise<unknown>>()

  constructor(session: Session, address: Address, handler: Handler<T>, options: ProcessOptions) {
    const { concurrency = 1, maxBatch = DEFAULT_MAX_BATCH, signal } = options
    const { contentType = JSON_TYPE, onError = logError } = options
    for (const [name, value] of Object.entries({ concurrency, maxBatch })) {
      if (!(Number.isSafeInteger(value) && value >= 1)) {
        throw new RangeError(`${name} is a whole number from 1`)
      }
    }
    if (/GeneratorFunction/.test(Object.prototype.toString.call(handler))) {
      throw new TypeError("the handler must not be a generator, because its body would never run")
    }
    this.#signal = signal
    this.#running = childController(signal)
    this.#context = {
      session,
      address,
      handler: handler as Handler<unknown>,
      codec: new Codec(contentType),
      concurrency,
      maxBatch,
      onError,
      running: new Set(),
      stop: this.#running.signal,
      limit: new RequestLimit(session.timeoutMs),
    }
    this.#slots = new Slots(concurrency)
    this.#reader = new GroupReader(session, address.bucket && `/${encodeSegment(address.bucket)}`)
  }

  /** The response to each claim shows the type of the subscription. */
  work(name = defaultName()): Promise<void> {
    const { stop } = this.#context
    const acks: Acks = acksOfPool(this.#context, {
      claimFor: (ending) => {
        const limit = stop.aborted ? 0 : this.#slots.refillable(ending)
        return limit > 0 ? { worker: name, limit } : undefined
      },
      receive: (wakes, entries) => this.#startPoolTurns(this.#context, acks, wakes, entries),
    })
    const start = (claim: Claim | { wakes: PoolWake[] }) => {
      if ("wakes" in claim) this.#startPoolTurns(this.#context, acks, claim.wakes)
    }
    const backoff = new Backoff()
    let idle: AbortController | undefined
    let following: Promise<void> | undefined
    return this.#untilStopped(async () => {
      for (;;) {
        const limit = await this.#slots.free(stop)
        idle?.abort()
        idle = following && childController(stop)
        const claimedAt = performance.now()
        stop.throwIfAborted()
        const claim = await this.#claim(name, limit, start).catch(ignore(...NOTHING_TO_CLAIM))
        if (claim && "wakes" in claim) {
          const restMs = claimedAt + MIN_EMPTY_CLAIM_MS - performance.now()
          if (claim.wakes.length === 0 && restMs > 0) await sleep(restMs, stop)
          continue
        }
        idle ??= childController(stop)
        // Without the wake stream, the worker still claims at intervals.
        following ??= this.#followWakes(() => idle?.abort()).catch(() => {})
        if (!claim) await sleep(CLAIM_INTERVAL_MS, idle.signal).catch(() => {})
        else if (await this.#processClaim(claim)) backoff.reset()
        else await sleep(backoff.next(), stop)
      }
    })
  }

  /** For the pools of all buckets. Their acknowledgements claim nothing, so that they take turns. */
  workOnAll(name = defaultName()): Promise<void> {
    const { address, onError, stop } = this.#context
    const acks = acksOfPool(this.#context)
    let fail = (_error: unknown) => {}
    const failure = new Promise((_, reject) => {
      fail = reject
    })
    const start = ({ wakes, streams }: BucketWakes) => {
      for (const [bucket, ofBucket] of grouped(wakes, (wake) => wake.bucket_id)) {
        const context: Context = {
          ...this.#context,
          address: addressOf(`/${bucket}`, address.id),
          onError: (error, stream) => onError(error, { ...stream, bucket }),
        }
        const entries = Object.hasOwn(streams, bucket) ? streams[bucket] : []
        this.#startPoolTurns(context, acks, ofBucket, entries)
      }
    }
    const clusters = new Clusters(this.#context, this.#slots, {
      claim: (limit, options) => this.#claim(name, limit, start, options),
      fail: (error) => stop.aborted || fail(error),
    })
    return this.#untilStopped(() => Promise.all([clusters.run(), failure]))
  }

  processWebhook(wake: Wake, leaseMs = DEFAULT_LEASE_MS): Promise<void> {
    const { bucket, id } = this.#context.address
    return this.#untilStopped(() => {
      if ((wake.bucket ?? "") !== bucket || wake.subscription !== id) {
        throw new TypeError("the wake belongs to another subscription")
      }
      return this.#processWake(wake, "callback", leaseMs)
    })
  }

  async #untilStopped(run: () => Promise<unknown>): Promise<void> {
    const { stop } = this.#context
    try {
      await unlessAborted(run(), stop)
    } catch (error) {
      if (!this.#signal?.aborted) throw error
    } finally {
      this.#running.abort()
      await Promise.allSettled(this.#openClaims)
      await Promise.allSettled(this.#context.running)
      await this.#awaitLastAcks()
    }
  }

  /** The program may exit next. */
  async #awaitLastAcks(): Promise<void> {
    if (this.#turns.size === 0) return
    // The wakes of the last claim get their turns first.
    await sleep(0)
    const wait = async (deadline: AbortSignal) => {
      // An acknowledgement from before the stop can bring wakes, whose turns release them.
      while (this.#turns.size > 0) await unlessAborted(Promise.allSettled(this.#turns), deadline)
    }
    await withDeadline(RELEASE_MS, undefined, wait).catch(() => {})
  }

  /**
   * A pool waits for streams. Other subscriptions ignore `limit`, and respond at once. `start` gets
   * the response even after a stop, so that the turns of its wakes release them.
   */
  async #claim<R>(
    worker: string,
    wakes: number,
    start: (claim: R) => void,
    options: ClaimOptions = {},
  ): Promise<R> {
    const { route, waits = true } = options
    const { session, address, stop, limit } = this.#context
    const [open, retries] = [standardController(), unlimitedRetries(this.#context)]
    const youngUntil = performance.now() + (wakes > 0 ? YOUNG_CLAIM_MS : 0)
    let timer: ReturnType<typeof setTimeout> | undefined
    const stopListening = onAbort(stop, () => {
      const restMs = youngUntil - performance.now()
      if (restMs > 0) timer = setTimeout(() => open.abort(stop.reason), restMs)
      else open.abort(stop.reason)
    })
    const { headers, body } = jsonBody({ worker, limit: wakes })
    const request = {
      method: "POST",
      headers: { ...headers, prefer: waits ? waitPreference(session) : "wait=0" },
      query: { cluster: route },
      body,
      limit,
      signal: open.signal,
      retryForMs: route ? 0 : retries.retryForMs,
      onRetry(error: unknown) {
        stop.throwIfAborted()
        retries.onRetry(error)
      },
    }
    const claiming = session.open(`${address.path}/claim`, request, readJson<R>).then((claim) => {
      start(claim)
      return claim
    })
    this.#openClaims.add(claiming)
    try {
      return await claiming
    } finally {
      this.#openClaims.delete(claiming)
      stopListening()
      clearTimeout(timer)
    }
  }

  /** The wakes are of the pool that `context` has. */
  #startPoolTurns(context: Context, acks: Acks, wakes: PoolWake[], entries?: Entry[]): void {
    const reader = context === this.#context ? this.#reader : undefined
    const cursors = wakes.map(({ streams }) => toCursor(streams[0]))
    withFirstBatches(context, reader, cursors, entries).forEach((stream, index) => {
      const claimed = wakes[index] as PoolWake
      const wake = new HeldWake(claimed.lease_ttl_ms, context.stop, claimed.lease, claimed.attempt)
      wake.pool = context.address.path
      const free = this.#slots.take(wake)
      const turn = new Turn(context, acks, wake, new Alarm(claimed))
      // Only `onError` can throw here, which ends the worker.
      this.#track(turn.run([stream])).then(free, (error) => this.#running.abort(error))
    })
  }

  async #followWakes(onWake: () => void): Promise<void> {
    const { session, address, stop } = this.#context
    const request = { signal: stop, retryForMs: Infinity }
    const { wake_stream } = await session.open(
      address.path,
      { ...request, query: { limit: 1 } },
      readJson<{ wake_stream: string }>,
    )
    const endpoint = endpointOf(this.#context, wake_stream, new Codec(JSON_TYPE))
    const options = { offset: "now", skipGaps: true, waitForCreation: true }
    for await (const _ of batches(endpoint, options, request)) onWake()
  }

  #processClaim(claim: Claim): Promise<boolean> {
    const wake = toWake(claim, { subscription: this.#context.address.id, token: claim.token })
    return this.#processWake(wake, "ack", claim.lease_ttl_ms)
  }

  #processWake(wake: Wake, route: string, leaseMs: number): Promise<boolean> {
    const streams = wake.streams.filter(({ isPending }) => isPending).map((cursor) => ({ cursor }))
    const acks = acksOfWake(this.#context, route, wake)
    const held = new HeldWake(leaseMs, this.#context.stop)
    return this.#track(new Turn(this.#context, acks, held, new Alarm()).run(streams))
  }

  #track(turn: Promise<boolean>): Promise<boolean> {
    const forget = () => this.#turns.delete(turn)
    this.#turns.add(turn)
    turn.then(forget, forget)
    return turn
  }
}

/** It leads an operator to the process. Deno would ask for a permission to name the host. */
function defaultName(): string {
  const process = hasNodeFetch() ? Reflect.get(globalThis, "process") : undefined
  const host = process?.getBuiltinModule?.("os").hostname()
  return host ? `${host}-${process?.pid}` : randomId()
}
