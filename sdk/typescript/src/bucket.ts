import { formatOffset } from "./codec.js"
import { ForeignResponse, hasCode, ignore, STREAM_ENDED } from "./errors.js"
import type { CallOptions, Request } from "./http/connection.js"
import { listingPages } from "./http/listing.js"
import { encodeSegment } from "./path.js"
import { type LiveOptions, live } from "./read/live.js"
import { type Position, Positions } from "./read/positions.js"
import type { Batch } from "./read/reader.js"
import type { Session } from "./session.js"
import { throwIfAborted } from "./signals.js"
import { Stream, type StreamOptions } from "./stream.js"
import {
  listSubscriptions,
  Subscription,
  type SubscriptionInfo,
} from "./subscriptions/subscription.js"

export interface StreamEntry {
  id: string
  /** The tail. */
  offset: string
  incarnation?: string
  closed: boolean
  contentType: string
  createdAtMs: number
  lastWriteAtMs: number
  /** Only in `list({ attrs: true })`. */
  attrs?: Record<string, unknown>
}

export interface Changes {
  streams: StreamEntry[]
  deleted: string[]
  /** `streams` has all selected streams: any other one is deleted. */
  complete: boolean
  /** Pass it as `after` to continue. */
  next: string
}

export interface BucketBatch<T> extends Batch<T> {
  id: string
  /** The first batch of a new stream with this id: drop the results of the earlier one. */
  replaced?: boolean
}

interface ListOptions extends CallOptions {
  prefix?: string
  attrs?: boolean
  /** Sorts by the last write instead of by id. */
  newestFirst?: boolean
  pageSize?: number
}

interface ChangesOptions extends LiveOptions {
  prefix?: string
  /** `next` of earlier changes, or `now`. Without it, the first result has all streams. */
  after?: string
}

interface FollowOptions extends LiveOptions {
  prefix?: string
  /** By stream id, `offset` and `incarnation` of the last batch that was processed. */
  positions?: Record<string, string | Position>
  /** Begins each stream with its snapshot, as in `Stream.follow`. */
  bootstrap?: boolean
  /** Yields a `gap` instead of throwing `OFFSET_TRIMMED`. The default is as in `Stream.follow`. */
  skipGaps?: boolean
}

interface WireEntry {
  stream_id: string
  incarnation?: string
  status: "Open" | "Closed" | "Deleted"
  content_type: string
  tail_offset: number
  created_at_ms: number
  last_write_at_ms: number
  attrs?: Record<string, unknown>
}

type WirePage = { streams: WireEntry[] }
type WireChanges = { streams: WireEntry[]; complete: boolean; next: string }

export class Bucket {
  readonly id: string
  readonly #connection: Session
  readonly #path: string

  /** @internal */
  constructor(connection: Session, id: string) {
    this.#connection = connection
    this.id = id
    this.#path = `/${encodeSegment(id)}`
  }

  /** Also succeeds if the bucket exists. */
  async create({ signal }: CallOptions = {}): Promise<this> {
    await this.#connection
      .send(this.#path, { method: "PUT", signal })
      .catch(ignore("BUCKET_EXISTS"))
      .catch(async (error) => {
        if (!(error instanceof ForeignResponse && (await this.#servesStreams(signal)))) throw error
      })
    return this
  }

  /** For a proxy that passes on only streams. A missing bucket has another code. */
  async #servesStreams(signal?: AbortSignal): Promise<boolean> {
    try {
      await this.#connection.send(`${this.#path}/hw-probe`, { signal })
      return true
    } catch (error) {
      throwIfAborted(signal)
      return hasCode(error, "STREAM_NOT_FOUND", "FORBIDDEN")
    }
  }

  /** Deletes an empty bucket. Also succeeds if it does not exist. */
  async delete({ signal }: CallOptions = {}): Promise<void> {
    await this.#connection
      .send(this.#path, { method: "DELETE", signal })
      .catch(ignore("BUCKET_NOT_FOUND"))
  }

  stream<T = unknown>(id: string, options: StreamOptions = {}): Stream<T> {
    return new Stream(this.#connection, `${this.#path}/${id}`, options)
  }

  subscription(id: string): Subscription {
    return new Subscription(this.#connection, this.#path, id)
  }

  subscriptions(options: CallOptions = {}): AsyncGenerator<SubscriptionInfo, void> {
    return listSubscriptions(this.#connection, this.#path, options)
  }

  async *list(options: ListOptions = {}): AsyncGenerator<StreamEntry, void> {
    const { prefix, attrs, newestFirst, pageSize, signal } = options
    const query = { prefix, attrs, order: newestFirst && "last_write", limit: pageSize }
    const path = `${this.#path}/streams`
    for await (const page of listingPages<WirePage>(this.#connection, path, { query, signal })) {
      yield* page.streams.map(toEntry)
    }
  }

  /** Yields which streams have changed: once immediately, then as they change. */
  changes(options: ChangesOptions = {}): AsyncGenerator<Changes, void> {
    return live(options, (request) => this.#changes(options, request))
  }

  /** Yields the new messages of many streams, over one connection. For projections. */
  async *follow<T = unknown>(options: FollowOptions = {}): AsyncGenerator<BucketBatch<T>, void> {
    const positions = new Positions(options.positions)
    for await (const { streams, deleted, complete } of this.changes(options)) {
      for (const id of deleted) positions.delete(id)
      if (complete) positions.keepOnly(new Set(streams.map(({ id }) => id)))
      for (const entry of streams) yield* this.#catchUp<T>(entry, positions, options)
    }
  }

  async *#catchUp<T>(entry: StreamEntry, positions: Positions, options: FollowOptions) {
    const { id, incarnation } = entry
    const { signal, bootstrap, skipGaps } = options
    let { offset, replaced } = positions.resume(id, entry)
    if (!replaced && Number(offset ?? 0) === Number(entry.offset)) return
    const stream = this.stream<T>(id, entry).withIncarnation(incarnation)
    try {
      for await (const batch of stream.follow({ offset, signal, bootstrap, skipGaps })) {
        positions.set(id, batch)
        yield { ...batch, id, replaced }
        replaced = false
        if (batch.upToDate) return
      }
    } catch (error) {
      if (!hasCode(error, ...STREAM_ENDED)) throw error
      // The next changes have the new stream, if there is one.
      positions.delete(id)
    }
  }

  async *#changes({ prefix, after }: ChangesOptions, request: Request) {
    const path = `/-/changes${this.#path}`
    const current = () => ({ ...request, query: { prefix, after } })
    for await (const feed of this.#connection.live.answers<WireChanges>(path, current)) {
      after = feed.next
      yield toChanges(feed)
    }
  }
}

function toEntry(entry: WireEntry): StreamEntry {
  return {
    id: entry.stream_id,
    offset: formatOffset(entry.tail_offset),
    incarnation: entry.incarnation,
    closed: entry.status === "Closed",
    contentType: entry.content_type,
    createdAtMs: entry.created_at_ms,
    lastWriteAtMs: entry.last_write_at_ms,
    attrs: entry.attrs,
  }
}

function toChanges(feed: WireChanges): Changes {
  const isDeleted = (entry: WireEntry) => entry.status === "Deleted"
  return {
    streams: feed.streams.filter((entry) => !isDeleted(entry)).map(toEntry),
    deleted: feed.streams.filter(isDeleted).map((entry) => entry.stream_id),
    complete: feed.complete,
    next: feed.next,
  }
}
