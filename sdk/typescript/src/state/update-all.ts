/** One command on the states of several streams. */

import type { Decision, Updated, UpdateOptions } from "./command.js"
import { StateHandle } from "./handle.js"

/** The server's limit for one request. */
const MAX_STREAMS = 1000

/**
 * Gets the state of each handle in `H`, and returns at least one event for each. It refuses the
 * command with `[]`, or by throwing.
 */
export type DecideAll<H extends readonly unknown[]> = [
  (
    states: { -readonly [I in keyof H]: H[I] extends StateHandle<infer _, infer S> ? S : never },
  ) => EventsForAll<H> | Promise<EventsForAll<H>>,
  // The index waits until `H` is inferred. Otherwise an event's `type: "sold"` would widen to
  // `string`. `NoInfer` does the same, but needs TypeScript 5.4.
][H extends unknown ? 0 : never]

/** A list of events for each handle in `H`, or `[]`. */
export type EventsForAll<H extends readonly unknown[]> =
  | { readonly [I in keyof H]: H[I] extends StateHandle<infer T, infer _> ? readonly T[] : never }
  | readonly []

/** The result of `updateAll` for the handles `H`. */
export interface UpdatedAll<H extends readonly unknown[]> {
  /**
   * For each handle, what its `update` would return. A refused command has no `events`, and a
   * duplicate has them only for the first handle.
   */
  results: {
    -readonly [I in keyof H]: H[I] extends StateHandle<infer T, infer S> ? Updated<T, S> : never
  }
  /** The `key` was stored already: by an earlier update, or by an attempt whose response was lost. */
  duplicate: boolean
}

/**
 * Like a handle's `update`, for several streams of one bucket: it stores the events for all of them
 * or for none, and only if each state that `decide` saw is still current. The stream of the first
 * handle keeps the `key`.
 *
 * @example
 * ```ts
 * import { updateAll } from "headwater-client"
 *
 * const fold = (sum: number, cents: number) => sum + cents
 * const account = bucket.states({ name: "balance", version: 1, initial: 0, fold })
 * await updateAll(
 *   [account("payer-1"), account("shop-1")],
 *   ([balance]) => {
 *     if (balance < 80) throw new Error("no funds")
 *     return [[-80], [80]]
 *   },
 *   { key: "invoice-7" },
 * )
 * ```
 * @throws `TypeError` unless the handles are of one client, one bucket, one lease and different
 * streams, or if `decide` returns events for only some of them.
 */
// biome-ignore lint/suspicious/noExplicitAny: each handle has its own events and state.
export async function updateAll<H extends readonly StateHandle<any, any>[] | []>(
  handles: H,
  decide: DecideAll<H>,
  options: UpdateOptions = {},
): Promise<UpdatedAll<H>> {
  const checked = checkedHandles(handles)
  const decision: Decision<unknown, unknown> = async (copies) =>
    checkedEvents(await decide(copies() as Parameters<DecideAll<H>>[0]), checked)
  const results = await StateHandle.run(checked, decision, options)
  const duplicate = results.some((result) => result.duplicate)
  return { results: results as UpdatedAll<H>["results"], duplicate }
}

type AnyHandle = StateHandle<unknown, unknown>

/** Returns a copy, which the caller cannot change during the call. */
function checkedHandles(handles: readonly AnyHandle[]): AnyHandle[] {
  const copy = Array.isArray(handles) ? [...handles] : []
  const areHandles = copy.every((handle) => handle instanceof StateHandle)
  if (!areHandles || copy.length === 0 || copy.length > MAX_STREAMS) {
    throw new TypeError(`updateAll takes an array of 1 to ${MAX_STREAMS} state handles`)
  }
  const first = (copy[0] as AnyHandle).endpoint
  const names = new Set<string>()
  for (const { endpoint } of copy) {
    const { name, scope } = endpoint.path
    if (endpoint.connection.root !== first.connection.root) {
      throw new TypeError("the handles of updateAll must come from one client")
    }
    if (endpoint.connection.lease !== first.connection.lease) {
      throw new TypeError("the handles of updateAll must all have the same lease, or none")
    }
    if (scope !== first.path.scope) {
      throw new TypeError(`${first.path.name} and ${name} are not in one bucket`)
    }
    if (names.has(name)) throw new TypeError(`updateAll has got ${name} twice`)
    names.add(name)
  }
  return copy
}

/** The server checks only the streams that get an event. */
function checkedEvents(lists: unknown, handles: AnyHandle[]): unknown[][] {
  const areLists = Array.isArray(lists) && [...lists].every(Array.isArray)
  if (!areLists || ![0, handles.length].includes(lists.length)) {
    throw new TypeError(`decide returns an array of events for each of ${handles.length} handles`)
  }
  if (lists.every((events) => events.length === 0)) return []
  const without = handles.find((_, index) => lists[index].length === 0)
  if (without) {
    const rule = "return events for each stream or for none"
    throw new TypeError(`decide has returned no event for ${without.endpoint.path.name}: ${rule}`)
  }
  return lists
}
