import type { Node } from "../api/types"
import { ago, number } from "../format"
import { type Column, Panel, Table } from "../ui/layout"
import { Name } from "../ui/text"

const onlyProxies = (node: Node) => node.role === "standby" && node.uplinks === 0

const role = (node: Node) => (
  <>
    <span class={node.role === "unresponsive" ? "error" : ""}>{node.role}</span>
    {onlyProxies(node) && [" ", <span class="error">(only proxies)</span>]}
  </>
)

const version = (node: Node) => (
  <>
    <Name text={node.version} />{" "}
    <span class="soft">
      <Name text={node.commit} />
    </span>
  </>
)

/** The last figures of an unresponsive node say nothing about the present. */
const load = (text: (node: Node) => string) => (node: Node) =>
  node.role === "unresponsive" ? "–" : text(node)

const COLUMNS: Column<Node>[] = [
  { title: "Node", cell: (it) => <Name text={it.url} /> },
  { title: "Role", class: "role", cell: role },
  { title: "Version", cell: version },
  { title: "Uplinks", class: "num", cell: load((it) => number(it.uplinks)) },
  { title: "Connections", class: "num", cell: load((it) => number(it.connections)) },
  { title: "Live readers", class: "num", cell: load((it) => number(it.live_readers)) },
  { title: "Requests/s", class: "num", cell: load((it) => number(it.requests_per_second)) },
  { title: "CPU", class: "num", cell: load((it) => `${number(it.cpu_percent)} %`) },
  { title: "Reported", class: "num", cell: (it) => ago(it.reported_at_ms) },
]

export const Nodes = ({ nodes }: { nodes: Node[] }) => (
  <div class="nodes narrow-table">
    <Panel title="Nodes">
      {/* After a crash and a restart, two nodes have the same URL. */}
      <Table columns={COLUMNS} rows={nodes} keyOf={(it) => it.url + it.reported_at_ms} empty="" />
      {nodes.some(onlyProxies) && (
        <p class="below">
          A standby without an uplink only proxies requests to the owner. If that lasts, the owner
          is older or their settings differ. The log of the standby says why.
        </p>
      )}
      <p class="below">Each node reports every 15 s. A CPU of 100 % is one core.</p>
    </Panel>
  </div>
)
