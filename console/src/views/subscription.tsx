/** One subscription, with the cursors of its streams, and in a pool their workers. */

import { streamPath, subscriptionPath, subscriptionsPath } from "../api/paths"
import { type Paged, usePaged } from "../api/polling"
import { sendJson } from "../api/session"
import type { LinkedStream, Subscription, SubscriptionEntry } from "../api/types"
import { bytes, count, dateTime, duration, number, time } from "../format"
import { Link } from "../router"
import { ActionButton, Dialog, type Fields, TextField } from "../ui/controls"
import { type Column, Pager, Pairs, Panel, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { markedText } from "./stream/content"

interface Props {
  bucket: string
  subscription: SubscriptionEntry
}

const POLL_MS = 2000

const acked = (stream: LinkedStream) => Math.max(0, Number(stream.acked_offset))

const behind = (stream: LinkedStream) => bytes(Number(stream.tail_offset) - acked(stream))

/** The server delays a stream of a pool, and counts it as failing, from this attempt on. */
const FAILING_ATTEMPT = 3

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
    cell: ({ attempt }) =>
      (attempt ?? 1) < FAILING_ATTEMPT ? attempt : <span class="error">{attempt}, failing</span>,
  },
]

const OFFSET_COLUMNS: Column<LinkedStream>[] = [
  { title: "Acknowledged up to byte", class: "num", cell: (it) => number(acked(it)) },
]

export function SubscriptionView({ bucket, id }: { bucket: string; id: string }) {
  const page = usePaged<Subscription>(subscriptionPath(bucket, id), { everyMs: POLL_MS })
  const all = (
    <Streams bucket={bucket} page={page} details={OFFSET_COLUMNS} empty="It links no stream yet." />
  )
  return (
    <>
      <Top title={id} parent={[subscriptionsPath(bucket), "Subscriptions"]}>
        {page.data && <RetryButton bucket={bucket} subscription={page.data} />}
        {page.data && <PauseButton bucket={bucket} subscription={page.data} />}
      </Top>
      <ErrorText error={page.error} />
      <div class="overview">
        {page.data?.type === "pool" ? (
          <div class="tables">
            <ActiveStreams bucket={bucket} id={id} />
            <Panel title="All streams">{all}</Panel>
          </div>
        ) : (
          <div>{all}</div>
        )}
        <div class="aside">{page.data && <Facts {...page.data} />}</div>
      </div>
    </>
  )
}

/** The server lists these without reading all links of the pool. */
function ActiveStreams({ bucket, id }: { bucket: string; id: string }) {
  const options = { query: { active: "true" }, everyMs: POLL_MS }
  const page = usePaged<Subscription>(subscriptionPath(bucket, id), options)
  const empty = "No worker has a stream, and no stream has stalled."
  return (
    <Panel title="Leased and stalled streams">
      <ErrorText error={page.error} />
      <Streams bucket={bucket} page={page} details={LEASE_COLUMNS} empty={empty} />
    </Panel>
  )
}

interface StreamsProps {
  bucket: string
  page: Paged<Subscription>
  /** The columns after the name. */
  details: Column<LinkedStream>[]
  empty: string
}

function Streams({ bucket, page, details, empty }: StreamsProps) {
  if (!page.data) return null
  const path = subscriptionPath(bucket, page.data.id)
  const link = (stream: LinkedStream) => (
    <Link to={streamPath({ bucket, id: stream.path })}>
      <Name text={stream.path} />
    </Link>
  )
  const columns: Column<LinkedStream>[] = [
    { title: "Stream", cell: link },
    ...details,
    { title: "Pending", class: "num", cell: (it) => (it.has_pending ? behind(it) : "nothing") },
    { title: "", cell: (it) => it.incarnation && <Replay path={path} stream={it} /> },
  ]
  return (
    <>
      <Table columns={columns} rows={page.data.streams} keyOf={(it) => it.path} empty={empty} />
      <Pager {...page} />
    </>
  )
}

/** Nothing for a subscription that is not a pool. */
export const leasedText = ({ type, leased_streams }: SubscriptionEntry): string | false =>
  type === "pool" && (leased_streams ? count(leased_streams, "stream") : "nothing")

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

function Facts(subscription: SubscriptionEntry) {
  const text = (value?: string | null) => value && <Name text={value} />
  const { status, last_error, last_response, next_attempt_at } = subscription
  const state = {
    State: status,
    Pending: pendingText(subscription),
    Leased: leasedText(subscription),
    "Last error": last_error && <span class="error">{text(last_error)}</span>,
    Response: last_response && <pre>{markedText(last_response)}</pre>,
    "Next attempt": next_attempt_at && time(Date.parse(next_attempt_at)),
    Worker: text(subscription.holder),
  }
  const definition = {
    Type: subscription.type,
    Pattern: text(subscription.pattern),
    Webhook: text(subscription.webhook?.url),
    "Wake stream": text(subscription.wake_stream),
    Lease: duration(subscription.lease_ttl_ms),
    Description: text(subscription.description),
  }
  return (
    <>
      <Panel title="Progress">
        <Pairs pairs={state} />
      </Panel>
      <Panel title="Definition">
        <Pairs pairs={definition} />
      </Panel>
    </>
  )
}

/** Moves the cursor of one stream. */
function Replay({ path, stream }: { path: string; stream: LinkedStream }) {
  function seek(field: Fields) {
    const { path: name, incarnation } = stream
    const cursors = [{ stream: name, incarnation, offset: field("offset").trim() }]
    return sendJson("POST", `${path}/seek`, { cursors })
  }
  async function review(field: Fields) {
    const [wanted, tail] = [field("offset").trim(), Number(stream.tail_offset)]
    const skipped = (wanted === "now" ? tail : Math.min(Number(wanted), tail)) - acked(stream)
    if (!(skipped > 0)) return undefined
    const sentences = [`The consumer never gets ${bytes(skipped)} of pending messages.`]
    return { sentences, confirm: "Skip them" }
  }
  const title = ["Replay ", <Name text={stream.path} />, "?"]
  const hint = "oldest, now, or an offset at which a message begins"
  return (
    <Dialog
      opener="Replay…"
      class="plain"
      title={title}
      confirm="Move the cursor"
      isDangerous
      review={review}
      action={seek}
    >
      <p>The consumer gets all messages from there on again. Its current wake ends.</p>
      <TextField label="From" name="offset" initial="oldest" hint={hint} />
    </Dialog>
  )
}
