/** One subscription, with the cursors of its streams, and in a pool their workers. */

import { FAILING_ATTEMPT, isDelayed, isFailing, STREAMS_MAX } from "../../api/cursors"
import { bucketLabel, subscriptionPath, subscriptionsPath } from "../../api/paths"
import { type Paged, usePaged } from "../../api/polling"
import { sendJson } from "../../api/session"
import type { LinkedStream, Subscription, SubscriptionEntry } from "../../api/types"
import { count, dateTime, duration, time } from "../../format"
import { ActionButton } from "../../ui/controls"
import { type Column, Pager, Pairs, Panel, Table, Top } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { markedText } from "../stream/content"
import { Failures, nextAttemptText } from "./failure"
import { alarmText, backlogText, cursorText, StreamAtCursor } from "./link"
import { type OpenSeek, useSeekDialog } from "./seek"

interface Props {
  bucket: string
  subscription: SubscriptionEntry
}

const POLL_MS = 2000

const LEASE_COLUMNS: Column<LinkedStream>[] = [
  { title: "Worker", cell: (it) => (it.holder ? <Name text={it.holder} /> : "none") },
  {
    title: "Leased for",
    class: "num",
    cell: ({ leased_since }) =>
      leased_since && duration(Math.max(0, Date.now() - Date.parse(leased_since))),
  },
  {
    title: "Attempt",
    class: "num",
    cell: (it) => {
      if (isDelayed(it)) return `${it.attempt}, delayed`
      const { attempt = 1 } = it
      return attempt < FAILING_ATTEMPT ? attempt : <span class="error">{attempt}, failing</span>
    },
  },
]

export function SubscriptionView({ bucket, id }: { bucket: string; id: string }) {
  const path = subscriptionPath(bucket, id)
  const page = usePaged<Subscription>(path, { everyMs: POLL_MS })
  const isPool = page.data?.type === "pool"
  // The server lists these without reading all links of the pool.
  const query = { active: "true", limit: STREAMS_MAX }
  const active = usePaged<Subscription>(isPool && path, { query, everyMs: POLL_MS })
  const [dialog, open] = useSeekDialog()
  const all = <Streams bucket={bucket} page={page} open={open} empty="It links no stream yet." />
  return (
    <>
      <Top
        title={id}
        parent={[subscriptionsPath(bucket), `Subscriptions of ${bucketLabel(bucket)}`]}
      >
        {page.data && <RetryButton bucket={bucket} subscription={page.data} />}
        {page.data && <PauseButton bucket={bucket} subscription={page.data} />}
      </Top>
      <ErrorText error={page.error ?? active.error} />
      {page.data && (
        <div class="overview subscription">
          <div class="aside">
            <Progress subscription={page.data} active={active.data} />
          </div>
          {isPool ? (
            <div class="tables">
              {active.data && <Failures bucket={bucket} pool={active.data} open={open} />}
              <Panel title="Leased and stalled streams">
                <Streams
                  bucket={bucket}
                  page={active}
                  details={LEASE_COLUMNS}
                  open={open}
                  empty={idleText(page.data)}
                />
              </Panel>
              <Panel title="All streams">{all}</Panel>
            </div>
          ) : (
            <div class="tables">{all}</div>
          )}
          <div class="aside">
            <Definition {...page.data} />
          </div>
        </div>
      )}
      {dialog}
    </>
  )
}

const idleText = ({ paused, pending_streams }: SubscriptionEntry) =>
  pending_streams > 0 && !paused
    ? "Streams are pending, but no worker has one. If this lasts, check that your workers are running."
    : "No worker has a stream, and no stream has stalled."

interface StreamsProps {
  bucket: string
  page: Paged<Subscription>
  /** Further columns, after the name. */
  details?: Column<LinkedStream>[]
  open: OpenSeek
  empty: string
}

