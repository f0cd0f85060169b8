/** Which streams a projection has to look at: from the change feed, or from a long listing. */

import { ForeignResponse, hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { listingPages } from "../http/listing.js"
import type { Session } from "../session.js"
import { throwIfAborted } from "../signals.js"

/** An answer of the feed has no pages, so more streams than this come from the listing. */
const MAX_LISTING = 10_000
/** Until the first page, a failure can also mean that a proxy does not pass on listings. */
const FIRST_PAGE_RETRY_MS = 5000
/** A reader that is so far behind its feed opens it again, and gets all changes in one event. */
const MAX_BACKLOG_MS = 250

export interface WireEntry {
  stream_id: string
  incarnation?: string
  status: "Open" | "Closed" | "Deleted" | "Unmatched"
  content_type: string
  tail_offset: number
  snapshot_offset?: number | null
  retained_offset?: number
  fork_offset?: number | null
  created_at_ms: number
  last_write_at_ms: number
  attrs?: Record<string, unknown>
}

export type WirePage = { streams: WireEntry[] }
export type WireChanges = { streams: WireEntry[]; complete: boolean; next: string; attr?: string }

/** All streams that exist are in the pages from `beginsListing` to `endsListing`. */
export interface FeedPage extends WirePage {
  beginsListing: boolean
  endsListing: boolean
}

export async function* feedPages(
  session: Session,
  bucketPath: string,
  { prefix, after }: { prefix?: string; after?: string },
  request: Request,
): AsyncGenerator<FeedPage, void> {
  const path = `/-/changes${bucketPath}`
  let maxListing: number | undefined = MAX_LISTING
  const current = () => ({ ...request, query: { prefix, after, max_listing: maxListing } })
  const open = () => session.live.answers<WireChanges>(path, current)
  for (;;) {
    try {
      for await (const feed of withoutBacklog(open)) {
        after = feed.next
        yield { streams: feed.streams, beginsListing: feed.complete, endsListing: feed.complete }
      }
    } catch (error) {
      if (!(maxListing && hasStatus(error, 413))) throw error
    }
    // The token is older than each page, so the feed has what changes during the listing.
    const now = { ...request, query: { prefix, after: "now" } }
    const { next } = await session.open(path, now, readJson<WireChanges>)
    try {
      yield* listing(session, bucketPath, { ...request, query: { prefix } })
      after = next
    } catch {
      throwIfAborted(request.signal)
      after = maxListing = undefined
    }
  }
}

/** The feed sends up to 50 events a second, and each of them costs the reader a round trip. */
async function* withoutBacklog<T>(open: () => AsyncIterable<T>): AsyncGenerator<T, void> {
  for (;;) {
    // An estimate: the reader's work adds to it, and its waits for the feed take from it.
    let backlogMs = 0
    let askedAt = performance.now()
    for await (const event of open()) {
      const receivedAt = performance.now()
      backlogMs = Math.max(backlogMs - (receivedAt - askedAt), 0)
      yield event
      askedAt = performance.now()
      backlogMs += askedAt - receivedAt
      if (backlogMs > MAX_BACKLOG_MS) break
    }
  }
}

async function* listing(session: Session, bucketPath: string, base: Request) {
  const request: Request = { ...base, retryForMs: FIRST_PAGE_RETRY_MS }
  let cursor: string | null | undefined
  for await (const page of listingPages<WirePage>(session, `${bucketPath}/streams`, request)) {
    if (page.next_cursor === cursor) throw new ForeignResponse("is not the next page")
    const beginsListing = cursor === undefined
    cursor = page.next_cursor
    // `listingPages` reads the request again for each page.
    request.retryForMs = base.retryForMs
    yield { streams: page.streams, beginsListing, endsListing: cursor === null }
  }
}
