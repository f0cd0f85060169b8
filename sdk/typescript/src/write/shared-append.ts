/** Concurrent appends to the streams of a bucket share requests, `POST /-/append`. */

import { utf8 } from "../codec.js"
import { ForeignResponse, hasStatus, refusal } from "../errors.js"
import { type Bytes, byteLength, FRAMES_TYPE, frameAll } from "../frames.js"
import type { Connection, Request } from "../http/connection.js"
import { type Incoming, readJson } from "../http/incoming.js"
import { isTemporary } from "../http/retry.js"
import { earliestEnd } from "../http/short-wait.js"
import type { Suspensions } from "../http/suspensions.js"
import { type Pin, replaced } from "../pin.js"
import { afterPendingIo, hasFewConnections, isolatesRequests } from "../runtime.js"
import { unlessAborted } from "../signals.js"
import { spacingMs } from "./spacing.js"

export const MAX_REQUEST_APPENDS = 1000
/** With the names and producers, a request stays below the 1 MiB that many proxies allow. */
export const MAX_REQUEST_BYTES = 512 << 10

/** The members of a result that stand for the headers of a refusal. */
const HEADERS = {
  next_offset: "stream-next-offset",
  closed: "stream-closed",
  producer_epoch: "producer-epoch",
  producer_expected_seq: "producer-expected-seq",
  producer_received_seq: "producer-received-seq",
  retry_after: "retry-after",
}

export interface Appended {
  offset: string
  incarnation?: string
  /** An earlier attempt, or an earlier append with the same key, has stored it. */
  isDuplicate?: boolean
  /** On JSON streams: the numbers of the first record, and of the one behind the last. */
  records?: { start: number; next: number }
  /** The highest number of the producer that the server has accepted. */
  sequence?: number
  /** For `append-batch`: the offset in the result of the first message. */
  firstOffset?: string
}

/** The call that makes an attempt. */
export type Caller = Pick<Request, "signal" | "callerToken">

/** One attempt of an append, in both forms. */
export interface Attempt {
  caller: Caller
  messages: Bytes[]
  pin?: Pin
  /** Makes its element of a request, when that is sent. */
  element: () => object
  /** Sends it to the stream's own URL. It must not throw, because no caller is on the stack. */
  alone: () => Promise<Appended>
  /** Whether it goes alone only if the server refuses the shared request. */
  keepsSharedForm: boolean
  hasProducer: boolean
  retriedUntil: number
}

/** There is no value if the attempt was refused, but may succeed in another request. */
type Settled = PromiseSettledResult<Appended | undefined>

/** The attempts of one caller, which stay together and in their order. */
interface Waiting {
  attempts: Attempt[]
  settle: (results: Settled[]) => void
}

interface Queue {
  waiting: Waiting[]
  inFlight: number
  /** When the newest request began, as long as it is open. */
  sentAt: number
  timer?: ReturnType<typeof setTimeout>
}

export interface Result extends Record<string, unknown> {
  status: number
  next_offset: string
  incarnation?: string
  duplicate?: boolean
  record_start?: number
  record_next?: number
  code?: string
  detail?: string
}

interface Results {
  results: Result[]
  /** Whether an append that has got 403 can be sent with another token. */
  hasOtherToken: () => Promise<boolean>
}

export class SharedAppends {
  readonly #connection: Connection
  readonly #suspended: Suspensions
  readonly #queues = new Map<string, Queue>()
  /** The requests of all queues. */
  #inFlight = 0

  constructor(connection: Connection, suspended: Suspensions) {
    this.#connection = connection
    this.#suspended = suspended
  }

  /** False with `multiplex: false`, and for a while after the route was refused. */
  isOpen(scope: string): boolean {
    return !this.#suspended.has(`/-/append${scope}`)
  }

