import { formatOffset } from "./codec.js"
import { ForeignResponse, hasCode, ignore } from "./errors.js"
import type { CallOptions, Request } from "./http/connection.js"
import { listingPages } from "./http/listing.js"
import { encodeSegment } from "./path.js"
import type { WireChanges, WireEntry, WirePage } from "./projection/feed.js"
import { type BucketBatch, BucketFollower, type BucketFollowOptions } from "./projection/follow.js"
import { type LiveOptions, live } from "./read/live.js"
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

  /** Yields the new messages of many streams, with no order between streams. For projections. */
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
