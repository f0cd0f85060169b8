/** The requests that acknowledge messages, and that extend and end leases. */

import { jsonBody, utf8 } from "../codec.js"
import { ForeignResponse, hasCode, refusal } from "../errors.js"
import type { Consumer, Request } from "../http/connection.js"
import { readAll, readJson } from "../http/incoming.js"
import type { Entry } from "../read/entry.js"
import { batched, grouped } from "./batched.js"
import { type Context, unlimitedRetries } from "./context.js"
import type { Failure } from "./failure.js"
import { Heartbeats } from "./heartbeats.js"
import type { HeldWake } from "./held-wake.js"
import { Pauses } from "./pauses.js"
import type { PoolWake, Wake } from "./wake.js"

/** The server's limit for a body, less what a claim with the longest name of a worker takes. */
const MAX_BODY_BYTES = 254 << 10
/** So many wakes of a pool fit into a body, unless they have errors. */
const MAX_WAKES = 200
const BYTES_PER_WAKE = Math.floor(MAX_BODY_BYTES / MAX_WAKES)
/** A pool's requests have the client's credential, whose refusal does not end a lease. */
const POOL_WAKE_ENDED = ["FENCED", "SUBSCRIPTION_NOT_FOUND", "BUCKET_NOT_FOUND"]
const WAKE_ENDED = ["FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID"]

export type Ack = { stream: string; offset: string; incarnation?: string; alarm_at_ms?: number }

/** Each call also renews the wake's lease, or marks it as lost. */
export interface Acks {
  heartbeats: Heartbeats
  pauses: Pauses
  /** With `done`, it also ends the lease. Only a pool is told of a `failure`. */
  send(wake: HeldWake, acks: Ack[], done?: boolean, failure?: Failure): Promise<unknown>
  /** Ends the lease of a worker that was interrupted. A pool counts that as no attempt. */
  release(wake: HeldWake): Promise<unknown>
}

/** An acknowledgement that ends turns also claims the next streams for their slots. */
export interface Refill {
  /** The member `claim` of a request that ends so many turns. */
  claimFor(ending: number): object | undefined
  /** `entries` has the first messages of some of the wakes. */
  receive(wakes: PoolWake[], entries?: Entry[]): void
}

type Update = { wake: HeldWake; acks?: Ack[]; done?: boolean; failure?: Failure }
type Result = { status: number; code?: string; detail?: string }
/** A server of an older version ignores a claim, and sends no `wakes`. */
type Results = { results: Result[]; wakes?: PoolWake[]; streams?: Entry[] }

/** For one wake of a webhook or of a wake stream, whose streams share requests. */
export function acksOfWake(context: Context, route: string, { id, generation, token }: Wake): Acks {
  async function send(updates: Update[], signal?: AbortSignal): Promise<void> {
    const { wake, done } = updates.at(-1) as Update
    const acks = updates.flatMap(({ acks = [] }) => acks)
    const request = () => ({ ...jsonBody({ wake_id: id, generation, acks, done }), token })
    const sentAt = performance.now()
    await post(context, route, [wake], WAKE_ENDED, request, readAll, signal)
    wake.renew(sentAt)
  }
  const shared = batched(send)
  const sendOne = (update: Update) => (context.concurrency > 1 ? shared(update) : send([update]))
  const heartbeats = new Heartbeats(([wake], signal) => send([{ wake: wake as HeldWake }], signal))
  return {
    heartbeats,
    pauses: new Pauses(heartbeats),
    send: (wake, acks, done) => sendOne({ wake, acks, done }),
    release: (wake) => send([{ wake, done: true }]),
  }
}

