import type { StateDefinition } from "../state/definition.js"
import { type Change, isChange, isRecord, isReset, rowId } from "./events.js"

/** A row as snapshots store it: one event. */
interface Row extends Change {
  /** The value of the last change, if it lacks members of the merged `value`. */
  lastValue?: unknown
}

/**
 * The rows of a stream of the State Protocol, as StreamDB has them: a change is merged into its
 * row, and other messages are skipped. A handle with `snapshots` publishes them for
 * `snapshotFetch`.
 *
 * The state has one `insert` event for each row, in the order of the last changes. Its key is
 * `JSON.stringify([type, key])`. Its `value` is the merged row.
 *
 * @example
 * ```ts
 * import { stateProtocolRows } from "headwater-client/durable-streams"
 *
 * const rows = headwater.stream("/v1/stream/todos").state(stateProtocolRows, { snapshots: true })
 * for await (const { state } of rows.follow()) console.log(`${state.size} rows`)
 * ```
 */
export const stateProtocolRows: StateDefinition<
  unknown,
  Map<string, { type: string; key: string; value?: unknown; headers: Record<string, unknown> }>
> = {
  name: "state-protocol-rows",
  version: 1,
  initial: new Map(),
  fold(rows, message) {
    if (isChange(message)) applyChange(rows, message)
    else if (isReset(message)) rows.clear()
    return rows
  },
  encode: (rows) => [...rows.values()],
  decode: (inserts: Change[]) => new Map(inserts.map((insert) => [rowId(insert), insert])),
}

function applyChange(rows: Map<string, Row>, change: Change): void {
  const id = rowId(change)
  const before = rows.get(id)?.value
  // StreamDB shows the order of the last changes as `_seq`.
  rows.delete(id)
  if (change.headers.operation === "delete") return
  const after = change.value
  const value = isRecord(before) && isRecord(after) ? { ...before, ...after } : after
  // A row stands for many events, so no offset is its own.
  const { offset: _offset, ...headers } = change.headers
  const { type, key } = change
  const row: Row = { type, key, value, headers: { ...headers, operation: "insert" } }
  if (isRecord(value) && Object.keys(value).length > Object.keys(Object(after)).length) {
    row.lastValue = after
  }
  rows.set(id, row)
}

/** The events that give a reader its row, whether it merges changes or replaces the row. */
export function eventsOfRow(row: unknown): unknown[] {
  if (!isChange(row) || !("lastValue" in row)) return [row]
  const { lastValue, ...insert } = row
  const headers = { ...insert.headers, operation: "update" }
  return [insert, { ...insert, value: lastValue, headers }]
}
