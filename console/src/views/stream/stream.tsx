/** The view of one stream. */

import { Fragment } from "preact"
import { useEffect, useMemo, useRef } from "preact/hooks"
import { bucketLabel, bucketPath, resourcePath, type StreamName } from "../../api/paths"
import { type Action, usePermissions } from "../../api/permissions"
import { usePaged, usePolled } from "../../api/polling"
import { statusOf } from "../../api/session"
import type { ForkListing, StreamInfo } from "../../api/types"
import { ago, bytes, count, dateTime, duration } from "../../format"
import { parameter } from "../../router"
import { Heading, Notice, Top } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { Refused } from "../refused"
import { CursorNotice } from "../subscription/failure"
import { Actions } from "./actions"
import type { StreamProps } from "./context"
import { Extent } from "./extent"
import { Forks, StreamLink } from "./forks"
import { Messages } from "./messages"
import { Attributes, Producers, Rule, Write } from "./panels"
import { Reader } from "./reader"
import { SnapshotPanel } from "./snapshot"
import { Source, withoutRevision } from "./source"
import { Timeline } from "./timeline"

const FORKS_ON_PAGE = 10

export function Stream({ name }: { name: StreamName }) {
  const mayRead = usePermissions().onStream("read", name)
  const { data, error } = usePolled<StreamInfo>(mayRead && resourcePath(name, "info"), {
    everyMs: 1000,
  })
  const first = useRef<string | undefined>(undefined)
  if (data) {
    first.current ??= data.incarnation
    const props = {
      name,
      info: data,
      error,
      change: changeBetween(first.current, data.incarnation),
    }
    return <Incarnation key={withoutRevision(data.incarnation)} {...props} />
  }
  return (
    <>
      <Top title={name.id} parent={parentOf(name)} />
      {!mayRead && <Refused what="read this stream" needs={`${name.bucket}/${name.id}:read`} />}
      {[404, 410].includes(statusOf(error)) ? (
        <div class="sheet">
          <Notice title="There is no such stream">
            <p>It was deleted, has expired, or does not exist yet. It appears here once it does.</p>
          </Notice>
        </div>
      ) : (
        <ErrorText error={error} />
      )}
    </>
  )
}

const CHANGES = {
  replaced: "This stream was deleted and created again.",
  redacted: "Text in this stream was redacted.",
}

type Change = keyof typeof CHANGES

function changeBetween(earlier: string, current: string): Change | undefined {
  if (earlier === current) return undefined
  return withoutRevision(earlier) === withoutRevision(current) ? "redacted" : "replaced"
}

const parentOf = ({ bucket }: StreamName): [string, string] => [
  bucketPath(bucket),
  bucketLabel(bucket),
]

interface IncarnationProps {
  name: StreamName
  info: StreamInfo
  error: unknown
  /** What has happened to the stream since the view was opened. */
  change?: Change
}

/** After a redaction, all that has read the stream begins again. A draft stays. */
function Incarnation({ name, info, error, change }: IncarnationProps) {
  const permissions = usePermissions()
  const { incarnation } = info
  const reader = useMemo(
    () => new Reader(new Source(name, info), parameter("filter") ?? ""),
    [incarnation],
  )
  const extent = useMemo(() => new Extent(info), [info])
  useEffect(() => {
    const wanted = parameter(extent.isJson ? "record" : "offset") ?? ""
    const keepsPosition = /^\d{1,20}$/.test(wanted) && change !== "replaced"
    if (keepsPosition) reader.read(Math.min(Number(wanted), extent.last))
    else reader.follow()
    return () => reader.stop()
  }, [reader])
  const forksPath = info.has_forks && resourcePath(name, "forks")
  const forks = usePaged<ForkListing>(forksPath, { query: { limit: FORKS_ON_PAGE } })
  const subscription = parameter("subscription")
  const may = (action: Action) => permissions.onStream(action, name)
  const props: StreamProps = { info, extent, reader, source: reader.source, may }
  return (
    <>
      <div class="top">
        <Heading title={name.id} parent={parentOf(name)}>
          <Actions key={incarnation} {...props} />
        </Heading>
        <Facts {...props} />
        <p role="status">{change && CHANGES[change]}</p>
        {subscription && <CursorNotice name={{ subscription, stream: name }} />}
        <Timeline key={incarnation} {...props} forks={forks.data?.forks ?? []} />
      </div>
      <ErrorText error={error} />
      <div class="stream">
        {/* The panels come first, so that the keyboard need not pass each message. */}
        <div class="aside">
          <Write {...props} />
          <Fragment key={incarnation}>
            <SnapshotPanel {...props} />
            <Rule {...props} />
            <Attributes {...props} />
          </Fragment>
          <Forks page={forks} />
          <Producers {...props} />
        </div>
        <Messages key={incarnation} {...props} />
      </div>
    </>
  )
}

function Facts({ info, extent, reader }: StreamProps) {
  const { ttl_seconds: ttl, expires_at, source } = info
  const others = useMemo(() => info.live_readers - Number(reader.isWaiting), [info, reader])
  const rate = useRate(extent)
  return (
    <p class="facts">
      <b>{info.status}</b>
      <Name text={info.content_type} />
      <span>
        <b>{bytes(info.tail_offset - info.retained_offset)}</b>
        {extent.isJson && ` in ${extent.amount(extent.next - extent.first)}`}
      </span>
      <span>
        {extent.next > 0 ? `Last write ${ago(info.last_write_at_ms)}` : "Nothing written"}
      </span>
      {rate >= 5 && <span>{extent.amount(Math.round(rate))} a second</span>}
      {others > 0 && <span>{count(others, "other live reader")}</span>}
      {ttl !== null && <span>Deleted after {duration(ttl * 1000)} without use</span>}
      {expires_at && <span>Deleted on {dateTime(Date.parse(expires_at))}</span>}
      {source && (
        <span>
          Fork of <StreamLink path={source.path} />
        </span>
      )}
    </p>
  )
}

/** By how many positions a second the stream has grown between the last two polls. */
function useRate(extent: Extent): number {
  const last = useRef({ next: extent.next, at: performance.now() })
  return useMemo(() => {
    const [before, now] = [last.current, { next: extent.next, at: performance.now() }]
    last.current = now
    return ((now.next - before.next) * 1000) / Math.max(now.at - before.at, 1000)
  }, [extent])
}
