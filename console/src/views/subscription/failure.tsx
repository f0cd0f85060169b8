/** Why a stream of a pool fails, and at which message or alarm. */

import type { ComponentChildren } from "preact"
import { useEffect, useState } from "preact/hooks"
import {
  type CursorName,
  cursorPath,
  isDelayed,
  isFailing,
  linkIn,
  queryFor,
} from "../../api/cursors"
import { usePolled } from "../../api/polling"
import { describe } from "../../api/session"
import type { LinkedStream, Subscription } from "../../api/types"
import { dateTime, duration, time } from "../../format"
import { Link } from "../../router"
import { Pairs, Panel } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { Cursor } from "./cursor"
import {
  alarmText,
  backlogText,
  cursorText,
  type LinkProps,
  obstacleText,
  StreamAtCursor,
} from "./link"
import { MessagePreview } from "./message-preview"
import { type OpenSeek, useSeekDialog } from "./seek"

/** Each failure reads its message, so only this many more are shown at a time. */
const FAILURES_SHOWN = 5

const stateText = (link: LinkedStream) =>
  `${isDelayed(link) ? "is delayed by its handler" : "is stuck"} at ${obstacleText(link)}`

interface FailuresProps {
  bucket: string
  /** With its leased and stalled streams. */
  pool: Subscription
  open: OpenSeek
}

/** A rate limit delays many streams, which must not hide the few with a bad message. */
export const Failures = (props: FailuresProps) => (
  <>
    <Stalled {...props} state="Failing" links={props.pool.streams.filter(isFailing)} />
    <Stalled {...props} state="Delayed" links={props.pool.streams.filter(isDelayed)} />
  </>
)

interface StalledProps extends FailuresProps {
  state: "Failing" | "Delayed"
  links: LinkedStream[]
}

function Stalled({ bucket, pool, open, state, links }: StalledProps) {
  const [shown, setShown] = useState(FAILURES_SHOWN)
  if (links.length === 0) return null
  return (
    <Panel title={`${state} streams`}>
      {links.slice(0, shown).map((link) => {
        const name = { subscription: pool.id, stream: { bucket, id: link.path } }
        return (
          <Failure key={link.path} name={name} link={link} pool={pool} open={open}>
            <StreamAtCursor name={name} link={link} /> {stateText(link)}
          </Failure>
        )
      })}
      {links.length > shown && (
        <button type="button" onClick={() => setShown(shown + FAILURES_SHOWN)}>
          Show more of the {links.length} {state.toLowerCase()} streams
        </button>
      )}
    </Panel>
  )
}

/** In the view of a stream: where one subscription is in it. */
export function CursorNotice({ name }: { name: CursorName }) {
  const { data, error } = usePolled<Subscription>(cursorPath(name), { query: queryFor(name) })
  const [dialog, open] = useSeekDialog()
  const link = data && linkIn(data, name)
  const subscription = (
    <Link to={cursorPath(name)}>
      <Name text={name.subscription} />
    </Link>
  )
  return (
    <section class="subscriber" aria-label="Subscription">
      <ErrorText error={error} />
      {link && (isFailing(link) || isDelayed(link)) ? (
        <Failure name={name} link={link} pool={data} open={open}>
          The subscription {subscription} {stateText(link)}
        </Failure>
      ) : (
        link && (
          <p>
            The subscription {subscription} is at {cursorText(link)}, with {backlogText(link)}{" "}
            pending.
          </p>
        )
      )}
      {dialog}
    </section>
  )
}

interface FailureProps extends LinkProps, Pick<FailuresProps, "pool" | "open"> {
  /** The heading. */
  children: ComponentChildren
}

function Failure({ name, link, pool, open, children }: FailureProps) {
  const since = link.pending_since ? ` since ${dateTime(Date.parse(link.pending_since))}` : ""
  const pairs = {
    Error: link.last_error ? (
      <span class="error">
        <Name text={link.last_error} />
      </span>
    ) : (
      "The worker has reported none."
    ),
    Worker: link.last_worker && <Name text={link.last_worker} />,
    Message: link.has_pending && (
      <FirstPending key={`${link.incarnation} ${link.acked_offset}`} name={name} link={link} />
    ),
    Waiting: link.has_pending && backlogText(link) + since,
    Alarm: !!link.alarm_at_ms && alarmText(link),
    [`Attempt ${link.attempt}`]: nextAttemptText(pool, [link]),
  }
  return (
    <div class="failure">
      <p>
        <b>{children}</b>
      </p>
      <Pairs pairs={pairs} />
      <div class="row">
        <button type="button" onClick={() => open(link.has_pending ? "skip" : "clear", name)}>
          {link.has_pending ? "Skip this message…" : "Clear this alarm…"}
        </button>
      </div>
    </div>
  )
}

function FirstPending({ name, link }: LinkProps) {
  const [shown, setShown] = useState<ComponentChildren>("Reading…")
  async function read() {
    const cursor = await Cursor.read(name)
    // The position and the error beside this message are those of `link`, until the next poll.
    if (cursor.link.acked_offset !== link.acked_offset) return "The cursor has just moved."
    const message = await cursor.firstPending()
    return message ? <MessagePreview message={message} source={cursor.source} /> : "None is left."
  }
  useEffect(() => void read().catch(describe).then(setShown), [])
  return <>{shown}</>
}

/** The server tells only when the first delay of a pool ends, and not which stream has it. */
export function nextAttemptText(pool: Subscription, failing: LinkedStream[]): string {
  if (failing.every((link) => link.holder)) return "running now"
  if (pool.status === "paused") return "when the pool is resumed"
  if (!pool.next_attempt_at) return "queued, until a worker is free"
  const askedMs = failing.length === 1 && failing[0]?.retry_after_ms
  if (askedMs) return `delayed by at least ${duration(askedMs)}, as its handler has asked`
  return `delayed; the pool’s next retry is at ${time(Date.parse(pool.next_attempt_at))}`
}