/** For all wakes that a worker has of pools. Those of one pool share requests. */
export function acksOfPool(context: Context, refill?: Refill): Acks {
  /** Returns the refusal of each update, if it has one. */
  async function send(route: string, updates: Update[], signal?: AbortSignal): Promise<unknown[]> {
    const wakes = updates.map(({ wake }) => wake)
    const request = () => {
      const claim = refill?.claimFor(takeSlots(updates))
      return { ...jsonBody({ wakes: updates.map(toElement), claim }), limit: context.limit }
    }
    const consume: Consumer<Results> = async (incoming) => {
      const response = await readJson<Results>(incoming)
      if (response.results?.length === wakes.length) return response
      throw new ForeignResponse("has no result for each wake")
    }
    const sentAt = performance.now()
    const response = await post(context, route, wakes, POOL_WAKE_ENDED, request, consume, signal)
    if (response.wakes) refill?.receive(response.wakes, response.streams)
    return wakes.map((wake, index) => {
      const { status, code, detail = "" } = response.results[index] as Result
      const error = code && refusal(status, code, detail)
      if (!error) wake.renew(sentAt)
      else if (hasCode(error, ...POOL_WAKE_ENDED)) wake.lose(error)
      return error
    })
  }
  function shared(route: string) {
    const newQueue = () => ({
      add: batched((updates: Update[]) => send(route, updates), MAX_BODY_BYTES, maxBytesOf),
      calls: 0,
    })
    const queues = new Map<string | undefined, ReturnType<typeof newQueue>>()
    return async (update: Update) => {
      const { pool } = update.wake
      const queue = queues.get(pool) ?? newQueue()
      if (queue.calls++ === 0) queues.set(pool, queue)
      try {
        const [errors, index] = await queue.add(update)
        if (errors[index]) throw errors[index]
      } finally {
        if (--queue.calls === 0) queues.delete(pool)
      }
    }
  }
  /** They never join acknowledgements, which a rate limit or a full disk can refuse. */
  function sendHeartbeats(wakes: HeldWake[], signal: AbortSignal): Promise<unknown> {
    const requests = []
    for (const ofPool of grouped(wakes, ({ pool }) => pool).values()) {
      const updates = ofPool.map((wake) => ({ wake }))
      while (updates.length > 0) requests.push(send("ack", updates.splice(0, MAX_WAKES), signal))
    }
    return Promise.allSettled(requests)
  }
  const [ack, release] = [shared("ack"), shared("release")]
  const heartbeats = new Heartbeats(sendHeartbeats)
  return {
    heartbeats,
    pauses: new Pauses(heartbeats),
    send: (wake, acks, done, failure) => ack({ wake, acks, done, failure }),
    release: (wake) => release({ wake }),
  }
}

function toElement({ wake, acks, done, failure }: Update): object {
  return { lease: wake.lease, acks, done, ...failure }
}

/**
 * Counts the slots that a request frees, each only once. So a retry claims nothing, and a response
 * that is lost again and again strands no further wakes.
 */
function takeSlots(updates: Update[]): number {
  const ending = updates.filter(({ wake, done }) => done && !wake.hasClaimedNext)
  for (const { wake } of ending) wake.hasClaimedNext = true
  return ending.length
}

function maxBytesOf({ failure }: Update): number {
  return BYTES_PER_WAKE + (failure ? utf8(JSON.stringify(failure)).length : 0)
}

/**
 * Retries while one of the wakes has its lease. After the worker's stop, only heartbeats are
 * retried, which have a signal of their own.
 */
async function post<R>(
  context: Context,
  route: string,
  wakes: HeldWake[],
  endingCodes: string[],
  nextAttempt: () => Request,
  consume: Consumer<R>,
  signal?: AbortSignal,
): Promise<R> {
  const { session, address, stop } = context
  const path = `${wakes[0]?.pool ?? address.path}/${route}`
  const retries = unlimitedRetries(context)
  const onRetry = (error: unknown) => {
    if ((stop.aborted && !signal) || wakes.every(({ isOver }) => isOver)) throw error
    if (!signal) for (const wake of wakes) wake.hasRepeatedEnd = wake.isEnding
    retries.onRetry(error)
  }
  try {
    const retried = { ...retries, method: "POST", onRetry, signal }
    return await session.retry(retried, () =>
      session.attempt(path, { ...retried, ...nextAttempt() }, consume),
    )
  } catch (error) {
    if (hasCode(error, ...endingCodes)) for (const wake of wakes) wake.lose(error)
    throw error
  }
}
