/** Why a stream of a pool fails, and at which message or alarm if that is known. */

import type { ComponentChildren } from "preact"
import { useEffect, useState } from "preact/hooks"
import { type CursorName, cursorPath, linkIn, queryFor } from "../../api/cursors"
import { usePolled } from "../../api/polling"
import { describe } from "../../api/session"
import { getsDelay, hasExpired, isFailing, type Stall, stallOf } from "../../api/stalls"
import type { LinkedStream, Subscription, SubscriptionEntry } from "../../api/types"
import { dateTime, duration } from "../../format"
import { Link } from "../../router"
import { Pairs, Panel } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { Cursor } from "./cursor"
import {
  alarmText,
  backlogText,
  cursorText,
  doubtText,
  type LinkProps,
  obstacleText,
  StreamAtCursor,
} from "./link"
import { MessagePreview } from "./message-preview"
import { type OpenSeek, useSeekDialog } from "./seek"

/** Each failure reads its message, so only this many more are shown at a time. */
const FAILURES_SHOWN = 5

/** An outage or a rate limit affects many streams, which must not hide the few with a bad message. */
const PANELS: Record<string, Stall[]> = {
  Failing: ["stuck", "failing"],
  Retried: ["failed"],
  Delayed: ["delayed"],
}

function headline(link: LinkedStream): string {
  const stall = stallOf(link)
  if (stall === "stuck") return `is stuck at ${obstacleText(link)}`
  if (stall === "delayed") return `is delayed by its handler at ${obstacleText(link)}`
  if (hasExpired(link)) return "keeps losing its worker"
  if (stall === "failing") return "keeps failing"
  return `has failed once, ${link.has_pending ? "in a batch from" : "at"} ${obstacleText(link)}`
}

interface FailuresProps {
  bucket: string
  /** With its active streams. */
  pool: Subscription
  open: OpenSeek
}

export const Failures = (props: FailuresProps) => (
  <>
    {Object.entries(PANELS).map(([state, stalls]) => (
      <Stalled
        {...props}
        key={state}
        state={state}
        links={stalls.flatMap((stall) => props.pool.streams.filter((it) => stallOf(it) === stall))}
      />
    ))}
  </>
)

interface StalledProps extends FailuresProps {
  state: string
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
            <StreamAtCursor name={name} link={link} />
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
  const stall = link && stallOf(link)
  const subscription = (
    <Link to={cursorPath(name)}>
      <Name text={name.subscription} />
    </Link>
  )
  return (
    <section class="subscriber" aria-label="Subscription">
      <ErrorText error={error} />
      {link && stall && stall !== "abandoned" ? (
        <Failure name={name} link={link} pool={data} open={open}>
          The subscription {subscription}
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
  /** The subject of the heading. */
  children: ComponentChildren
}

function Failure({ name, link, pool, open, children }: FailureProps) {
  const since = link.pending_since ? ` since ${dateTime(Date.parse(link.pending_since))}` : ""
  const isStuck = stallOf(link) === "stuck"
  const pairs = {
    Error: link.last_error ? (
      <span class="error">
        <Name text={link.last_error} />
      </span>
    ) : (
      "None is known."
    ),
    Worker: link.last_worker && <Name text={link.last_worker} />,
    Message: link.has_pending && isStuck && (
      <FirstPending key={`${link.incarnation} ${link.acked_offset}`} name={name} link={link} />
    ),
    Waiting: link.has_pending && backlogText(link) + since,
    Alarm: !!link.alarm_at_ms && alarmText(link, pool),
    [`Attempt ${link.attempt}`]: nextAttemptText(pool, link),
  }
  const button = (kind: "skip" | "clear", text: string) => (
    <div class="row">
      <button type="button" onClick={() => open(kind, name)}>
        {text}
      </button>
    </div>
  )
  return (
    <div class={isFailing(link) ? "failure" : "failure passing"}>
      <p>
        <b>
          {children} {headline(link)}
        </b>
      </p>
      <Pairs pairs={pairs} />
      <div>{doubtText(link)}</div>
      {link.has_pending
        ? getsDelay(link) &&
          button("skip", isStuck ? "Skip this message…" : "Skip the first message…")
        : isFailing(link) && button("clear", "Clear this alarm…")}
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
export function nextAttemptText(pool: SubscriptionEntry, link: LinkedStream): string {
  if (link.holder) return "running now"
  if (pool.status === "paused") return "when the pool is resumed"
  if (!pool.next_attempt_at || !getsDelay(link)) return "waiting for a worker"
  return link.retry_after_ms
    ? `after a delay of at least ${duration(link.retry_after_ms)}, as its handler has asked`
    : "after a delay of up to about a minute, when a worker is free"
}
