/** The request of `publishSnapshot` for any value. */

import { jsonBody } from "../codec.js"
import type { Request } from "../http/connection.js"
import { isObject, tagOf } from "./values.js"

export function snapshotBody(state: unknown): Pick<Request, "headers" | "body"> {
  const bytes = bytesOf(state)
  if (bytes) return { body: bytes.slice() }
  if (losesContent(state)) {
    throw new TypeError(
      `JSON drops the content of a ${tagOf(state)}: publish an array or an object`,
    )
  }
  const request = jsonBody(state)
  const lost = findLostMember(state)
  // A program may not need the member.
  if (lost) console.warn(`headwater: the snapshot has {} in place of ${lost}`)
  return request
}

function bytesOf(state: unknown): Uint8Array | undefined {
  const tag = tagOf(state)
  if (tag.endsWith("ArrayBuffer")) return new Uint8Array(state as ArrayBuffer)
  if (tag !== "Uint8Array" && tag !== "DataView") return undefined
  const { buffer, byteOffset, byteLength } = state as ArrayBufferView
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/** True for a built-in object that JSON writes as `{}`, such as a map, a blob or a promise. */
function losesContent(value: unknown): boolean {
  if (!isObject(value) || Array.isArray(value) || tagOf(value) === "Object") return false
  const { size, byteLength } = value as { size?: number; byteLength?: number }
  return (size ?? byteLength) !== 0 && JSON.stringify(value) === "{}"
}

function findLostMember(state: unknown): string | undefined {
  let lost: string | undefined
  JSON.stringify(state, (name, value) => {
    if (losesContent(value)) lost ??= `the ${tagOf(value)} "${name}"`
    return value
  })
  return lost
}
