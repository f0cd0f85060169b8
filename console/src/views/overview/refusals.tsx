/** The latest refused requests. A framework often shows only their status. */

import { useState } from "preact/hooks"
import { usePolled } from "../../api/polling"
import type { Refusals as RefusalList, RefusedRequest } from "../../api/types"
import { count, number, time } from "../../format"
import { type Column, Panel, Table } from "../../ui/layout"
import { Name } from "../../ui/text"

/** How many entries are shown until the user asks for all. */
const FIRST_ROWS = 5

const keyOf = (it: RefusedRequest) => `${it.code} ${it.method} ${it.path}`

const reason = (it: RefusedRequest) => (
  <>
    <div>{`${it.status} ${it.code}`}</div>
    <div class="soft">
      <Name text={it.detail} />
    </div>
  </>
)

const COLUMNS: Column<RefusedRequest>[] = [
  { title: "Request", cell: (it) => <Name text={`${it.method} ${it.path}`} /> },
  { title: "Response", cell: reason },
  { title: "Times", class: "num", cell: (it) => number(it.count) },
  { title: "Last", class: "num", cell: (it) => time(it.last_at_ms) },
]

export function Refusals() {
  const refusals = usePolled<RefusalList>("/-/refusals").data?.refusals
  const [showsAll, setShowsAll] = useState(false)
  if (!refusals?.length) return null
  const rows = showsAll ? refusals : refusals.slice(0, FIRST_ROWS)
  return (
    <div class="refusals">
      <Panel title="Latest refusals">
        <Table columns={COLUMNS} rows={rows} keyOf={keyOf} empty="" />
        {rows.length < refusals.length && (
          <button type="button" class="below" onClick={() => setShowsAll(true)}>
            Show {count(refusals.length - rows.length, "older refusal")}
          </button>
        )}
      </Panel>
    </div>
  )
}
