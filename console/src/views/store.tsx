import { usePermissions } from "../api/permissions"
import { usePolled } from "../api/polling"
import { statusOf } from "../api/session"
import type { Stats, Store } from "../api/types"
import { ago, bytes, count, dateTime, number } from "../format"
import { Command } from "../ui/clipboard"
import { Pairs, Panel, Top } from "../ui/layout"
import { Alert, ErrorText, Name } from "../ui/text"
import { Nodes } from "./nodes"
import { Refused } from "./refused"

const MODES = {
  durable: "Data is durable in the store before a write is acknowledged",
  replica: "Data is durable on the disk, and the store has a replica",
}

/** `health` is current also while a read of the store waits. */
export function ObjectStore({ health }: { health?: Stats["store"] }) {
  const isAdmin = usePermissions().onServer("admin")
  // Each poll costs requests to the store.
  const { data, error } = usePolled<Store>(isAdmin && "/-/store", { everyMs: 10_000 })
  return (
    <>
      <Top title="Object store" />
      {!isAdmin && <Refused what="see the object store" needs="*:admin" />}
      {statusOf(error) === 404 ? (
        <p class="sheet">This server has none. It runs without --durable-in and --replicate.</p>
      ) : (
        <ErrorText error={error} />
      )}
      {health && !data && !error && <p role="status">Reading the store…</p>}
      {data && <State {...data} lag_ms={health?.lag_ms ?? data.lag_ms} />}
      {!!data?.nodes?.length && <Nodes nodes={data.nodes} />}
    </>
  )
}

function State(store: Store) {
  const { restorable_from_ms: from, restorable_to_ms: to, missing_objects: missing } = store
  const pairs = {
    Store: <Name text={store.url} />,
    Mode: MODES[store.mode],
    Error: store.error && <Alert text={store.error} />,
    Owner: store.owner_url && <Name text={`${store.owner_url}, epoch ${store.epoch}`} />,
    "Last heartbeat": !!store.heartbeat_at_ms && ago(store.heartbeat_at_ms),
    Lag:
      store.lag_bytes + store.lag_ms > 0
        ? `${number(store.lag_ms / 1000)} s, ${bytes(store.lag_bytes)}`
        : "none",
    Lost: missing > 0 && <span class="error">{count(missing, "object")}</span>,
  }
  const url = `'${store.url.replaceAll("'", "'\\''")}'`
  return (
    <div class="sheet aside narrow-table">
      <Panel title="State">
        <Pairs pairs={pairs} />
      </Panel>
      <Panel title="Can be restored">
        {from !== null && to !== null ? (
          <>
            <Pairs pairs={{ From: dateTime(from), To: dateTime(to) }} />
            <Command
              text={`headwater restore ${url} restored --at ${new Date(to).toISOString()}`}
            />
            <p class="below">
              That brings back revoked keys and removed members too. Check the data with{" "}
              <code>serve --paused</code>, and then let a server start on it:
            </p>
            <Command text="headwater go-live restored" />
          </>
        ) : (
          <p>{store.error ? "Unknown." : "Only the newest state. The store has no times yet."}</p>
        )}
      </Panel>
    </div>
  )
}
