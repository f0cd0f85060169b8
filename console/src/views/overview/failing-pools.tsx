/** Leads from the overview to the pools whose streams fail. */

import { subscriptionsPath } from "../../api/paths"
import { usePolled } from "../../api/polling"
import type { BucketListing } from "../../api/types"
import { count } from "../../format"
import { Link } from "../../router"
import { Name } from "../../ui/text"

const BUCKETS_SHOWN = 5

/** Of all `failing` streams, some may be in no bucket, or in one after the first page. */
export function FailingPools({ failing }: { failing: number }) {
  const { data } = usePolled<BucketListing>("/-/buckets", { everyMs: 10_000 })
  const buckets = data?.buckets.filter((it) => it.failing_streams).slice(0, BUCKETS_SHOWN) ?? []
  const shown = buckets.reduce((sum, it) => sum + (it.failing_streams ?? 0), 0)
  return (
    <>
      {buckets.map(({ bucket_id, failing_streams = 0 }) => (
        <p key={bucket_id}>
          <Link to={subscriptionsPath(bucket_id)}>
            {count(failing_streams, "failing stream")} in the pools of <Name text={bucket_id} />
          </Link>
        </p>
      ))}
      {shown < failing && (
        <p>
          <Link to="/-/subscriptions">Find the failing pools</Link>
        </p>
      )}
    </>
  )
}
