/** What the parts of one call of `work` or `process` share. */

import type { Codec } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { ForeignResponse } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import type { RequestLimit } from "../http/request-limit.js"
import { encodeSegment, parsePath } from "../path.js"
import type { Batch } from "../read/batch.js"
import type { Session } from "../session.js"

/** The messages of one stream, as a handler gets them. */
export interface WorkBatch<T> extends Batch<T> {
  /** The stream's id in its bucket, or its path below `/v1/stream/`. */
  id: string
  /** The stream's bucket. Missing for streams below `/v1/stream`. */
  bucket?: string
  /** Only in a pool: this worker's lease of the stream, for `Bucket.withLease`. */
  lease?: string
  /**
   * Only in a pool: 1, plus the times that a handler has failed at these messages, or has lost its
   * lease. Five attempts can take only 15 seconds, and a restart of the server resets the count.
   */
  attempt?: number
  /**
   * Only in a pool: the time of the stream's alarm, if that is due. It comes in a batch without
   * messages, after those that were pending. The alarm is cleared when the handler returns.
   */
  alarm?: Date
  /**
   * In a pool, sets or replaces the stream's one alarm, or clears it with `null`. A number is in
   * Unix milliseconds. The alarm is stored with the acknowledgement of this batch, so a handler
   * that throws sets none.
   *
   * @throws `TypeError` outside a pool, `RangeError` for a number that looks like seconds,
   * microseconds or a duration, and `UPGRADE_INCOMPLETE` with a server before 0.14.0.
   */
  setAlarm: (time: Date | number | null | undefined) => void
}

/**
 * Processes a batch. `signal` aborts if the worker stops or loses its lease meanwhile.
 * If the handler then reads the signal's `aborted` or `reason`, or is listening for `abort`, its
 * batch is not acknowledged. After the loss of a lease, nothing is.
 */
export type Handler<T> = (batch: WorkBatch<T>, signal: AbortSignal) => unknown

/** The options of `Subscription.process`. */
export interface ProcessOptions extends CallOptions {
  /** The content type of the streams. Default: JSON. */
  contentType?: string
  /** How many streams are processed side by side, each in its own order. Default: 1. */
  concurrency?: number
  /** The most messages that one call of the handler gets. Default: 100. */
  maxBatch?: number
  /**
   * Gets the handler's exceptions, `FENCED` for each lost lease, `OFFSET_TRIMMED` for each gap, and
   * each `FOREIGN_RESPONSE` to a request. `stream` has the id and the attempt of the batch, unless
   * the error is not about one stream. `Pools.work` adds its `bucket`, or the store of the `cluster`
   * that has failed. Default: `console.error`, or a warning for `RetryAfter`.
   */
  onError?: (
    error: unknown,
    stream: { id?: string; attempt?: number; bucket?: string; cluster?: string },
  ) => void
  /** For a webhook, the `leaseMs` of the subscription. Default: 30,000. */
  leaseMs?: number
}

/** The options of `Subscription.work`. */
export interface WorkOptions extends Omit<ProcessOptions, "leaseMs"> {
  /**
   * The name that the server shows as the holder of a lease. Default: the host's name and the
   * process id in Node.js and Bun, and elsewhere a random id.
   */
  worker?: string
}

/** `bucket` is empty for streams below `/v1/stream`. */
export type Address = { path: string; bucket: string; id: string }

export interface Context {
  session: Session
  address: Address
  handler: Handler<unknown>
  codec: Codec<unknown>
  concurrency: number
  maxBatch: number
  onError: NonNullable<ProcessOptions["onError"]>
  /** The results of the handlers that have not returned. */
  running: Set<Promise<unknown>>
  stop: AbortSignal
  /** A claim that waits must not delay the client's writes, nor these a heartbeat. */
  limit: RequestLimit
}

/** `scope` is `/demo`, or empty for streams below `/v1/stream`. */
export const routeOf = (scope: string) =>
  scope ? `/-/subscriptions${scope}` : "/v1/stream/__ds/subscriptions"

export function addressOf(scope: string, id: string): Address {
  return { path: `${routeOf(scope)}/${encodeSegment(id)}`, bucket: scope.slice(1), id }
}

export function endpointOf<T>(context: Context, id: string, codec: Codec<T>): Endpoint<T> {
  const path = parsePath(`/${context.address.bucket || "v1/stream"}/${id}`)
  return { connection: context.session, path, codec }
}

/** A worker has no status, so it reports that something else answers in place of the server. */
export function unlimitedRetries({ onError }: Context) {
  const onRetry = (error: unknown) => error instanceof ForeignResponse && onError(error, {})
  return { retryForMs: Infinity, onRetry }
}
