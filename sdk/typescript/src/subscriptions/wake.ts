/** What a subscription sends when its streams have new messages. */

import type { Gap } from "../read/retention.js"

export interface Cursor {
  /** The stream's id in its bucket, or its path below `/v1/stream/`. */
  id: string
  /** The messages before this offset are processed. */
  offset: string
  tail: string
  isPending: boolean
  incarnation?: string
  /** Messages that were discarded before they were processed. */
  gap?: Gap
}

export interface Wake {
  /** Missing for streams below `/v1/stream`. */
  bucket?: string
  subscription: string
  id: string
  generation: number
  /** Permits the acknowledgements of this wake. */
  token: string
  streams: Cursor[]
}

export interface WireCursor {
  path: string
  acked_offset: string
  tail_offset: string
  has_pending: boolean
  incarnation?: string
  discarded?: { from_offset: string; to_offset: string }
}

export interface WireWake {
  wake_id: string
  generation: number
  streams: WireCursor[]
}

export function toCursor({ discarded, ...cursor }: WireCursor): Cursor {
  return {
    id: cursor.path,
    offset: cursor.acked_offset,
    tail: cursor.tail_offset,
    isPending: cursor.has_pending,
    incarnation: cursor.incarnation,
    ...(discarded && { gap: { from: discarded.from_offset, to: discarded.to_offset } }),
  }
}

export function toWake(wire: WireWake, rest: Pick<Wake, "bucket" | "subscription" | "token">) {
  const streams = wire.streams.map(toCursor)
  return { ...rest, id: wire.wake_id, generation: wire.generation, streams } satisfies Wake
}
