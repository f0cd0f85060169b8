/** Checks the result of a backend's `load()` before a page starts from it. */

import type { Endpoint } from "../endpoint.js"
import { type AnyStateDefinition, encodeSnapshot, originOf } from "./definition.js"
import type { Loaded } from "./fold.js"
import { findDifference } from "./values.js"

/** Another stream or version is usual during a navigation or a deploy, and causes no warning. */
export function isUsable<T, S>(
  preloaded: Loaded<S>,
  endpoint: Endpoint<T>,
  definition: AnyStateDefinition<T, S>,
): boolean {
  const { origin, incarnation, offset, state } = preloaded
  if (!origin || !incarnation || !offset) {
    return warn("pass the whole result of load()")
  }
  if (findDifference({ ...origin }, originOf(endpoint, definition)) !== undefined) return false
  try {
    if (definition.decode) encodeSnapshot(definition, state)
    return true
  } catch {
    return warn("its state has lost its types on the way, so convert it with encode and decode")
  }
}

function warn(advice: string): false {
  console.warn(`headwater: useStreamState ignores preloaded: ${advice}`)
  return false
}
