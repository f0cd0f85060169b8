/** An application's definition of a state, and the snapshots of that state. */

import { parseJson, utf8 } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { HeadwaterError } from "../errors.js"
import type { Bytes } from "../frames.js"
import { toJson } from "../json.js"
import { tagOf } from "../kinds.js"
import type { Reducer, StateOrigin } from "./fold.js"
import { detacherOf } from "./initial.js"
import { explainOwner, type Label, labelOf, parseLabel, SNAPSHOT_TYPE_HEADER } from "./label.js"
import { nameOf, requireValidDefinition } from "./validation.js"
import { clone, findDifference } from "./values.js"

// biome-ignore lint/suspicious/noExplicitAny: as from `JSON.parse`
type Json = any

/**
 * How events of type `T` add up to a state `S`. If `initial` is a function, the type is
 * `StateDefinition<T, S, () => S>`.
 *
 * @example
 * ```ts
 * const account = bucket.stream<{ cents: number }>("account-1").state({
 *   name: "balance",
 *   version: 1,
 *   immutable: true,
 *   initial: { cents: 0 },
 *   fold: (state, event) => ({ cents: state.cents + event.cents }),
 * })
 * console.log((await account.load()).state.cents)
 * ```
 */
export interface StateDefinition<T, S, Initial = S> {
  /** Snapshots carry this name, so that no other definition starts from them. Never change it. */
  name: string
  /** A whole number from 1. Raise it when `fold` or the shape of the state changes. */
  version: number
  /**
   * Says that no code changes a state in place: neither `fold`, `decide` and `encode`, nor the
   * code that gets a result. The handle then makes no copies.
   */
  immutable?: boolean
  /** The state of an empty stream, or a function that returns it. */
  initial: Initial
  /**
   * Returns the next state, even for an unknown event. It can run twice for one event.
   * Without `immutable`, it may change its argument. If it returns nothing, the call throws a
   * `TypeError`, so use `null` for an empty state.
   */
  fold(state: S, event: T): S
  /**
   * Converts snapshots of other versions. Without an entry, the whole stream is folded.
   * A snapshot from `publishSnapshot` has version 0, and comes as a `Uint8Array` if it is not JSON.
   */
  migrate?: Record<number, (json: Json) => S>
  /** Turns a state with maps, sets, dates or classes into a JSON value, for snapshots. */
  encode?(state: S): unknown
  /** Reverses `encode`. */
  decode?(json: Json): S
  /**
   * A summary of the state, for listings. Each update stores it as attributes of the stream, in one
   * step with its events. Other attributes stay, and null or undefined removes one. If it throws,
   * nothing is stored. It needs the action `create`, and the route `/-/append`.
   *
   * @example
   * ```ts
   * const job = bucket.states({
   *   name: "job",
   *   version: 1,
   *   initial: "new",
   *   fold: (_, status: string) => status,
   *   attrs: (status) => ({ status }),
   * })
   * await job("job-1").update(() => ["failed"])
   * for await (const { id } of bucket.list({ attr: "status=failed" })) console.log(id)
   * ```
   */
  attrs?(state: S): object
}

/** A definition whose `initial` is a state or a function. */
export type AnyStateDefinition<T, S> = StateDefinition<T, S, S | (() => S)>

const same = <S>(state: S): S => state

function refusePromise<S>(state: S, source: string): S {
  if (typeof (state as PromiseLike<unknown> | undefined)?.then !== "function") return state
  throw new TypeError(`${source} has returned a promise: it cannot be asynchronous`)
}

const copierOf = ({ immutable }: { immutable?: boolean }): typeof same =>
  immutable === true ? same : clone

export function originOf<T, S>(
  { path }: Endpoint<T>,
  definition: AnyStateDefinition<T, S>,
): StateOrigin {
  return { stream: path.name, name: nameOf(definition), version: definition.version }
}

