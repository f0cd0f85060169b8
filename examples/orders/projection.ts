// The read side: a table of all orders, and the offsets up to which it is complete.

import type { Bucket, ConnectionState, Position } from "headwater-client"
import type { OrderEvent, Status } from "./orders"

export type Row = { item: string; cents: number; status: Status }
export type View = {
  orders: Record<string, Row>
  revenue: number
  positions: Record<string, Position>
}

export const emptyView = (): View => ({ orders: {}, revenue: 0, positions: {} })

function apply(view: View, id: string, event: OrderEvent) {
  const row = view.orders[id]
  if (event.type === "placed") {
    view.orders[id] = { item: event.item, cents: event.cents, status: "placed" }
  } else if (row) {
    row.status = event.type
    if (event.type === "paid") view.revenue += row.cents
  }
}

function remove(view: View, id: string) {
  const row = view.orders[id]
  if (row?.status === "paid" || row?.status === "shipped") view.revenue -= row.cents
  delete view.orders[id]
  delete view.positions[id]
}

/**
 * `save` must replace the whole view, with its positions, in one transaction. Each event then counts
 * once, even while two copies run. To save single rows, compare positions as projection.py does.
 */
export async function project(
  bucket: Bucket,
  view: View,
  save: (view: View) => void | Promise<void>,
  onState?: (state: ConnectionState) => void,
) {
  const options = { prefix: "order-", positions: view.positions, deletions: true, onState }
  for await (const batch of bucket.follow<OrderEvent>(options)) {
    const { id, messages, offset, incarnation, replaced, deleted } = batch
    if (replaced || deleted) remove(view, id)
    for (const event of messages) apply(view, id, event)
    if (!deleted) view.positions[id] = { offset, incarnation }
    await save(view)
  }
}
