/** A fold can return `initial` or a shallow copy for one event, and change it for the next. */

import { isObject } from "../kinds.js"
import { clone } from "./values.js"

/** A shallow copy shows in these first members, so a large `initial` does not slow each event. */
const MAX_CHECKED_MEMBERS = 32

type Member = [key: PropertyKey, value: unknown]

/** Returns a function that replaces `initial` and its members in a state by copies. */
export function detacherOf<S>(initial: S): (state: S) => S {
  if (!isObject(initial) || ArrayBuffer.isView(initial)) {
    return (state) => (state === initial ? clone(state) : state)
  }
  const entries: Member[] = initial instanceof Map ? [...initial] : Object.entries(initial)
  const members = entries.filter(([, value]) => isObject(value))
  const checked = members.slice(0, MAX_CHECKED_MEMBERS)
  return (state) => {
    if (state === initial) return clone(state)
    if (!isObject(state) || !checked.some((member) => has(state, member))) return state
    for (const [key, value] of members.filter((member) => has(state, member))) {
      if (state instanceof Map) state.set(key, clone(value))
      else if (!Reflect.set(state, key, clone(value))) return clone(state)
    }
    return state
  }
}

function has(state: object, [key, value]: Member): boolean {
  return (state instanceof Map ? state.get(key) : Reflect.get(state, key)) === value
}
