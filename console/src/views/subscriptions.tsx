/** The subscriptions of a bucket. */

import { useState } from "preact/hooks"
import { bucketLabel, NO_BUCKET, subscriptionPath, subscriptionsPath } from "../api/paths"
import { usePermissions } from "../api/permissions"
import { usePaged, usePolled } from "../api/polling"
import type { BucketListing, SubscriptionEntry, SubscriptionListing } from "../api/types"
import { Link } from "../router"
import { Choice } from "../ui/controls"
import { type Column, Pager, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { Refused } from "./refused"
import {
  alarmsText,
  leasedText,
  PauseButton,
  pendingText,
  RetryButton,
} from "./subscription/subscription"

/** Without `bucket`, it shows the first one that has subscriptions. */
export function Subscriptions({ bucket }: { bucket?: string }) {
  const buckets = useBuckets()
  const shown = bucket ?? buckets?.[0]
  return (
    <>
      <Top title="Subscriptions" />
      <nav class="tabs" aria-label="Buckets with subscriptions">
        {[...new Set([...(buckets ?? []), shown])].map(
          (id) =>
            id !== undefined && (
              <Link key={id} to={subscriptionsPath(id)} current={id === shown}>
                <Name text={bucketLabel(id)} />
              </Link>
            ),
        )}
      </nav>
      {shown !== undefined && <List key={shown} bucket={shown} />}
    </>
  )
}

/** The buckets with subscriptions among the first 1,000, or the buckets that the scopes name. */
function useBuckets(): string[] | undefined {
  const may = usePermissions()
  const listsAll = may.onServer("read") && may.onServer("subscribe")
  const { data } = usePolled<BucketListing>(listsAll && "/-/buckets", { everyMs: 10_000 })
  if (!listsAll) return may.scopes("subscribe").map((scope) => scope.bucket)
  const used = data?.buckets.filter((bucket) => bucket.subscriptions)
  return used && [...used.map((bucket) => bucket.bucket_id), NO_BUCKET]
}

/** The delay of a pool's failing stream has ended. */
const isQueued = ({ type, status, next_attempt_at, pending_streams }: SubscriptionEntry) =>
  type === "pool" && status === "failed" && pending_streams > 0 && !next_attempt_at

function List({ bucket }: { bucket: string }) {
  const prefixes = usePermissions().prefixes("subscribe", bucket)
  const [prefix, setPrefix] = useState(prefixes[0])
  const path = prefix !== undefined && subscriptionsPath(bucket)
  const page = usePaged<SubscriptionListing>(path, { query: { prefix } })
  if (!path) return <Refused what="see these subscriptions" needs={`${bucket}/*:subscribe`} />
  const link = ({ id }: SubscriptionEntry) => (
    <Link to={subscriptionPath(bucket, id)}>
      <Name text={id} />
    </Link>
  )
  const actions = (it: SubscriptionEntry) => (
    <>
      {isQueued(it) && (
        <span class="soft">{it.leased_streams ? "Retry queued or running " : "Retry queued "}</span>
      )}
      <RetryButton bucket={bucket} subscription={it} class="plain" />
      <PauseButton bucket={bucket} subscription={it} class="plain" />
    </>
  )
  const hasPool = page.data?.subscriptions.some((it) => it.type === "pool")
  const hasAlarms = page.data?.subscriptions.some((it) => it.alarms)
  const columns: Column<SubscriptionEntry>[] = [
    { title: "Subscription", cell: link },
    {
      title: "State",
      class: "word",
      cell: (it) => <span class={it.last_error ? "error" : ""}>{it.status}</span>,
    },
    { title: "Pending", cell: pendingText },
    ...(hasPool ? [{ title: "Leased", cell: leasedText }] : []),
    ...(hasAlarms ? [{ title: "Alarms", cell: alarmsText }] : []),
    { title: "Last error", cell: (it) => <Name text={it.last_error ?? "none"} /> },
    { title: "", cell: actions },
  ]
  const empty = "No subscriptions here. The command “headwater subscription create” adds one."
  return (
    <>
      {prefixes.length > 1 && (
        <div class="tabs">
          <Choice
            label="Ids"
            options={Object.fromEntries(prefixes.map((it) => [`${it}*`, it]))}
            value={prefix}
            onChange={setPrefix}
          />
        </div>
      )}
      <ErrorText error={page.error} />
      <Table
        columns={columns}
        rows={page.data?.subscriptions}
        keyOf={(it) => it.id}
        empty={empty}
      />
      <Pager {...page} />
    </>
  )
}
