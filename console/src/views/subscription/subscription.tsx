/** One subscription, with the cursors of its streams, and in a pool their workers. */

import { STREAMS_MAX } from "../../api/cursors"
import { bucketLabel, subscriptionPath, subscriptionsPath } from "../../api/paths"
import { usePaged } from "../../api/polling"
import { sendJson } from "../../api/session"
import { isFailing } from "../../api/stalls"
import type { Subscription, SubscriptionEntry } from "../../api/types"
import { count, dateTime, duration, time } from "../../format"
import { ActionButton } from "../../ui/controls"
import { Pairs, Panel, Top } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { markedText } from "../stream/content"
import { Failures, nextAttemptText } from "./failure"
import { useSeekDialog } from "./seek"
import { ActiveStreams, AllStreams, POLL_MS } from "./streams"

interface Props {
  bucket: string
  subscription: SubscriptionEntry
}

export function SubscriptionView({ bucket, id }: { bucket: string; id: string }) {
  const path = subscriptionPath(bucket, id)
  const page = usePaged<Subscription>(path, { everyMs: POLL_MS })
  const isPool = page.data?.type === "pool"
  // The server lists these without reading all links of the pool.
  const query = { active: "true", limit: STREAMS_MAX }
  const active = usePaged<Subscription>(isPool && path, { query, everyMs: POLL_MS })
  const [dialog, open] = useSeekDialog()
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
          <div class="tables">
            {active.data && <Failures bucket={bucket} pool={active.data} open={open} />}
            <ActiveStreams bucket={bucket} page={active} open={open} />
            <AllStreams bucket={bucket} page={page} open={open} />
          </div>
          <div class="aside">
            <Definition {...page.data} />
          </div>
        </div>
      )}
      {dialog}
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

/** `active` is a pool with its active streams. */
function Progress({
  subscription,
  active,
}: {
  subscription: SubscriptionEntry
  active?: Subscription
}) {
  const { status, last_error, last_response, next_attempt_at } = subscription
  const failing = active?.streams.filter(isFailing) ?? []
  const first = failing.find((link) => !link.holder) ?? failing[0]
  const nextAttempt = next_attempt_at
    ? time(Date.parse(next_attempt_at))
    : first && nextAttemptText(subscription, first)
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