  /** Sends the attempts of one caller in one request. */
  async send(scope: string, attempts: Attempt[]): Promise<Settled[]> {
    const route = `/-/append${scope}`
    const { caller } = attempts[0] as Attempt
    if (!this.#connection.sharesAppends) return this.#sendBatch(route, attempts, caller)
    const queue = this.#queues.get(route) ?? { waiting: [], inFlight: 0, sentAt: 0 }
    this.#queues.set(route, queue)
    const results = new Promise<Settled[]>((settle) => queue.waiting.push({ attempts, settle }))
    if (queue.waiting.length === 1) this.#flushSoon(route)
    return unlessAborted(results, caller.signal)
  }

  /** Appends of the same task join the request, and if possible those of the loop's other tasks. */
  #flushSoon(route: string) {
    const schedule = (this.#connection.sharesAcrossTasks && afterPendingIo) || queueMicrotask
    schedule(() => this.#flush(route))
  }

  #flush(route: string) {
    const queue = this.#queues.get(route)
    if (!queue) return
    clearTimeout(queue.timer)
    while (queue.waiting.length > 0) {
      const pauseMs = spacingMs(queue.inFlight, hasFewConnections() ? this.#inFlight : 0)
      const restMs = queue.sentAt + pauseMs - performance.now()
      if (pauseMs > 0 && restMs > 0) {
        queue.timer = setTimeout(() => this.#flush(route), Math.ceil(restMs))
        return
      }
      const batch = takeBatch(queue.waiting).filter((each) => !isCancelled(each))
      if (batch.length === 0) continue
      const attempts = batch.flatMap(({ attempts }) => attempts)
      const sent = this.#sendBatch(route, attempts).then((results) => {
        for (const { attempts, settle } of batch) settle(results.splice(0, attempts.length))
      })
      // Only the appends of one turn are sure to belong to one request, so none may wait for another.
      if (isolatesRequests) continue
      const sentAt = performance.now()
      queue.sentAt = sentAt
      queue.inFlight++
      this.#inFlight++
      void sent.then(() => {
        // The older requests may be lost, and must not slow down those that get a response.
        if (queue.sentAt === sentAt) queue.sentAt = -Infinity
        queue.inFlight--
        this.#inFlight--
        this.#flushSoon(route)
      })
    }
    if (queue.inFlight === 0) this.#queues.delete(route)
  }

  /** With a `caller`, the request is for that one only. */
  #sendBatch(route: string, batch: Attempt[], caller?: Caller): Promise<Settled[]> {
    const first = batch[0] as Attempt
    if (batch.length === 1 && !first.keepsSharedForm) return Promise.allSettled([first.alone()])
    const response = this.#request(route, batch, caller)
    return Promise.allSettled(batch.map((attempt, index) => resultOf(attempt, response, index)))
  }

  async #request(route: string, batch: Attempt[], caller?: Caller): Promise<Results> {
    const body = framedBody({ appends: batch.map(({ element }) => element()) }, batch)
    const isRepeatable = batch.every(({ hasProducer }) => hasProducer)
    const headers = { "content-type": FRAMES_TYPE }
    const request = { method: "POST", headers, body, isRepeatable, ...caller }
    const hasOtherTokenThan = this.#connection.prepareForRefusal()
    const consume = async (incoming: Incoming) => ({
      results: (await readJson<{ results: Result[] }>(incoming)).results,
      hasOtherToken: () => hasOtherTokenThan(incoming.token),
    })
    try {
      const results = await this.#connection.attempt(route, request, consume, earliestEnd(batch))
      this.#connection.hasSharedAppends = true
      return results
    } catch (error) {
      const isOfCaller = caller && (caller.signal?.aborted || hasStatus(error, 401, 403))
      const isOfRoute = !isOfCaller && !isTemporary(error) && !hasStatus(error, 400, 409, 413)
      if (isOfRoute) this.#suspended.add(route)
      throw error
    }
  }
}

/** The body of `POST /-/append`: its JSON object, and then the messages of all appends. */
export function framedBody(head: object, appends: { messages: Bytes[] }[]): Bytes {
  const parts = [utf8(JSON.stringify(head))]
  for (const { messages } of appends) for (const message of messages) parts.push(message)
  return frameAll(parts)
}

async function resultOf(attempt: Attempt, response: Promise<Results>, index: number) {
  let shared: Results
  try {
    shared = await response
  } catch (error) {
    // The server has stored nothing of a request that it refuses. Another append may be the cause.
    if (!isTemporary(error)) return undefined
    throw error
  }
  const result = shared.results[index]
  if (result?.status === 403 && (await shared.hasOtherToken())) return undefined
  const appended = toAppended(result)
  if (attempt.pin && !attempt.pin.matches(appended.incarnation)) throw replaced()
  return appended
}

const isCancelled = ({ attempts }: Waiting) => attempts[0]?.caller.signal?.aborted

function takeBatch(waiting: Waiting[]): Waiting[] {
  let [count, bytes] = [0, 0]
  const end = waiting.findIndex(({ attempts }, index) => {
    count += attempts.length
    for (const { messages } of attempts) bytes += byteLength(messages)
    return index > 0 && (count > MAX_REQUEST_APPENDS || bytes > MAX_REQUEST_BYTES)
  })
  return waiting.splice(0, end < 0 ? waiting.length : end)
}

export function toAppended(result?: Result): Appended {
  if (!result) throw new ForeignResponse("has too few results")
  const { status, code, detail = "", record_start, record_next } = result
  if (code) {
    const present = Object.entries(HEADERS).filter(([member]) => member in result)
    const headers = present.map(([member, name]): [string, string] => [name, `${result[member]}`])
    throw refusal(status, code, detail, new Headers(headers))
  }
  return {
    offset: result.next_offset,
    incarnation: result.incarnation,
    isDuplicate: result.duplicate === true,
    sequence: Number(result.producer_seq),
    records: { start: Number(record_start), next: Number(record_next) },
  }
}
