import { formatOffset } from "./codec.js"
import { ignore } from "./errors.js"
import type { CallOptions, Request } from "./http/connection.js"
import { listingPages } from "./http/listing.js"
import { encodeSegment, textOfName } from "./path.js"
import type { WireChanges, WireEntry, WirePage } from "./projection/feed.js"
import { type BucketBatch, BucketFollower, type BucketFollowOptions } from "./projection/follow.js"
import { type LiveOptions, live } from "./read/live.js"
import type { Session } from "./session.js"
import type { AnyStateDefinition } from "./state/definition.js"
import type { StateHandle } from "./state/handle.js"
import { keptHandles, type StatesOptions } from "./state/handles.js"
import { Stream, type StreamOptions } from "./stream.js"
import {
  listSubscriptions,
  Subscription,
  type SubscriptionInfo,
} from "./subscriptions/subscription.js"

/** A stream in a listing or in a change feed. */
export interface StreamEntry {
  /** The stream's name within its bucket. */
  id: string
  /** The tail. */
  offset: string
  /** Tells this stream from others that have had its name: see `Stream.withIncarnation`. */
  incarnation?: string
  /** Whether the stream refuses further appends. */
  closed: boolean
  /** The content type with which the stream was created. */
  contentType: string
  /** When the stream was created, in Unix milliseconds. */
  createdAtMs: number
  /** When the stream was last written, in Unix milliseconds. */
  lastWriteAtMs: number
  /** Only in `list({ attrs: true })`. */
  attrs?: Record<string, unknown>
}

/** One result of `Bucket.changes`. */
export interface Changes {
  /** The streams that were created or have changed. */
  streams: StreamEntry[]
  /** The ids of the streams that were deleted or have expired. */
  deleted: string[]
  /** `streams` has all selected streams: any other one is deleted. */
  complete: boolean
  /** Pass it as `after` to continue. */
  next: string
}

/** The options of `Bucket.list`. */
export interface ListOptions extends CallOptions {
  /** Lists only the streams whose ids begin with this text. */
  prefix?: string
  /** Adds each stream's attributes to its entry. */
  attrs?: boolean
  /** Sorts by the last write instead of by id. */
  newestFirst?: boolean
  /** How many streams one request fetches at most. */
  pageSize?: number
}

/** The options of `Bucket.changes`. */
export interface ChangesOptions extends LiveOptions {
  /** Reports only the streams whose ids begin with this text. */
  prefix?: string
  /** `next` of earlier changes, or `now`. Without it, the first result has all streams. */
  after?: string
}

/** A named group of streams, from `Headwater.bucket`. */
export class Bucket {
  /** The bucket's name. */
  readonly id: string
  readonly #connection: Session
  readonly #path: string

  /** @internal */
  constructor(connection: Session, id: string) {
    this.#connection = connection
    this.id = id
    this.#path = `/${encodeSegment(id)}`
  }

  /** Creates the bucket. Succeeds even if the bucket exists. */
  async create({ signal }: CallOptions = {}): Promise<this> {
    await this.#connection
      .send(this.#path, { method: "PUT", signal })
      .catch(ignore("BUCKET_EXISTS"))
    return this
  }

  /** Deletes an empty bucket. Succeeds even if it does not exist. */
  async delete({ signal }: CallOptions = {}): Promise<void> {
    await this.#connection
      .send(this.#path, { method: "DELETE", signal })
      .catch(ignore("BUCKET_NOT_FOUND"))
  }

  /** Returns a handle of a stream in this bucket. Sends no request. */
  stream<T = unknown>(id: string, options: StreamOptions = {}): Stream<T> {
    return new Stream(this.#connection, `${this.#path}/${textOfName(id)}`, options)
  }

  /**
   * Returns a function that gives the state handle of a stream by its id. It keeps the handles that
   * were used last, so a backend does not load a state again for each request.
   *
   * @example
   * ```ts
   * const fold = (sum: number, amount: number) => sum + amount
   * const account = bucket.states({ name: "balance", version: 1, initial: () => 0, fold })
   * await account("ada").update((balance) => (balance >= 5 ? [-5] : []))
   * ```
   */
  states<T, S>(
    definition: AnyStateDefinition<T, S>,
    options: StatesOptions = {},
  ): (id: string) => StateHandle<T, S> {
    return keptHandles((id) => this.stream<T>(id).state(definition, options), options.maxHandles)
  }

  /** Returns a handle of a subscription to streams of this bucket. Sends no request. */
  subscription(id: string): Subscription {
    return new Subscription(this.#connection, this.#path, id)
  }

  /** Yields the subscriptions of this bucket. */
  subscriptions(options: CallOptions = {}): AsyncGenerator<SubscriptionInfo, void> {
    return listSubscriptions(this.#connection, this.#path, options)
  }

  /**
   * Yields the streams of this bucket, sorted by id.
   *
   * @example
   * ```ts
   * for await (const { id } of bucket.list({ prefix: "order-" })) console.log(id)
   * ```
   */
  async *list(options: ListOptions = {}): AsyncGenerator<StreamEntry, void> {
    const { prefix, attrs, newestFirst, pageSize, signal } = options
    const query = { prefix, attrs, order: newestFirst && "last_write", limit: pageSize }
    const path = `${this.#path}/streams`
    for await (const page of listingPages<WirePage>(this.#connection, path, { query, signal })) {
      yield* page.streams.map(toEntry)
    }
  }

  /**
   * Yields which streams have changed: once immediately, then as they change.
   *
   * @example
   * ```ts
   * for await (const { streams, deleted } of bucket.changes()) console.log(streams, deleted)
   * ```
   */
  changes(options: ChangesOptions = {}): AsyncGenerator<Changes, void> {
    return live(options, (request) => this.#changes(options, request))
  }

  /**
   * Yields the new messages of many streams, with no order between streams. For projections.
   *
   * @example
   * ```ts
   * for await (const batch of bucket.follow({ prefix: "order-" })) console.log(batch.messages)
   * ```
   */
  async *follow<T = unknown>(
    options: BucketFollowOptions = {},
  ): AsyncGenerator<BucketBatch<T>, void> {
    const follower = new BucketFollower<T>(this.#connection, this.#path, options)
    for await (const batches of follower.batches()) {
      for (const batch of batches) {
        if (options.signal?.aborted) return
        yield batch
      }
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