function Streams({ bucket, page, details = [], open, empty }: StreamsProps) {
  if (!page.data) return null
  const { id: subscription, streams, alarms } = page.data
  const nameOf = ({ path }: LinkedStream) => ({ subscription, stream: { bucket, id: path } })
  const replay = (link: LinkedStream) => (
    <button type="button" class="plain" onClick={() => open("replay", nameOf(link))}>
      Replay…
    </button>
  )
  const columns: Column<LinkedStream>[] = [
    { title: "Stream", cell: (it) => <StreamAtCursor name={nameOf(it)} link={it} /> },
    ...details,
    { title: "Cursor", class: "num", cell: cursorText },
    { title: "Pending", class: "num", cell: backlogText },
    ...(alarms ? [{ title: "Alarm", cell: alarmText }] : []),
    { title: "", cell: (it) => it.incarnation && replay(it) },
  ]
  return (
    <>
      <Table columns={columns} rows={streams} keyOf={(it) => it.path} empty={empty} />
      <Pager {...page} />
    </>
  )
}

/** Nothing for a subscription that is not a pool. */
export const leasedText = ({ type, leased_streams }: SubscriptionEntry): string | false =>
  type === "pool" && (leased_streams ? count(leased_streams, "stream") : "nothing")

/** Nothing for a subscription without alarms. */
export function alarmsText({ alarms, alarm_late_ms }: SubscriptionEntry): string | false {
  const late = alarm_late_ms ? `; the oldest is ${duration(alarm_late_ms)} late` : ""
  return !!alarms && count(alarms, "alarm") + late
}

export function pendingText({ pending_streams, pending_since }: SubscriptionEntry): string {
  const since = pending_since ? ` since ${dateTime(Date.parse(pending_since))}` : ""
  return pending_streams > 0 ? count(pending_streams, "stream") + since : "nothing"
}

export function PauseButton({ bucket, subscription, ...props }: Props & { class?: string }) {
  const { id, paused } = subscription
  const toggle = () => sendJson("PATCH", subscriptionPath(bucket, id), { paused: !paused })
  return (
    <ActionButton class={props.class} action={toggle}>
      {paused ? "Resume" : "Pause"}
    </ActionButton>
  )
}

export function RetryButton({ bucket, subscription, ...props }: Props & { class?: string }) {
  if (!subscription.next_attempt_at) return null
  const path = subscriptionPath(bucket, subscription.id)
  return (
    <ActionButton class={props.class} action={() => sendJson("PATCH", path, { retry_now: true })}>
      Retry now
    </ActionButton>
  )
}

const text = (value?: string | null) => value && <Name text={value} />

/** `active` is a pool with its leased and stalled streams. */
function Progress({
  subscription,
  active,
}: {
  subscription: SubscriptionEntry
  active?: Subscription
}) {
  const { status, last_error, last_response, next_attempt_at } = subscription
  const failing = active?.streams.filter(isFailing) ?? []
  const nextAttempt = next_attempt_at
    ? time(Date.parse(next_attempt_at))
    : active && failing.length > 0 && nextAttemptText(active, failing)
  const state = {
    State: status,
    Pending: pendingText(subscription),
    Leased: leasedText(subscription),
    Alarms: alarmsText(subscription),
    "Last error": last_error && <span class="error">{text(last_error)}</span>,
    Response: last_response && <pre>{markedText(last_response)}</pre>,
    "Next attempt": nextAttempt,
    Worker: text(subscription.holder),
  }
  return (
    <Panel title="Progress">
      <Pairs pairs={state} />
    </Panel>
  )
}

function Definition(subscription: SubscriptionEntry) {
  const definition = {
    Type: subscription.type,
    Pattern: text(subscription.pattern),
    Webhook: text(subscription.webhook?.url),
    "Wake stream": text(subscription.wake_stream),
    Lease: duration(subscription.lease_ttl_ms),
    Description: text(subscription.description),
  }
  return (
    <Panel title="Definition">
      <Pairs pairs={definition} />
    </Panel>
  )
}
