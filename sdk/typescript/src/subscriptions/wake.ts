/** What a subscription sends when its streams have new messages. */

import type { Gap } from "../read/retention.js"

/** A subscription's position in one stream. */
export interface Cursor {
  /** The stream's id in its bucket, or its path below `/v1/stream/`. */
  id: string
  /** The messages before this offset are processed. */
  offset: string
  /** The offset at which the stream ends. */
  tail: string
  /** Whether the stream has messages after `offset`. */
  isPending: boolean
  /** Tells this stream from an earlier or later one with the same id. */
  incarnation?: string
  /** Messages that were discarded before they were processed. */
  gap?: Gap
  /** Only for a pool: the name of the worker that has the stream's lease, if one has. */
  holder?: string | null
  /** Only for a pool: when that worker claimed the stream, in Unix milliseconds. */
  leasedSinceMs?: number | null
  /** Only for a pool: 1, plus the leases that have ended without progress since `offset` moved. */
  attempt?: number
}

/** The notice that a subscription has new messages. */
export interface Wake {
  /** The subscription's bucket. Missing for streams below `/v1/stream`. */
  bucket?: string
  /** The subscription's id. */
  subscription: string
  /** The id of this wake. */
  id: string
  /** Grows with each wake. The server refuses the acknowledgements of earlier generations. */
  generation: number
  /** Permits the acknowledgements of this wake. */
  token: string
  /** The subscription's positions when the wake began. */
  streams: Cursor[]
}

export interface WireCursor {
  path: string
  acked_offset: string
  tail_offset: string
  has_pending: boolean
  incarnation?: string
  discarded?: { from_offset: string; to_offset: string }
  holder?: string | null
  leased_since?: string | null
  attempt?: number
}

export interface WireWake {
  wake_id: string
  generation: number
  streams: WireCursor[]
}

export type Claim = WireWake & { token: string; lease_ttl_ms: number }

export interface PoolWake extends Claim {
  streams: [WireCursor]
  lease: string
  attempt: number
  /** A server without alarms sends neither of these two. */
  alarm_at_ms?: number | null
  alarm_due?: boolean
  /** Only comes with a due alarm. */
  closed?: boolean
}

export function toCursor(cursor: WireCursor): Cursor {
  const { discarded, holder, leased_since: since, attempt } = cursor
  return {
    id: cursor.path,
    offset: cursor.acked_offset,
    tail: cursor.tail_offset,
    isPending: cursor.has_pending,
    incarnation: cursor.incarnation,
    ...(discarded && { gap: { from: discarded.from_offset, to: discarded.to_offset } }),
    ...(attempt && { holder, leasedSinceMs: since ? Date.parse(since) : null, attempt }),
  }
}

export function toWake(wire: WireWake, rest: Pick<Wake, "bucket" | "subscription" | "token">) {
  const streams = wire.streams.map(toCursor)
  return { ...rest, id: wire.wake_id, generation: wire.generation, streams } satisfies Wake
}
