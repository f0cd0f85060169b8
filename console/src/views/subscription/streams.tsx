/** The tables of a subscription's streams. */

import { justBefore } from "../../api/cursors"
import { subscriptionPath } from "../../api/paths"
import { type Paged, usePaged } from "../../api/polling"
import { getsDelay, isFailing, stallOf } from "../../api/stalls"
import type { LinkedStream, Subscription } from "../../api/types"
import { duration } from "../../format"
import { type Column, Pager, Panel, Table } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { SearchInput, useParameter } from "../search-input"
import { alarmText, backlogText, cursorText, lateMs, StreamAtCursor } from "./link"
import type { OpenSeek } from "./seek"

export const POLL_MS = 2000

interface Props {
  bucket: string
  page: Paged<Subscription>
  open: OpenSeek
}

function stateText(link: LinkedStream, { status }: Subscription) {
  if (isFailing(link)) return <span class="error">{stallOf(link)}</span>
  if (link.holder) return "running"
  if (stallOf(link) === "delayed") return "delayed"
  return status === "paused" ? "paused" : "waiting for a worker"
}

const leaseColumns = (pool: Subscription): Column<LinkedStream>[] => [
  { title: "State", cell: (it) => stateText(it, pool) },
  { title: "Worker", cell: (it) => (it.holder ? <Name text={it.holder} /> : "none") },
  {
    title: "Leased for",
    class: "num",
    cell: ({ leased_since }) =>
      leased_since && duration(Math.max(0, Date.now() - Date.parse(leased_since))),
  },
  { title: "Attempt", class: "num", cell: (it) => it.attempt },
]

function hasNoWorker({ streams, status, leased_streams, ...pool }: Subscription): boolean {
  const delayed = pool.next_attempt_at ? streams.filter(getsDelay).length : 0
  return pool.pending_streams > delayed && !leased_streams && status !== "paused"
}

/** The streams of a pool that are leased, have stalled or have a late alarm, the worst first. */
export function ActiveStreams(props: Props) {
  const pool = props.page.data
  if (!pool) return null
  const rows = pool.streams.toSorted(
    (a, b) => Number(isFailing(b)) - Number(isFailing(a)) || lateMs(b, pool) - lateMs(a, pool),
  )
  const empty = "No worker has a stream, no stream has stalled, and no alarm is late."
  return (
    <Panel title="Active streams">
      {hasNoWorker(pool) && (
        <p class="above">
          Streams are pending, but no worker has one. If this lasts, check that your workers are
          running.
        </p>
      )}
      <Streams {...props} rows={rows} details={leaseColumns(pool)} empty={empty} />
    </Panel>
  )
}

/** All streams that a subscription links, or those whose names begin with a text. */
export function AllStreams({ bucket, page: all, open }: Props) {
  const [text, setText] = useParameter("prefix")
  const prefix = text.trim()
  const path = prefix !== "" && !!all.data && subscriptionPath(bucket, all.data.id)
  const query = { after: justBefore(prefix) }
  const found = usePaged<Subscription>(path, { query, everyMs: POLL_MS })
  const page = prefix ? found : all
  // The listing goes on after the last match.
  const rows = page.data?.streams.filter((it) => it.path.startsWith(prefix))
  const next = rows?.length === page.data?.streams.length ? page.next : undefined
  const empty = prefix
    ? "It links no stream whose name begins like this."
    : "It links no stream yet."
  return (
    <Panel title="All streams">
      <search class="search row">
        <SearchInput label="Name begins with" value={text} onChange={setText} />
      </search>
      <ErrorText error={found.error} />
      <Streams bucket={bucket} page={{ ...page, next }} rows={rows} open={open} empty={empty} />
    </Panel>
  )
}

interface StreamsProps extends Props {
  rows?: LinkedStream[]
  /** Further columns, after the name. */
  details?: Column<LinkedStream>[]
  empty: string
}

function Streams({ bucket, page, rows, details = [], open, empty }: StreamsProps) {
  const { data } = page
  if (!data) return null
  const nameOf = ({ path: id }: LinkedStream) => ({ subscription: data.id, stream: { bucket, id } })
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
    ...(data.alarms ? [{ title: "Alarm", cell: (it: LinkedStream) => alarmText(it, data) }] : []),
    { title: "", cell: (it) => it.incarnation && replay(it) },
  ]
  return (
    <>
      <Table columns={columns} rows={rows} keyOf={(it) => it.path} empty={empty} />
      <Pager {...page} />
    </>
  )
}
