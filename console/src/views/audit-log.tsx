import { useState } from "preact/hooks"
import { bucketLabel, NO_BUCKET, parsePath } from "../api/paths"
import { usePermissions } from "../api/permissions"
import { usePaged } from "../api/polling"
import type { AuditLog as AuditPage, AuditRecord } from "../api/types"
import { dateTime } from "../format"
import { parameter, setParameters } from "../router"
import { type Column, Pager, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { Refused } from "./refused"

const FILTER_LABEL = "Bucket, or bucket/stream"

export function AuditLog() {
  const [filter, setFilter] = useState(parameter("of") ?? "")
  function search(event: SubmitEvent) {
    event.preventDefault()
    const of = String(new FormData(event.currentTarget as HTMLFormElement).get("of")).trim()
    setFilter(of)
    setParameters({ of })
  }
  const isAdmin = usePermissions().onServer("admin")
  return (
    <>
      <Top title="Audit log">
        {isAdmin && (
          <form class="row" onSubmit={search}>
            <input
              type="search"
              name="of"
              size={24}
              aria-label={FILTER_LABEL}
              placeholder={FILTER_LABEL}
              autocomplete="off"
              defaultValue={filter}
            />
            <button type="submit">Search</button>
          </form>
        )}
      </Top>
      {isAdmin ? <Records of={filter} /> : <Refused what="read the audit log" needs="*:admin" />}
    </>
  )
}

function Records({ of }: { of: string }) {
  // The name is plain text, so its percent signs must survive the decoding of a path.
  const { bucket, id } = parsePath(`/${of.replace(/^\//, "").replaceAll("%", "%25")}`)
  const query = { order: "newest", bucket: bucket || undefined, stream: id || undefined }
  const page = usePaged<AuditPage>("/-/audit-log", { query })
  return (
    <>
      <ErrorText error={page.error} />
      <Table
        columns={COLUMNS}
        rows={page.data?.records}
        keyOf={(it) => String(it.seq)}
        empty={page.next ? "No records on this page. The next one has older ones." : "No records."}
      />
      <Pager {...page} />
      <p class="below">
        Records have a digest in place of the name of a stream. Search for the name to find them.
      </p>
    </>
  )
}

/** Each word is isolated, so that a right-to-left label does not move its neighbours. */
const words = (...all: unknown[]) =>
  all
    .filter((word) => word !== undefined && word !== null && word !== "")
    .map((word, index) => [index > 0 && " ", <Name text={String(word)} />])

function target({ bucket_id = NO_BUCKET, stream_digest: digest, subscription_id }: AuditRecord) {
  const place = digest ? `${bucketLabel(bucket_id)}/#${digest.slice(0, 8)}` : bucket_id
  return words(place, subscription_id)
}

const outcome = (it: AuditRecord) => (
  <span class={it.outcome === "applied" ? undefined : "error"}>{words(it.outcome, it.code)}</span>
)

const details = (it: AuditRecord) =>
  Object.entries({ ...it.details, request_id: it.request_id }).map(
    ([name, value]) =>
      value !== undefined && (
        <div key={name}>
          <span class="soft">{name}</span> {words(...[value ?? "default"].flat())}
        </div>
      ),
  )

const COLUMNS: Column<AuditRecord>[] = [
  { title: "Time", cell: (it) => dateTime(Date.parse(it.time)) },
  { title: "Action", cell: (it) => it.action },
  { title: "Outcome", class: "words", cell: outcome },
  { title: "Target", cell: target },
  {
    title: "Credential",
    cell: ({ credential: it }) => words(it.type, it.key_id, it.label, it.subject),
  },
  { title: "Address", cell: (it) => it.address },
  { title: "Details", cell: details },
]
