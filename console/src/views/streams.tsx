/** The streams of a bucket, a page at a time. */

import { useState } from "preact/hooks"
import { bucketLabel, listingPath, streamPath, usagePath } from "../api/paths"
import { usePermissions } from "../api/permissions"
import { usePaged } from "../api/polling"
import { request } from "../api/session"
import type { StreamEntry } from "../api/types"
import { ago, bytes, clamp, DAY, HOUR } from "../format"
import { Link, navigate, parameter, setParameters } from "../router"
import { Choice, Dialog, type Fields, SelectField, TextField } from "../ui/controls"
import { type Column, Pager, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { PrefixInput, usePrefix } from "./prefix"
import { Refused } from "./refused"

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

const idOf = (entry: StreamEntry) => entry.stream_id ?? entry.path ?? ""

export function Streams({ bucket }: { bucket: string }) {
  const may = usePermissions()
  const readable = may.prefixes("read", bucket)
  const [prefix, setPrefix] = usePrefix(readable[0])
  const [order, setOrder] = useState(parameter("order") === "last_write" ? "last_write" : undefined)
  const mayList = readable.some((allowed) => prefix.startsWith(allowed))
  const options = { query: { prefix, order } }
  const page = usePaged<{ streams: StreamEntry[] }>(mayList && listingPath(bucket), options)
  function sort(order?: string) {
    setOrder(order)
    setParameters({ order })
  }
  const link = (entry: StreamEntry) => (
    <Link to={streamPath({ bucket, id: idOf(entry) })}>
      <Name text={idOf(entry)} />
    </Link>
  )
  const columns: Column<StreamEntry>[] = [
    { title: "Stream", cell: link },
    { title: "Timeline", cell: (it) => <Strip {...it} /> },
    { title: "Kept", class: "num", cell: (it) => bytes(it.tail_offset - it.retained_offset) },
    { title: "State", class: "wide", cell: (it) => it.status.toLowerCase() },
    { title: "Type", class: "wide", cell: (it) => <Name text={it.content_type} /> },
    { title: "Last write", class: "num wide", cell: (it) => ago(it.last_write_at_ms) },
  ]
  const empty = prefix ? "No stream has a name that begins like this." : "No streams yet."
  const orders = { "By name": undefined, "By last write": "last_write" }
  return (
    <>
      <Top title={bucketLabel(bucket)} parent={["/-/buckets", "Buckets"]}>
        {bucket && readable.includes("") && <Link to={usagePath(bucket)}>Usage and limits</Link>}
        <PrefixInput value={prefix} onChange={setPrefix} />
        <Choice label="Order" options={orders} value={order} onChange={sort} />
        {may.prefixes("create", bucket).length > 0 && <NewStream bucket={bucket} />}
      </Top>
      {!mayList && <Refused what="list these streams" needs={`${bucket}/${prefix}*:read`} />}
      <ErrorText error={page.error} />
      <Table columns={columns} rows={page.data?.streams} keyOf={idOf} empty={empty} />
      <Pager {...page} />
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
    await request(path, { method: "PUT", headers })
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
