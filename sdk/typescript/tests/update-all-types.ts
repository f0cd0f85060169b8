// The types of `updateAll`, which state-update-all.test.mjs compiles.

import { type DecideAll, type StateHandle, updateAll } from "headwater-client"

type StockEvent = { type: "sold"; count: number } | { type: "stocked"; delivery: string }
declare const account: StateHandle<number, { cents: number }>
declare const item: StateHandle<StockEvent, number>
declare const items: StateHandle<StockEvent, number>[]

const { results } = await updateAll([account, item], ([{ cents }, count]) =>
  cents > 0 ? [[-cents], [{ type: "sold", count }]] : [],
)
results[0].state.cents satisfies number
results[1].events satisfies readonly StockEvent[]

await updateAll([account, item], () => [[-1], [{ type: "sold", count: 1 }]])
await updateAll([account, item], async ([, count]) => {
  if (count === 0) return []
  return [[-1], [{ type: "sold", count }]]
})
await updateAll(items, (counts) => counts.map((count) => [{ type: "sold", count }]))

const withKey = <H extends readonly StateHandle<StockEvent, number>[] | []>(
  handles: H,
  decide: DecideAll<H>,
) => updateAll(handles, decide, { key: "order-1" })
await withKey([item], ([count]) => [[{ type: "sold", count }]])

// @ts-expect-error: no event has this type.
await updateAll([account, item], () => [[-1], [{ type: "lost", count: 1 }]])
// @ts-expect-error: the lists are swapped.
await updateAll([account, item], () => [[{ type: "sold", count: 1 }], [-1]])
// @ts-expect-error: a list is missing.
await updateAll([account, item], () => [[-1]])
