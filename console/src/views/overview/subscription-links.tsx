/** Leads from the overview to the buckets whose subscriptions fail or are behind. */

import { NO_BUCKET, subscriptionsPath } from "../../api/paths"
import { usePolled } from "../../api/polling"
import { request } from "../../api/session"
import type { Bucket, BucketListing, Stats } from "../../api/types"
import { count, duration } from "../../format"
import { Link } from "../../router"
import { Name } from "../../ui/text"

const BUCKETS_SHOWN = 5

/** The most pages of buckets that are looked through. */
const PAGES_MAX = 10

const POLL_MS = 10_000

/** A longer wait is mentioned before it counts as a problem, because a stream may be stuck. */
const PENDING_SHOWN_MS = 10_000

/** The buckets with subscriptions, from the first page of their listing on. */
async function bucketsFrom(response: Response): Promise<Bucket[]> {
  let page: BucketListing = await response.json()
  const buckets = [...page.buckets]
  for (let pages = 1; page.next_cursor && pages < PAGES_MAX; pages++) {
    page = await (await request("/-/buckets", { query: { after: page.next_cursor } })).json()
    buckets.push(...page.buckets)
  }
  return buckets.filter((it) => it.subscriptions)
}

/** What no bucket accounts for is probably below `/v1/stream`, which the listing leaves out. */
export function SubscriptionLinks({ failing_streams, oldest_pending_ms }: Stats) {
  const isBehind = oldest_pending_ms > PENDING_SHOWN_MS
  const path = (failing_streams > 0 || isBehind) && "/-/buckets"
  const { data } = usePolled(path, { everyMs: POLL_MS, parse: bucketsFrom })
  if (!data) return null
  const failing = data.filter((it) => it.failing_streams)
  const shown = failing.slice(0, BUCKETS_SHOWN)
  const unshown = failing_streams - shown.reduce((sum, it) => sum + (it.failing_streams ?? 0), 0)
  const waitOf = (bucket?: Bucket) => bucket?.oldest_pending_ms ?? 0
  const [slowest] = data.toSorted((a, b) => waitOf(b) - waitOf(a))
  // The listing is up to one poll older than the statistics.
  const isInBucket = waitOf(slowest) > Math.max(0, oldest_pending_ms - 2 * POLL_MS)
  return (
    <>
      {shown.map(({ bucket_id, failing_streams = 0 }) => (
        <p key={bucket_id}>
          <Link to={subscriptionsPath(bucket_id)}>
            {count(failing_streams, "failing stream")} in <Name text={bucket_id} />
          </Link>
        </p>
      ))}
      {unshown > 0 && (
        <p>
          <Link to={subscriptionsPath(failing[BUCKETS_SHOWN]?.bucket_id ?? NO_BUCKET)}>
            {count(unshown, "failing stream")} elsewhere
          </Link>
        </p>
      )}
      {isBehind && (
        <p>
          Messages or alarms have been pending for {duration(oldest_pending_ms)}.{" "}
          <Link to={subscriptionsPath(slowest && isInBucket ? slowest.bucket_id : NO_BUCKET)}>
            Check the subscriptions
          </Link>
        </p>
      )}
    </>
  )
}
