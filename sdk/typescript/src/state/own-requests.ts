/** The requests for a page's appends and commands. */

import { withDeadline } from "../deadline.js"
import { type Endpoint, nextOffset } from "../endpoint.js"
import {
  HeadwaterError,
  hasCode,
  hasStatus,
  isTimeout,
  STREAM_ENDED,
  unreachable,
} from "../errors.js"
import { byteLength } from "../frames.js"
import type { Request } from "../http/connection.js"
import { frameworkSignalIn } from "../http/framework-signals.js"
import { isFromProxy, isTemporary } from "../http/retry.js"
import { isSameStream, Pin } from "../pin.js"
import { repeatIfRedacted } from "../read/redactions.js"
import { childController, onAbort, unlessAborted } from "../signals.js"
import { randomId, TEMPORARY_PREFIX } from "../write/producer.js"
import { type Call, isAbsentAt, type OwnCommand } from "./own-events.js"

const MAX_BATCH_BYTES = 256 << 10
/** How long the next call, or the end of a refused command, waits to learn the tail. */
const TAIL_DEADLINE_MS = 3000
const RETRIED_STATUSES = [408, 429, 500, 502, 503, 504]

export type Batch<C> = [C, ...C[]]
export type Outcome = { result: unknown } | { error: unknown }

/** The first calls that can share a request. */
export function firstBatch<T, C extends Call<T>>([first, ...others]: Batch<C & Call<T>>): Batch<C> {
  const batch: Batch<C> = [first]
  let bytes = byteLength(first.encoded)
  for (const call of others) {
    bytes += byteLength(call.encoded)
    if (!canShare(first, call) || (!first.command && bytes > MAX_BATCH_BYTES)) break
    batch.push(call)
  }
  return batch
}

function canShare<T>({ endpoint, command }: Call<T>, next: Call<T>): boolean {
  if (next.endpoint.connection !== endpoint.connection) return false
  if (next.endpoint.pin?.incarnation !== endpoint.pin?.incarnation) return false
  if (command) return Boolean(command.coalesce) && command.coalesce === next.command?.coalesce
  // Only JSON is stored completely or not at all.
  return !next.command && endpoint.codec.isJson
}

/**
 * Whether parts of a refused batch are worth sending, and cannot be stored twice. After a retry,
 * the earlier attempts have stored nothing if the content is refused, or if the stream lacks it.
 */
export async function maySplit<T>(first: Call<T>, error: unknown, wasRetried: boolean) {
  if (first.command || !(error instanceof HeadwaterError && error.status >= 400)) return false
  if (hasCode(error, ...STREAM_ENDED, "STREAM_CLOSED") || hasStatus(error, 401)) return false
  if (!wasRetried || hasStatus(error, 400, 413, 422)) return true
  const tail = await probeTail(first.endpoint).catch(() => undefined)
  return tail !== undefined && isAbsentAt(first, tail)
}

/** Recognises the first event of an append, as a reader gets it. */
export function firstEventMatcher<T>({ endpoint, encoded: [first] }: Call<T>) {
  const text = JSON.stringify(first && endpoint.codec.decode(first))
  return (event: T) => JSON.stringify(event) === text
}

/**
 * Calls `send`. Retries go on while the page cannot reach the server either, and for the client's
 * `retryForMs` otherwise, since a `TypeError` can also be a mistake in `send`.
 */
export function sendCommand<T>(
  endpoint: Endpoint<T>,
  { send, retry }: OwnCommand<T>,
  request: Request,
): Promise<Outcome> {
  const { connection } = endpoint
  // With ordinary keys, a busy stream would refuse all commands for days.
  const key = TEMPORARY_PREFIX + randomId()
  const call = (deadline: AbortSignal) => callWithKey(send, key, deadline)
  let onlineSince = performance.now()
  return connection.retry<Outcome>(request, async () => {
    try {
      return { result: await withDeadline(connection.timeoutMs, request.signal, call) }
    } catch (error) {
      if (!isRetried(error, retry)) return { error }
      const probed = await probeTail(endpoint, request.signal).catch(() => 0)
      if (probed === undefined) onlineSince = performance.now()
      else if (performance.now() - onlineSince > connection.retryForMs) return { error }
      throw unreachable(error)
    }
  })
}

/** The signal of `send` does not abort after its end, since a result can be an unread response. */
async function callWithKey<T>(send: OwnCommand<T>["send"], key: string, deadline: AbortSignal) {
  const attempt = childController()
  const detach = onAbort(deadline, () => attempt.abort(deadline.reason))
  const sent = Promise.resolve(send({ key, signal: attempt.signal }))
  return unlessAborted(sent, deadline).finally(detach)
}

function isRetried<T>(error: unknown, retry: OwnCommand<T>["retry"]): boolean {
  if (!retry || frameworkSignalIn(error)) return false
  // Unlike `instanceof`, the name suits jsdom.
  const { name, status } = Object(error)
  if (name === "TypeError" || isTimeout(error) || RETRIED_STATUSES.includes(status)) return true
  return typeof retry === "function" && retry(Object(error))
}

export async function readTail<T>({ connection, path, pin }: Endpoint<T>, request: Request) {
  const query = { offset: "now" }
  const { headers } = await repeatIfRedacted((revised) =>
    connection.send(path.encoded, { ...request, query, pin: revised ? new Pin(revised) : pin }),
  )
  return Number(nextOffset(headers))
}

/** One short attempt of `readTail`. Undefined in an outage. */
export async function probeTail<T>(endpoint: Endpoint<T>, parent?: AbortSignal) {
  try {
    const read = (signal: AbortSignal) => readTail(endpoint, { signal, retryForMs: 0 })
    return await withDeadline(TAIL_DEADLINE_MS, parent, read)
  } catch (error) {
    if (isTemporary(error) || isFromProxy(error)) return undefined
    throw error
  }
}

/** The offset in a result of `send` that has the position of an update of this stream. */
export function offsetIn<T>(result: unknown, { pin }: Endpoint<T>): number | undefined {
  const { offset, incarnation } = Object(result)
  const isOfStream = pin?.incarnation && isSameStream(`${incarnation}`, pin.incarnation)
  return isOfStream && /^\d+$/.test(offset) ? Number(offset) : undefined
}
