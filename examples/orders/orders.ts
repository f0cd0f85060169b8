// The write side: one stream for each order. Runs in browsers and in Node.js.

import type { StateDefinition, Stream } from "headwater-client"

export type Step = "paid" | "shipped" | "cancelled"
export type Status = "placed" | Step
export type OrderEvent = { type: "placed"; item: string; cents: number } | { type: Step }

export const NEXT_STEPS: Record<Status, Step[]> = {
  placed: ["paid", "cancelled"],
  paid: ["shipped"],
  shipped: [],
  cancelled: [],
}

export async function place(order: Stream<OrderEvent>, item: string, cents: number) {
  await order.create({ inheritRule: false })
  await order.append([{ type: "placed", item, cents }], { expectRecord: 0, key: "placed" })
}

const orderStatus: StateDefinition<OrderEvent, Status | null> = {
  name: "order-status",
  version: 1,
  immutable: true,
  initial: null,
  fold: (_status, event) => event.type,
}

/** Returns false if the order's status does not allow the step. */
export async function advance(order: Stream<OrderEvent>, step: Step) {
  const { events } = await order
    .state(orderStatus)
    .update((status) => (status && NEXT_STEPS[status].includes(step) ? [{ type: step }] : []))
  return events.length > 0
}
