/** Reads the new messages of many streams in one request, `POST /-/read`. */

import { Codec, JSON_TYPE, jsonBody } from "../codec.js"
import { isTimeout } from "../errors.js"
import { readJson } from "../http/exchange.js"
import { isTemporary } from "../http/retry.js"
import type { Entry } from "../read/follower.js"
import { type Batch, toBatch } from "../read/reader.js"
import type { Gap } from "../read/retention.js"
import { MAX_STREAMS } from "../read/shared-read.js"
import type { Session } from "../session.js"
import type { WireEntry } from "./feed.js"

const MAX_GROUP_BYTES = 1 << 20
/** With small pages or slow storage, a group needs several requests. */
const MAX_GROUP_REQUESTS = 32

const JSON_CODEC = new Codec(JSON_TYPE)

/** A stream of which the application lacks something. */
export interface Unread<T> {
  entry: WireEntry
  /** The application's position. */
  offset?: string
  replaced: boolean
  /** Where a shared request begins. Absent if the stream needs requests of its own. */
  start?: { offset: string; gap?: Gap }
  /** What shared requests have returned. */
  batch?: Batch<T>
}

/** Splits the streams by the limits of a group, and keeps their order. */
export function* groups<T>(streams: Iterable<Unread<T>>): Generator<Unread<T>[], void> {
  let group: Unread<T>[] = []
  let bytes = 0
  for (const stream of streams) {
    const size = Math.max(missingBytes(stream), 0)
    if (group.length === MAX_STREAMS || bytes + size > MAX_GROUP_BYTES) {
      yield group
      group = []
      bytes = 0
    }
    group.push(stream)
    bytes += size
  }
  yield group
}

/** Fills `batch` where it can. A stream's own request then gets the rest, or the error. */
export async function readGroup<T>(
  session: Session,
  bucketPath: string,
  group: Unread<T>[],
  signal?: AbortSignal,
): Promise<void> {
  const route = `/-/read${bucketPath}`
  // A proxy can refuse these long bodies, and still pass on those of live readers.
  const suspension = `${route} for groups`
  if (session.suspended.has(suspension)) return
  let wanted = group.filter(({ start }) => start)
  try {
    for (let count = 0; count < MAX_GROUP_REQUESTS && wanted.length > 1; count++) {
      const request = { method: "POST", ...jsonBody({ streams: positionsOf(wanted) }), signal }
      const { streams } = await session.attempt(route, request, readJson<{ streams: Entry[] }>)
      const results = new Map(streams.map((result) => [result.stream, result]))
      for (const stream of wanted) receive(stream, results.get(stream.entry.stream_id))
      wanted = wanted.filter((stream) => missingBytes(stream) > 0)
    }
  } catch (error) {
    if (signal?.aborted) return
    if (!isTemporary(error) || isTimeout(error)) session.suspended.add(suspension)
  }
}

function missingBytes<T>({ entry, start }: Unread<T>): number {
  return start ? entry.tail_offset - Number(start.offset) : 0
}

function positionsOf<T>(streams: Unread<T>[]): object {
  // Without a prototype, `__proto__` is a name like any other.
  const positions: Record<string, object> = Object.create(null)
  for (const { entry, start } of streams) {
    positions[entry.stream_id] = { offset: start?.offset, incarnation: entry.incarnation }
  }
  return positions
}

function receive<T>(stream: Unread<T>, result?: Entry): void {
  const { entry, start, batch: earlier } = stream
  const codec = entry.content_type === JSON_TYPE ? JSON_CODEC : new Codec(entry.content_type)
  stream.start = undefined
  // An entry has JSON only as values.
  if (result?.status !== 200 || !(codec.isJson || result.encoding)) return
  const batch = toBatch({ codec: codec as Codec<T> }, result)
  if (earlier) batch.messages = earlier.messages.concat(batch.messages)
  if (start?.gap) batch.gap = start.gap
  stream.batch = batch
  if (!batch.upToDate) stream.start = { ...start, offset: batch.offset }
}
