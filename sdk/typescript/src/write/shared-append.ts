/** Concurrent appends to the streams of a bucket share requests, `POST /-/append`. */

import { utf8 } from "../codec.js"
import { ForeignResponse, hasStatus, refusal } from "../errors.js"
import { type Bytes, byteLength, FRAMES_TYPE, frameAll } from "../frames.js"
import type { Connection } from "../http/connection.js"
import { type Incoming, readJson } from "../http/incoming.js"
import { isTemporary } from "../http/retry.js"
import type { Suspensions } from "../http/suspensions.js"
import { afterPendingIo, hasFewConnections, isolatesRequests } from "../runtime.js"
import { unlessAborted } from "../signals.js"
import { spacingMs } from "./spacing.js"

const MAX_APPENDS = 1000
const MAX_REQUEST_BYTES = 1 << 20
export const MAX_SHARED_BYTES = 256 << 10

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

/** One attempt of an append, in both forms. */
export interface Attempt {
  messages: Bytes[]
  /** Its element in the request, made when that is sent. */
  element: () => object
  /** Sends it to the stream's own URL. It must not throw, because no caller is on the stack. */
  alone: () => Promise<Appended>
  /** Whether it goes alone only if the server refuses the shared request. */
  keepsSharedForm: () => boolean
  hasProducer: boolean
  /** Called if a shared request may have stored it. */
  onShared: () => void
  signal?: AbortSignal
}

interface Waiting extends Attempt {
  settle: (result: Promise<Appended>) => void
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

  send(scope: string, attempt: Attempt): Promise<Appended> {
    const route = `/-/append${scope}`
    if (this.#suspended.has(route)) return attempt.alone()
    const queue = this.#queues.get(route) ?? { waiting: [], inFlight: 0, sentAt: 0 }
    this.#queues.set(route, queue)
    const result = new Promise<Appended>((settle) => queue.waiting.push({ settle, ...attempt }))
    if (queue.waiting.length === 1) this.#flushSoon(route)
    return unlessAborted(result, attempt.signal)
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
      const batch = takeBatch(queue.waiting).filter(({ signal }) => !signal?.aborted)
      if (batch.length === 0) continue
      const sent = this.#sendBatch(route, batch)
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

  /** Resolves when the batch has its results. */
  #sendBatch(route: string, batch: Waiting[]): Promise<unknown> {
    let response: Promise<Results> | undefined
    const results = batch.map((attempt, index) => {
      if (batch.length === 1 && !attempt.keepsSharedForm()) return attempt.alone()
      response ??= this.#request(route, batch)
      return resultOf(attempt, response, index)
    })
    for (const [index, result] of results.entries()) batch[index]?.settle(result)
    return Promise.allSettled(results)
  }

  async #request(route: string, batch: Attempt[]): Promise<Results> {
    const body = framedBody({ appends: batch.map(({ element }) => element()) }, batch)
    const isRepeatable = batch.every(({ hasProducer }) => hasProducer)
    const request = { method: "POST", headers: { "content-type": FRAMES_TYPE }, body, isRepeatable }
    const hasOtherTokenThan = this.#connection.prepareForRefusal()
    const consume = async (incoming: Incoming) => ({
      results: (await readJson<{ results: Result[] }>(incoming)).results,
      hasOtherToken: () => hasOtherTokenThan(incoming.token),
    })
    try {
      const results = await this.#connection.attempt(route, request, consume)
      this.#connection.hasSharedAppends = true
      return results
    } catch (error) {
      if (!isTemporary(error) && !hasStatus(error, 400, 409, 413)) this.#suspended.add(route)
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
    if (!isTemporary(error)) return attempt.alone()
    attempt.onShared()
    throw error
  }
  const result = shared.results[index]
  if (result?.status === 403 && (await shared.hasOtherToken())) return attempt.alone()
  attempt.onShared()
  return toAppended(result)
}

function takeBatch(waiting: Waiting[]): Waiting[] {
  let bytes = 0
  const end = waiting.findIndex(({ messages }, index) => {
    bytes += byteLength(messages)
    return index === MAX_APPENDS || (index > 0 && bytes > MAX_REQUEST_BYTES)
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
