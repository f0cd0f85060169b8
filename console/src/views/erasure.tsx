import { decode, parsePath, streamPath } from "../api/paths"
import { usePermissions } from "../api/permissions"
import { usePolled } from "../api/polling"
import { request } from "../api/session"
import type { ForkHold, ForkHolds, PurgeStatus } from "../api/types"
import { bytes, duration, number } from "../format"
import { Link } from "../router"
import { Dialog } from "../ui/controls"
import { type Column, Pairs, Panel, Table, Top } from "../ui/layout"
import { Alert, ErrorText, Name } from "../ui/text"
import { Refused } from "./refused"

const FORKS_SHOWN = 100

const FORK_COLUMNS: Column<ForkHold>[] = [
  { title: "Source", cell: (hold) => <Name text={decode(hold.path ?? "")} /> },
  { title: "Forks", cell: (hold) => <ForkLinks {...hold} /> },
  { title: "Is", cell: (hold) => (hold.deleted ? "deleted" : "in use") },
  { title: "Old snapshot", cell: (hold) => (hold.snapshot ? "kept" : "none") },
  { title: "Messages", class: "num", cell: (hold) => bytes(hold.bytes) },
]

function ForkLinks({ forks, has_more_forks }: ForkHold) {
  const link = (path: string) => (
    <li key={path}>
      <Link to={streamPath(parsePath(path))}>
        <Name text={decode(path)} />
      </Link>
    </li>
  )
  return (
    <ul>
      {forks.filter((path) => path !== null).map(link)}
      {has_more_forks && <li class="soft">and more</li>}
    </ul>
  )
}

export function Erasure() {
  const isAdmin = usePermissions().onServer("admin")
  const { data, error } = usePolled<PurgeStatus>(isAdmin && "/-/purge", { everyMs: 1000 })
  return (
    <>
      <Top title="Erasure">{isAdmin && <PurgeNow ageMs={data?.oldest_deletion_age_ms} />}</Top>
      {!isAdmin && <Refused what="erase deleted data" needs="*:admin" />}
      <ErrorText error={error} />
      {data && (
        <div class="sheet aside narrow-table">
          <State {...data} />
          <Forks />
        </div>
      )}
    </>
  )
}

function State(status: PurgeStatus) {
  const { oldest_deletion_age_ms: age, deadline_ms: deadline, failed_files: failed } = status
  const pairs = {
    "Oldest deletion": age === null ? "Nothing waits for a purge" : `${duration(age)} ago`,
    "Erased within": duration(deadline),
    Late: age !== null && age > deadline && <Alert text={`by ${duration(age - deadline)}`} />,
    Purge: phaseOf(status),
    "Damaged files": failed.length > 0 && <Alert text={failed.join(", ")} />,
  }
  return (
    <Panel title="Deleted data">
      <Pairs pairs={pairs} />
    </Panel>
  )
}

function phaseOf(status: PurgeStatus): string {
  const { done_bytes: done, total_bytes: total, store_keeps_ms: kept } = status
  const phases: Record<string, string> = {
    log: "Ends the log file",
    checkpoint: "Writes a checkpoint",
    rewrite: `Rewrites files: ${bytes(done ?? 0)} of ${bytes(total ?? 0)}`,
    remove: "Removes the replaced files",
    store: `The object store keeps replaced objects for restores: ${duration(kept ?? 0)} left`,
  }
  return phases[status.phase ?? ""] ?? (status.requested ? "Starts" : "None is running")
}

function Forks() {
  // Each poll looks at all streams.
  const { data, error } = usePolled<ForkHolds>("/-/purge/forks", {
    query: { limit: FORKS_SHOWN },
    everyMs: 30_000,
  })
  const more = data ? data.count - data.streams.length : 0
  return (
    <Panel title="Kept by forks">
      <ErrorText error={error} />
      {data?.count === 0 ? (
        <p>No fork keeps deleted data.</p>
      ) : (
        <Table columns={FORK_COLUMNS} rows={data?.streams} keyOf={(it) => it.path ?? ""} empty="" />
      )}
      {more > 0 && <p>And {number(more)} more.</p>}
    </Panel>
  )
}

const PurgeNow = ({ ageMs }: { ageMs?: number | null }) => (
  <Dialog
    opener="Purge now…"
    title="Erase all deleted data now?"
    confirm="Purge"
    isDangerous
    action={() => request("/-/purge", { method: "POST" })}
  >
    {typeof ageMs === "number" && (
      <p>This erases all that was deleted or discarded in the last {duration(ageMs)}.</p>
    )}
    <p>The server rewrites each file with deleted data. Earlier backups keep it.</p>
  </Dialog>
)
