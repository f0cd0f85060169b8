/** The request of `publishSnapshot` for any value. */

import { jsonBody } from "../codec.js"
import type { Request } from "../http/connection.js"
import { lostContent } from "../json.js"
import { isObject, tagOf } from "../kinds.js"

export function snapshotBody(state: unknown): Pick<Request, "headers" | "body"> {
  const bytes = bytesOf(state)
  if (bytes) return { body: bytes.slice() }
  if (losesContent(state)) throw lostContent(state)
  return jsonBody(state)
}

function bytesOf(state: unknown): Uint8Array | undefined {
  const tag = tagOf(state)
  if (tag.endsWith("ArrayBuffer")) return new Uint8Array(state as ArrayBuffer)
  if (tag !== "Uint8Array" && tag !== "DataView") return undefined
  const { buffer, byteOffset, byteLength } = state as ArrayBufferView
  return new Uint8Array(buffer, byteOffset, byteLength)
}

/** True for a built-in object that JSON writes as `{}`, such as a map, a blob or a promise. */
function losesContent(value: unknown): value is object {
  if (!isObject(value) || Array.isArray(value) || tagOf(value) === "Object") return false
  const { size, byteLength } = value as { size?: number; byteLength?: number }
  return (size ?? byteLength) !== 0 && JSON.stringify(value) === "{}"
}
