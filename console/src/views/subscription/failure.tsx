/** Why a stream of a pool fails, and at which message. */

import type { ComponentChildren } from "preact"
import { useEffect, useState } from "preact/hooks"
import {
  type CursorName,
  cursorPath,
  isFailing,
  isPostponed,
  linkIn,
  queryFor,
} from "../../api/cursors"
import { usePolled } from "../../api/polling"
import { describe } from "../../api/session"
import type { LinkedStream, Subscription } from "../../api/types"
import { dateTime, time } from "../../format"
import { Link } from "../../router"
import { Pairs, Panel } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { Cursor } from "./cursor"
import { backlogText, cursorText, type LinkProps, StreamAtCursor } from "./link"
import { MessagePreview } from "./message-preview"
import { type OpenSeek, useSeekDialog } from "./seek"

/** Each failure reads its message, so only this many more are shown at a time. */
const FAILURES_SHOWN = 5

const stateText = (link: LinkedStream) =>
  `${isPostponed(link) ? "is waiting" : "is stuck"} at ${cursorText(link)}`

interface FailuresProps {
  bucket: string
  /** With its leased and stalled streams. */
  pool: Subscription
  open: OpenSeek
}

export function Failures({ bucket, pool, open }: FailuresProps) {
  const [shown, setShown] = useState(FAILURES_SHOWN)
  // A rate limit postpones many streams, which must not hide the few with a bad message.
  const failing = pool.streams
    .filter(isFailing)
    .sort((one, other) => Number(isPostponed(one)) - Number(isPostponed(other)))
  if (failing.length === 0) return null
  return (
    <Panel title="Failing streams">
      {failing.slice(0, shown).map((link) => {
        const name = { subscription: pool.id, stream: { bucket, id: link.path } }
        return (
          <Failure key={link.path} name={name} link={link} pool={pool} open={open}>
            <StreamAtCursor name={name} link={link} /> {stateText(link)}
          </Failure>
        )
      })}
      {failing.length > shown && (
        <button type="button" onClick={() => setShown(shown + FAILURES_SHOWN)}>
          Show more of the {failing.length} failing streams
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
      {link && isFailing(link) ? (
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
    Message: (
      <FirstPending key={`${link.incarnation} ${link.acked_offset}`} name={name} link={link} />
    ),
    Waiting: backlogText(link) + since,
    [`Attempt ${link.attempt}`]: nextAttemptText(pool, [link]),
  }
  return (
    <div class="failure">
      <p>
        <b>{children}</b>
      </p>
      <Pairs pairs={pairs} />
      <div class="row">
        <button type="button" onClick={() => open("skip", name)}>
          Skip this message…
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
  return `delayed; the pool’s next retry is at ${time(Date.parse(pool.next_attempt_at))}`
}
