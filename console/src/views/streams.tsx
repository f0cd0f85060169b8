/** The streams of a bucket, a page at a time. */

import { createStream } from "../api/create"
import { bucketLabel, listingPath, streamPath, usagePath } from "../api/paths"
import { usePermissions } from "../api/permissions"
import { usePaged } from "../api/polling"
import { type Found, idOf, titleOf, useSearch } from "../api/search"
import type { StreamEntry, StreamListing } from "../api/types"
import { ago, bytes, clamp, count, DAY, HOUR } from "../format"
import { Link, navigate } from "../router"
import { Choice, Dialog, type Fields, SelectField, TextField } from "../ui/controls"
import { type Column, Pager, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { Refused } from "./refused"
import { SearchInput, useParameter } from "./search-input"

const TYPES = {
  "JSON messages": "application/json",
  Text: "text/plain; charset=utf-8",
  Bytes: "application/octet-stream",
}

const TTLS = {
  never: "",
  "after an hour without use": HOUR,
  "after a day without use": DAY,
  "after 30 days without use": 30 * DAY,
}

const ORDERS = { "By name": "", "By last write": "last_write", "By size": "size" }

/** Longer titles are cut off. */
const TITLE_CHARS_MAX = 100

function shortTitle(entry: StreamEntry): string {
  const characters = [...titleOf(entry)]
  const end = characters.length > TITLE_CHARS_MAX ? "…" : ""
  return characters.slice(0, TITLE_CHARS_MAX).join("") + end
}

export function Streams({ bucket }: { bucket: string }) {
  const may = usePermissions()
  const readable = may.prefixes("read", bucket)
  const [prefix, setPrefix] = useParameter("prefix", readable[0])
  const [typed, setTyped] = useParameter("contains")
  const contains = typed.trim()
  const [attr, setAttr] = useParameter("attr")
  const [order, setOrder] = useParameter("order")
  const mayList = readable.some((allowed) => prefix.startsWith(allowed))
  const [path, isSearch] = [mayList && listingPath(bucket), Boolean(contains || attr)]
  const query = { prefix, order: order || undefined, attrs: "true" }
  const page = usePaged<StreamListing>(!isSearch && path, { query })
  const found = useSearch(isSearch && path, { ...query, contains, attr })
  const link = (entry: StreamEntry) => (
    <>
      <Link to={streamPath({ bucket, id: idOf(entry) })}>
        <Name text={idOf(entry)} />
      </Link>
      {titleOf(entry) && (
        <div class="stream-title">
          <Name text={shortTitle(entry)} />
        </div>
      )}
    </>
  )
  const columns: Column<StreamEntry>[] = [
    { title: "Stream", cell: link },
    { title: "Timeline", cell: (it) => <Strip {...it} /> },
    { title: "Kept", class: "num", cell: (it) => bytes(it.tail_offset - it.retained_offset) },
    { title: "State", cell: (it) => it.status.toLowerCase() },
    { title: "Type", cell: (it) => <Name text={it.content_type} /> },
    { title: "Last write", class: "num", cell: (it) => ago(it.last_write_at_ms) },
  ]
  const empty = prefix ? "No stream has a name that begins like this." : "No streams yet."
  return (
    <>
      <Top title={bucketLabel(bucket)} parent={["/-/buckets", "Buckets"]}>
        {bucket && readable.includes("") && <Link to={usagePath(bucket)}>Usage and limits</Link>}
        {may.prefixes("create", bucket).length > 0 && <NewStream bucket={bucket} />}
      </Top>
      <search class="search row">
        <SearchInput label="Title or name contains" value={typed} onChange={setTyped} />
        <SearchInput label="Name begins with" value={prefix} onChange={setPrefix} />
        <SearchInput label="Attribute: name=value" value={attr} onChange={setAttr} />
        <Choice label="Order" options={ORDERS} value={order} onChange={setOrder} />
      </search>
      {!mayList && <Refused what="list these streams" needs={`${bucket}/${prefix}*:read`} />}
      {mayList && isSearch ? (
        <Results columns={columns} {...found} />
      ) : (
        <>
          <ErrorText error={page.error} />
          <Table columns={columns} rows={page.data?.streams} keyOf={idOf} empty={empty} />
          <Pager {...page} />
        </>
      )}
    </>
  )
}

function Results({
  columns,
  streams,
  isSearching,
  error,
  more,
}: Found & { columns: Column<StreamEntry>[] }) {
  const rows = streams.length > 0 || !(isSearching || error) ? streams : undefined
  const result = `${count(streams.length, "stream")} found${more ? " so far" : ""}.`
  return (
    <>
      <ErrorText error={error} />
      <Table
        columns={columns}
        rows={rows}
        keyOf={idOf}
        empty="No stream matches. To search another attribute than the title, enter its whole value under “Attribute”."
      />
      <div class="row below">
        <span role="status">{isSearching ? "Searching…" : result}</span>
        {more && (
          <button type="button" onClick={more}>
            Search further
          </button>
        )}
      </div>
    </>
  )
}

/** A small timeline, whose length grows with the logarithm of the kept bytes. */
function Strip({
  tail_offset: tail,
  retained_offset: first,
  snapshot_offset,
  status,
}: StreamEntry) {
  const width = tail > first ? 8 + 14 * Math.log10(1 + tail - first) : 0
  const hasSnapshot = snapshot_offset !== null
  const covered = hasSnapshot ? clamp((snapshot_offset - first) / (tail - first || 1), 0, 1) : 0
  const facts = [first > 0 && "beginning discarded", hasSnapshot && "has a snapshot", status]
  return (
    <span class="strip" role="img" aria-label={facts.filter(Boolean).join(", ")}>
      {first > 0 && <i class="discarded" style={{ width: "18px" }} />}
      {hasSnapshot && <i class="covered" style={{ width: `${width * covered}px` }} />}
      <i style={{ width: `${width * (1 - covered)}px` }} />
      <i class={status === "Open" ? "end" : "stop"} />
    </span>
  )
}

export function NewStream({ bucket }: { bucket: string }) {
  const [prefix] = usePermissions().prefixes("create", bucket)
  async function create(field: Fields) {
    const path = streamPath({ bucket, id: field("name") })
    const headers = { "content-type": field("type"), "stream-ttl": field("ttl") || undefined }
    await createStream(path, headers)
    navigate(path)
  }
  return (
    <Dialog
      opener="New stream"
      class="main"
      title="New stream"
      confirm="Create stream"
      action={create}
    >
      <TextField label="Name" name="name" initial={prefix} />
      <SelectField label="Holds" name="type" options={TYPES} />
      <SelectField label="Delete it" name="ttl" options={TTLS} />
    </Dialog>
  )
}
