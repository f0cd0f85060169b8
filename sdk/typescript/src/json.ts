/** JSON of an application's values. It refuses those that would silently lose their content. */

import { isObject, tagOf } from "./kinds.js"

/** Objects of these kinds are stored even if they have no members. */
const KEPT_TAGS = ["Object", "Error", "Number", "Boolean", "String"]

export function toJson(value: unknown): string {
  const text = JSON.stringify(value)
  const lost = text?.includes("{}") && findLost(value)
  if (lost) throw lostContent(lost)
  return text
}

export const lostContent = (value: object): TypeError =>
  new TypeError(`JSON drops the content of a ${tagOf(value)}: use an array or a plain object`)

/** The first value that JSON writes as `{}` although it has content, such as a map or a blob. */
function findLost(original: unknown): object | undefined {
  if (!isObject(original)) return undefined
  const { toJSON } = original as { toJSON?: unknown }
  const value: unknown = typeof toJSON === "function" ? toJSON.call(original) : original
  if (!isObject(value)) return undefined
  const members = Array.isArray(value) ? value : Object.values(value)
  for (const member of members) {
    const lost = findLost(member)
    if (lost) return lost
  }
  if (members.length > 0 || KEPT_TAGS.includes(tagOf(value))) return undefined
  return value instanceof Error || isEmptyCollection(value) ? undefined : value
}

function isEmptyCollection(value: object): boolean {
  const { size, byteLength } = value as { size?: number; byteLength?: number }
  if ((size ?? byteLength) === 0) return true
  // Looking into an iterator would take its first item.
  if ("next" in value || !(Symbol.iterator in value)) return false
  return (value as Iterable<unknown>)[Symbol.iterator]().next().done === true
}
