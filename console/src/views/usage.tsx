/** The usage of a bucket against its limits. */

import { bucketPath, limitsPath, usagePath } from "../api/paths"
import { usePermissions } from "../api/permissions"
import { usePolled } from "../api/polling"
import { sendJson } from "../api/session"
import type { Usage as BucketUsage, DefaultLimits, Limits } from "../api/types"
import { bytes, dateTime, number } from "../format"
import { Dialog, type Fields, TextField } from "../ui/controls"
import { type Column, Table, Top } from "../ui/layout"
import { ErrorText } from "../ui/text"
import { Refused } from "./refused"

interface Row {
  name: keyof DefaultLimits
  title: string
  used?: "streams" | "stored_bytes" | "live_readers" | "subscriptions"
}

const ROWS: Row[] = [
  { name: "max_streams", title: "Streams", used: "streams" },
  { name: "max_bytes", title: "Stored bytes", used: "stored_bytes" },
  { name: "max_live_readers", title: "Live readers", used: "live_readers" },
  { name: "max_subscriptions", title: "Subscriptions", used: "subscriptions" },
  { name: "max_request_rate", title: "Requests a second" },
  { name: "max_request_burst", title: "Request burst" },
]

const format = ({ name }: Row, value: number) => (name === "max_bytes" ? bytes : number)(value)

/** The value that applies without one of the bucket, in words. */
function defaultText(row: Row, limits: Limits): string {
  const rate = limits.max_request_rate
  if (row.name === "max_request_burst" && rate !== null) return number(rate)
  const value = limits.defaults[row.name]
  return value === null ? "none" : `${format(row, value)}${row.used ? "" : " for each client"}`
}

export function Usage({ bucket }: { bucket: string }) {
  const may = usePermissions()
  const mayRead = may.prefixes("read", bucket).includes("")
  const usage = usePolled<BucketUsage>(mayRead && usagePath(bucket))
  const limits = usePolled<Limits>(mayRead && limitsPath(bucket))
  return (
    <>
      <Top title="Usage and limits" parent={[bucketPath(bucket), bucket]}>
        {limits.data && may.onServer("admin") && <EditLimits {...limits.data} />}
      </Top>
      {!mayRead && <Refused what="see the usage of this bucket" needs={`${bucket}:read`} />}
      <ErrorText error={usage.error ?? limits.error} />
      {usage.data && limits.data && <Figures usage={usage.data} limits={limits.data} />}
    </>
  )
}

function Figures({ usage, limits }: { usage: BucketUsage; limits: Limits }) {
  function limit(row: Row) {
    const own = limits[row.name]
    return own === null ? `${defaultText(row, limits)} (default)` : format(row, own)
  }
  function share({ name, used }: Row) {
    const max = limits[name] ?? limits.defaults[name]
    if (!used || max === null) return null
    if (usage[used] >= max) return <span class="error">limit reached</span>
    return `${Math.floor((100 * usage[used]) / max)} %`
  }
  const columns: Column<Row>[] = [
    { title: "Resource", cell: (row) => row.title },
    { title: "Used", class: "num", cell: (row) => row.used && format(row, usage[row.used]) },
    { title: "Limit", class: "num", cell: limit },
    { title: "Share", class: "num", cell: share },
  ]
  return (
    <>
      <div class="narrow-table">
        <Table columns={columns} rows={ROWS} keyOf={(row) => row.name} empty="" />
      </div>
      <p class="below">
        {bytes(usage.appended_bytes)} appended and {bytes(usage.read_bytes)} read since{" "}
        {dateTime(usage.created_at_ms)}.
      </p>
    </>
  )
}

function EditLimits(limits: Limits) {
  /** Sends only the edited fields, so that it keeps what another operator changes meanwhile. */
  function save(field: Fields) {
    const changes = ROWS.flatMap(({ name, title }) => {
      const text = field(name).trim()
      if (!/^\d*$/.test(text)) throw new Error(`${title} must be a whole number, or empty.`)
      const value = text ? Number(text) : null
      return value === limits[name] ? [] : [[name, value]]
    })
    return sendJson("PATCH", limitsPath(limits.bucket_id), Object.fromEntries(changes))
  }
  return (
    <Dialog
      opener="Edit limits…"
      class="main"
      title={`Limits of ${limits.bucket_id}`}
      confirm="Save limits"
      action={save}
    >
      <p>An empty field means the default.</p>
      {ROWS.map(({ name, title }) => (
        <TextField
          key={name}
          label={title}
          name={name}
          initial={`${limits[name] ?? ""}`}
          isOptional
        />
      ))}
    </Dialog>
  )
}