export function reducerOf<T, S>(definition: AnyStateDefinition<T, S>): Reducer<T, S> {
  requireValidDefinition(definition)
  const { initial } = definition
  const label = labelOf(definition)
  const copy = copierOf(definition)
  const isFactory = typeof initial === "function"
  const initialState = () => (isFactory ? (initial as () => S).call(definition) : (initial as S))
  const detach = isFactory || copy === same ? same : detacherOf(initial as S)
  return {
    // A function can return a constant too.
    initial: () => copy(refusePromise(initialState(), "initial")),
    fold(state, event) {
      const next = definition.fold(detach(state), event)
      if (next !== undefined || state === undefined) return refusePromise(next, "fold")
      throw new TypeError("fold has returned nothing: return the state for each event")
    },
    copy,
    restore(snapshot, headers, isHistoryDiscarded) {
      const type = headers.get(SNAPSHOT_TYPE_HEADER)
      if (!type) return undefined
      const found = parseLabel(type)
      if (found.version === 0 && snapshot.length === 0) {
        if (!isHistoryDiscarded) return undefined
        // In a format such as Protobuf, no bytes can be a state, which `migrate` then decodes.
        const state = decodeSnapshot(definition, snapshot, 0)
        if (state !== undefined && !(state instanceof Uint8Array)) return state
        throw historyDiscarded("the snapshot is empty")
      }
      // One without a name can belong to another state, so the events come first.
      const isClaimed = found.version === 0 && definition.migrate?.[0] !== undefined
      const isOwn = found.name ? found.name === label.name : isHistoryDiscarded || isClaimed
      return isOwn ? decodeSnapshot(definition, snapshot, found.version) : undefined
    },
    unusableSnapshot(headers) {
      return historyDiscarded(explainMismatch(label, headers.get(SNAPSHOT_TYPE_HEADER)))
    },
  }
}

const historyDiscarded = (reason: string) =>
  new HeadwaterError(410, "OFFSET_TRIMMED", `history is discarded, and ${reason}`)

/** The attributes that go with the events that lead to this state. */
export function attrsOf<T, S>(definition: AnyStateDefinition<T, S>, state: S): object | undefined {
  if (!definition.attrs) return undefined
  const attrs = refusePromise(definition.attrs(copierOf(definition)(state)), "attrs")
  if (tagOf(attrs) !== "Object") throw new TypeError("attrs returns an object")
  // JSON drops undefined, which would leave the attribute's earlier value.
  const members = Object.entries(attrs).map(([name, value]) => [name, value ?? null])
  return JSON.parse(toJson(Object.fromEntries(members)))
}

/** Throws unless a reader of the snapshot would get an equal state. */
export function encodeSnapshot<T, S>(definition: AnyStateDefinition<T, S>, state: S): Bytes {
  const json = definition.encode ? definition.encode(copierOf(definition)(state)) : state
  const body = utf8(JSON.stringify(json) ?? "null")
  const path = findDifference(state, decode(definition, parseJson(body)))
  if (path === undefined) return body
  throw new TypeError(`state${path} does not survive JSON: convert it in encode and decode`)
}

function decode<T, S>(definition: AnyStateDefinition<T, S>, json: Json): S {
  return definition.decode ? refusePromise(definition.decode(json), "decode") : json
}

function decodeSnapshot<T, S>(
  definition: AnyStateDefinition<T, S>,
  snapshot: Uint8Array,
  version: number,
): S | undefined {
  try {
    if (version === definition.version) return decode(definition, parseJson(snapshot))
    const parse = version === 0 ? jsonOrBytes : parseJson
    const migrated = refusePromise(definition.migrate?.[version]?.(parse(snapshot)), "migrate")
    // A migration can return parts of `initial`.
    return copierOf(definition)(migrated)
  } catch (cause) {
    const advice = "to ignore it, use a higher version without a migration"
    const message = `the snapshot of version ${version} cannot be read (${cause}): ${advice}`
    throw new TypeError(message, { cause })
  }
}

function jsonOrBytes(snapshot: Uint8Array): unknown {
  try {
    return parseJson(snapshot)
  } catch {
    return snapshot.slice()
  }
}

function explainMismatch(own: Label, contentType: string | null): string {
  if (!contentType) return `a proxy hides the snapshot's version: pass on ${SNAPSHOT_TYPE_HEADER}`
  const found = parseLabel(contentType)
  if (found.name && found.name !== own.name) return explainOwner(own, found)
  const { version } = found
  const advice =
    version > own.version ? "run the newer code" : `add migrate[${version}] to convert it`
  return `the snapshot has version ${version}, but this code has version ${own.version}: ${advice}`
}
