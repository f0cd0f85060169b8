/** Reads the new messages of many streams in one request, `POST /-/read`. */

import { BYTES_CODEC, Codec, JSON_TYPE, jsonBody } from "../codec.js"
import { hasStatus, isTimeout } from "../errors.js"
import { readJson } from "../http/incoming.js"
import { isTemporary } from "../http/retry.js"
import { Suspensions } from "../http/suspensions.js"
import type { Batch } from "../read/batch.js"
import { hasPartialCharacter } from "../read/characters.js"
import { type Entry, toBatch } from "../read/entry.js"
import type { Gap } from "../read/retention.js"
import { MAX_STREAMS } from "../read/shared-read.js"
import type { Session } from "../session.js"
import type { WireEntry } from "./feed.js"
import type { ReadAhead } from "./read-ahead.js"

const MAX_GROUP_BYTES = 1 << 20
/** With small pages or slow storage, a group needs several requests. */
const MAX_GROUP_REQUESTS = 32
/** A proxy that has consumed the body leaves the server waiting for it, as `express.json()` does. */
const FIRST_RESPONSE_MS = 5000

const JSON_CODEC = new Codec(JSON_TYPE)

type Entries = { streams: Entry[] }

/** A stream in a group. */
export interface Member<T> {
  entry: Pick<WireEntry, "stream_id" | "incarnation" | "content_type" | "tail_offset">
  /** Where a shared request begins. Absent if the stream needs requests of its own. */
  start?: { offset: string; gap?: Gap }
  /** What shared requests have returned. */
  batch?: Batch<T>
}

/** A stream of which a projection lacks something. */
export interface Unread<T> extends Member<T> {
  entry: WireEntry
  /** The application's position. */
  offset?: string
  replaced: boolean
  needsSnapshot?: boolean
  /** The stream's bootstrap, once that is requested. */
  ahead?: ReadAhead
}

/** Splits the streams by the limits of a group, and keeps their order. */
export function* groups<M extends Member<unknown>>(streams: Iterable<M>): Generator<M[], void> {
  let group: M[] = []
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

/** The shared requests of one projection, or of one worker. */
export class GroupReader {
  readonly #session: Session
  readonly #route: string
  readonly #suspended: Suspensions
  readonly #times: boolean
  #hasSucceeded = false

  constructor(session: Session, bucketPath: string, times = false) {
    this.#times = times
    this.#session = session
    this.#route = `/-/read${bucketPath}`
    // The refusal of one caller must not slow down the others.
    const { credentialVaries, suspended } = session
    this.#suspended = credentialVaries ? new Suspensions(suspended.hasAll) : suspended
  }

  /**
   * Fills `batch` where it can. A stream's own request then gets the rest, or the error.
   * Returns whether a failure has ended it that is worth another attempt.
   */
  async read<T>(group: Member<T>[], signal: AbortSignal): Promise<{ canRetry: boolean }> {
    // A proxy can refuse these long bodies, and still pass on those of live readers.
    const suspension = `${this.#route} for groups`
    const hadSucceeded = this.#hasSucceeded
    try {
      if (!this.#suspended.has(suspension)) await this.#fill(group, signal)
    } catch (error) {
      const hasStalled = isTimeout(error) || hasStatus(error, 408)
      // After a success, one stall is more likely a frozen server than a proxy.
      if (hasStalled) this.#hasSucceeded = false
      if (isTemporary(error) && (!hasStalled || hadSucceeded)) return { canRetry: true }
      if (!signal.aborted) this.#suspended.add(suspension)
    }
    return { canRetry: false }
  }

  async #fill<T>(group: Member<T>[], signal: AbortSignal): Promise<void> {
    let wanted = group.filter(({ start }) => start)
    for (let count = 0; count < MAX_GROUP_REQUESTS && wanted.length > 1; count++) {
      const firstChunkMs = this.#hasSucceeded ? undefined : FIRST_RESPONSE_MS
      const body = jsonBody({ streams: positionsOf(wanted) })
      const request = {
        method: "POST",
        query: { times: this.#times },
        firstChunkMs,
        signal,
        ...body,
      }
      const response = await this.#session.attempt(this.#route, request, readJson<Entries>)
      this.#hasSucceeded = true
      const results = new Map(response.streams.map((result) => [result.stream, result]))
      for (const stream of wanted) receive(stream, results.get(stream.entry.stream_id))
      wanted = wanted.filter((stream) => missingBytes(stream) > 0)
    }
  }
}

function missingBytes<T>({ entry, start }: Member<T>): number {
  return start ? entry.tail_offset - Number(start.offset) : 0
}

function positionsOf<T>(streams: Member<T>[]): object {
  // Without a prototype, `__proto__` is a name like any other.
  const positions: Record<string, object> = Object.create(null)
  for (const { entry, start } of streams) {
    positions[entry.stream_id] = { offset: start?.offset, incarnation: entry.incarnation }
  }
  return positions
}

/** Adds the messages of `result` to the stream's batch, and moves its start. */
export function receive<T>(stream: Member<T>, result?: Entry): void {
  const { entry, start, batch: earlier } = stream
  const codec = entry.content_type === JSON_TYPE ? JSON_CODEC : new Codec(entry.content_type)
  stream.start = undefined
  // An entry has JSON only as values. A worker's content type may not be that of the stream.
  if (result?.status !== 200 || codec.isJson === Boolean(result.encoding)) return
  const batch = decodeEntry(codec as Codec<T>, result)
  if (!batch) return
  if (earlier) batch.messages = earlier.messages.concat(batch.messages)
  if (earlier?.times) batch.times = earlier.times.concat(batch.times ?? [])
  if (earlier?.record !== undefined) batch.record = earlier.record
  if (start?.gap) batch.gap = start.gap
  stream.batch = batch
  if (!batch.upToDate) stream.start = { ...start, offset: batch.offset }
}

/** Undefined if messages share a character, which only the stream's own reader can join. */
function decodeEntry<T>(codec: Codec<T>, result: Entry): Batch<T> | undefined {
  if (!codec.isText) return toBatch({ codec }, result)
  const batch = toBatch({ codec: BYTES_CODEC }, result)
  if (batch.messages.some(hasPartialCharacter)) return undefined
  return { ...batch, messages: batch.messages.map((bytes) => codec.decode(bytes)) }
}
