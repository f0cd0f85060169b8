/** JSON of an application's values. It refuses those that would silently lose their content. */

import { isObject, tagOf } from "./state/values.js"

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
  if (members.length > 0 || tagOf(value) === "Object") return undefined
  const { size, byteLength } = value as { size?: number; byteLength?: number }
  return size || byteLength || tagOf(value) === "Promise" ? value : undefined
}
