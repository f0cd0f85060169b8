/** An application's definition of a state, and the snapshots of that state. */

import { JSON_TYPE, jsonBody, parseJson } from "../codec.js"
import { HeadwaterError } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { Reducer } from "./fold.js"
import { detacherOf } from "./initial.js"
import { clone, findDifference } from "./values.js"

// biome-ignore lint/suspicious/noExplicitAny: as from `JSON.parse`
type Json = any

/** How events of type `T` add up to a state `S`. */
export interface StateDefinition<T, S> {
  /** A whole number from 1. Raise it when `fold` or the shape of the state changes. */
  version: number
  /** The state of an empty stream. */
  initial: S
  /** Returns the next state. It may change its argument, and can run twice for one event. */
  fold(state: S, event: T): S
  /** Converts snapshots of other versions. Without an entry, the whole stream is folded. */
  migrate?: Record<number, (json: Json) => S>
  /** Turns a state with maps, sets, dates or classes into a JSON value, for snapshots. */
  encode?(state: S): unknown
  /** Reverses `encode`. */
  decode?(json: Json): S
}

export const SNAPSHOT_TYPE_HEADER = "stream-snapshot-content-type"

export const snapshotType = (version: number): string => `${JSON_TYPE}; state-version=${version}`

/** A snapshot that was not published by a state handle has version 0. */
export function versionOf(contentType: string): number {
  return Number(/;\s*state-version\s*=\s*"?(\d+)"?\s*(;|$)/i.exec(contentType)?.[1] ?? 0)
}

export function reducerOf<T, S>(definition: StateDefinition<T, S>): Reducer<T, S> {
  const { version, initial } = definition
  if (!Number.isSafeInteger(version) || version < 1) {
    throw new TypeError("the version of a state is a whole number from 1")
  }
  if (typeof definition.fold !== "function") throw new TypeError("a state needs a function fold")
  const detach = detacherOf(initial)
  return {
    initial: () => clone(initial),
    fold: (state, event) => definition.fold(detach(state), event),
    copy: clone,
    restore(snapshot, headers) {
      const type = headers.get(SNAPSHOT_TYPE_HEADER)
      return type ? decodeSnapshot(definition, snapshot, versionOf(type)) : undefined
    },
    unusableSnapshot(headers) {
      const reason = explainMismatch(version, headers.get(SNAPSHOT_TYPE_HEADER))
      return new HeadwaterError(410, "OFFSET_TRIMMED", `history is discarded, and ${reason}`)
    },
  }
}

/** Throws unless a reader of the snapshot would get an equal state. */
export function encodeSnapshot<T, S>(definition: StateDefinition<T, S>, state: S): Bytes {
  const { body } = jsonBody(definition.encode ? definition.encode(clone(state)) : state)
  const path = findDifference(state, decode(definition, parseJson(body)))
  if (path === undefined) return body
  throw new TypeError(`state${path} does not survive JSON: convert it in encode and decode`)
}

function decode<T, S>(definition: StateDefinition<T, S>, json: Json): S {
  return definition.decode ? definition.decode(json) : json
}

function decodeSnapshot<T, S>(
  definition: StateDefinition<T, S>,
  snapshot: Uint8Array,
  version: number,
): S | undefined {
  try {
    if (version === definition.version) return decode(definition, parseJson(snapshot))
    // A migration can return parts of `initial`.
    return clone(definition.migrate?.[version]?.(parseJson(snapshot)))
  } catch (cause) {
    const advice = "to ignore it, use a higher version without a migration"
    const message = `the snapshot of version ${version} cannot be read (${cause}): ${advice}`
    throw new TypeError(message, { cause })
  }
}

function explainMismatch(version: number, contentType: string | null): string {
  if (!contentType) return `a proxy hides the snapshot's version: pass on ${SNAPSHOT_TYPE_HEADER}`
  const found = versionOf(contentType)
  const advice = found > version ? "run the newer code" : `add migrate[${found}] to convert it`
  return `the snapshot has version ${found}, but this code has version ${version}: ${advice}`
}
