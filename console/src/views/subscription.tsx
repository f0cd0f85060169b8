/** One subscription, with the cursors of its streams. */

import { streamPath, subscriptionPath, subscriptionsPath } from "../api/paths"
import { usePaged } from "../api/polling"
import { sendJson } from "../api/session"
import type { LinkedStream, Subscription, SubscriptionEntry } from "../api/types"
import { bytes, count, dateTime, number, time } from "../format"
import { Link } from "../router"
import { ActionButton, Dialog, type Fields, TextField } from "../ui/controls"
import { type Column, Pager, Pairs, Panel, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { markedText } from "./stream/content"

interface Props {
  bucket: string
  subscription: SubscriptionEntry
}

const acked = (stream: LinkedStream) => Math.max(0, Number(stream.acked_offset))

const behind = (stream: LinkedStream) => bytes(Number(stream.tail_offset) - acked(stream))

export function SubscriptionView({ bucket, id }: { bucket: string; id: string }) {
  const path = subscriptionPath(bucket, id)
  const page = usePaged<Subscription>(path, { everyMs: 2000 })
  const link = (stream: LinkedStream) => (
    <Link to={streamPath({ bucket, id: stream.path })}>
      <Name text={stream.path} />
    </Link>
  )
  const columns: Column<LinkedStream>[] = [
    { title: "Stream", cell: link },
    { title: "Acknowledged up to byte", class: "num", cell: (it) => number(acked(it)) },
    { title: "Pending", class: "num", cell: (it) => (it.has_pending ? behind(it) : "nothing") },
    { title: "", cell: (it) => it.incarnation && <Replay path={path} stream={it} /> },
  ]
  return (
    <>
      <Top title={id} parent={[subscriptionsPath(bucket), "Subscriptions"]}>
        {page.data && <RetryButton bucket={bucket} subscription={page.data} />}
        {page.data && <PauseButton bucket={bucket} subscription={page.data} />}
      </Top>
      <ErrorText error={page.error} />
      <div class="overview">
        <div>
          <Table
            columns={columns}
            rows={page.data?.streams}
            keyOf={(it) => it.path}
            empty="It links no stream yet."
          />
          <Pager {...page} />
        </div>
        <div class="aside">{page.data && <Facts {...page.data} />}</div>
      </div>
    </>
  )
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

function Facts(subscription: SubscriptionEntry) {
  const text = (value?: string | null) => value && <Name text={value} />
  const { status, last_error, last_response, next_attempt_at } = subscription
  const state = {
    State: status,
    Pending: pendingText(subscription),
    "Last error": last_error && <span class="error">{text(last_error)}</span>,
    Response: last_response && <pre>{markedText(last_response)}</pre>,
    "Next attempt": next_attempt_at && time(Date.parse(next_attempt_at)),
    Worker: text(subscription.holder),
  }
  const definition = {
    Pattern: text(subscription.pattern),
    Webhook: text(subscription.webhook?.url),
    "Wake stream": text(subscription.wake_stream),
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
