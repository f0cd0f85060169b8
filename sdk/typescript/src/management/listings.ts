/** The listing and the change feed of a bucket. */

import { formatOffset } from "../codec.js"
import { ForeignResponse } from "../errors.js"
import type { CallOptions, Request } from "../http/connection.js"
import { listingPages } from "../http/listing.js"
import type { WireChanges, WireEntry, WirePage } from "../projection/feed.js"
import type { LiveOptions } from "../read/live.js"
import type { Session } from "../session.js"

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
  /** Only with the option `attrs`. */
  attrs?: Record<string, unknown>
}

/** One result of `Bucket.changes`. */
export interface Changes {
  /** The streams that were created or have changed. */
  streams: StreamEntry[]
  /** The ids of the streams that were deleted or have expired. */
  deleted: string[]
  /** The ids of streams that exist, but do not match `attr`. Drop their rows, if you have any. */
  unmatched: string[]
  /** `streams` has all selected streams: any other one is deleted, or does not match `attr`. */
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
  /** Lists only the streams with this value of a top-level attribute, such as `status=failed`. */
  attr?: string
  /** Sorts by the last write instead of by id. */
  newestFirst?: boolean
  /** How many streams one request fetches at most. */
  pageSize?: number
}

/** The options of `Bucket.changes`. */
export interface ChangesOptions extends LiveOptions {
  /** Reports only the streams whose ids begin with this text. */
  prefix?: string
  /** Reports only the streams with this value of a top-level attribute, such as `status=failed`. */
  attr?: string
  /**
   * `next` of earlier changes with the same `prefix` and `attr`, or `now`. Without it, the first
   * result has all streams.
   */
  after?: string
  /** Adds each stream's attributes to its entry. */
  attrs?: boolean
}

export async function* listStreams(connection: Session, bucketPath: string, options: ListOptions) {
  const { prefix, attrs, attr, newestFirst, pageSize, signal } = options
  const query = { prefix, attrs, attr, order: newestFirst && "last_write", limit: pageSize }
  const path = `${bucketPath}/streams`
  for await (const page of listingPages<WirePage>(connection, path, { query, signal })) {
    yield* page.streams.map(toEntry)
  }
}

export async function* followChanges(
  connection: Session,
  bucketPath: string,
  { prefix, attr, after, attrs }: ChangesOptions,
  request: Request,
) {
  const path = `/-/changes${bucketPath}`
  const current = () => ({ ...request, query: { prefix, attr, after, attrs } })
  for await (const feed of connection.live.answers<WireChanges>(path, current)) {
    after = feed.next
    const changes = toChanges(feed)
    // A server that does not know a parameter ignores it.
    if (attr && feed.attr === undefined) throw new ForeignResponse("ignores the filter")
    if (attrs && changes.streams.some((entry) => entry.attrs === undefined)) {
      throw new ForeignResponse("has no attributes")
    }
    yield changes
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
  const idsOf = (status: WireEntry["status"]) =>
    feed.streams.filter((entry) => entry.status === status).map((entry) => entry.stream_id)
  const isListed = ({ status }: WireEntry) => status !== "Deleted" && status !== "Unmatched"
  return {
    streams: feed.streams.filter(isListed).map(toEntry),
    deleted: idsOf("Deleted"),
    unmatched: idsOf("Unmatched"),
    complete: feed.complete,
    next: feed.next,
  }
}
