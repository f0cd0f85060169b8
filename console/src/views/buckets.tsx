import { BASE_PATH, bucketLabel, bucketPath, encode, streamPath } from "../api/paths"
import { type Scope, usePermissions } from "../api/permissions"
import { usePaged } from "../api/polling"
import { request } from "../api/session"
import type { Bucket, BucketListing } from "../api/types"
import { bytes, count, date, number } from "../format"
import { Link } from "../router"
import { Dialog, TextField } from "../ui/controls"
import { type Column, Pager, Table, Top } from "../ui/layout"
import { ErrorText, Name } from "../ui/text"
import { SearchInput, useParameter } from "./search-input"

export function Buckets() {
  return usePermissions().onServer("read") ? <AllBuckets /> : <ReadableScopes />
}

function AllBuckets() {
  const may = usePermissions()
  const [prefix, setPrefix] = useParameter("prefix")
  const options = { query: { prefix: prefix.trim(), bytes: true }, everyMs: 10_000 }
  const page = usePaged<BucketListing>("/-/buckets", options)
  const columns: Column<Bucket>[] = [
    { title: "Bucket", cell: (it) => <Link to={bucketPath(it.bucket_id)}>{it.bucket_id}</Link> },
    { title: "Streams", class: "num", cell: (it) => number(it.streams) },
    { title: "Holds", class: "num", cell: (it) => bytes(it.bytes ?? 0) },
    { title: "Rule of new streams", cell: (it) => it.retention_rule ?? "none" },
    { title: "Created", cell: (it) => date(it.created_at_ms) },
    { title: "", cell: (it) => may.onBucket("admin", it.bucket_id) && <DeleteBucket {...it} /> },
  ]
  const empty = prefix ? "No bucket has a name that begins like this." : "No buckets yet."
  return (
    <>
      <Top title="Buckets">
        <SearchInput label="Name begins with" value={prefix} onChange={setPrefix} />
        {may.onServer("admin") && <NewBucket />}
      </Top>
      <ErrorText error={page.error} />
      <div class="narrow-table">
        <Table
          columns={columns}
          rows={page.data?.buckets}
          keyOf={(it) => it.bucket_id}
          empty={empty}
        />
      </div>
      <Pager {...page} />
      <p class="below">
        Streams that other Durable Streams clients create are in no bucket. They are under{" "}
        <Link to={BASE_PATH}>{BASE_PATH}</Link>.
      </p>
    </>
  )
}

/** For a credential that may not list the buckets. */
function ReadableScopes() {
  const address = (scope: Scope) =>
    scope.kind === "stream"
      ? streamPath(scope)
      : bucketPath(scope.bucket) + (scope.id && `?prefix=${encode(scope.id)}`)
  const label = ({ kind, bucket, id }: Scope) =>
    kind === "bucket" ? bucket : `${bucketLabel(bucket)}/${id}${kind === "prefix" ? "*" : ""}`
  const link = (scope: Scope) => (
    <Link to={address(scope)}>
      <Name text={label(scope)} />
    </Link>
  )
  const columns: Column<Scope>[] = [
    { title: "You may read", cell: link },
    { title: "Actions of the scope", cell: (scope) => scope.actions.join(", ") },
  ]
  const rows = usePermissions().scopes("read")
  return (
    <>
      <Top title="Buckets" />
      <div class="narrow-table">
        <Table
          columns={columns}
          rows={rows}
          keyOf={JSON.stringify}
          empty="Your key may read no stream."
        />
      </div>
    </>
  )
}

const NewBucket = () => (
  <Dialog
    opener="New bucket"
    class="main"
    title="New bucket"
    confirm="Create bucket"
    action={(field) => request(`/${encode(field("name"))}`, { method: "PUT" })}
  >
    <TextField label="Name" name="name" hint="4 to 64 of a–z, 0–9, _ and -" />
  </Dialog>
)

const DeleteBucket = ({ bucket_id, subscriptions = 0 }: Bucket) => (
  <Dialog
    opener="Delete…"
    class="plain"
    title={`Delete ${bucket_id}?`}
    confirm="Delete bucket"
    isDangerous
    action={() => request(bucketPath(bucket_id), { method: "DELETE" })}
  >
    <p>
      Only an empty bucket can be deleted. Keys lose their scopes for it.
      {subscriptions > 0 && ` This also deletes its ${count(subscriptions, "subscription")}.`}
    </p>
  </Dialog>
)
