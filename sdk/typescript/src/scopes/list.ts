/** The message of a scope stream. */

import { parseJson, utf8 } from "../codec.js"
import type { Bytes } from "../frames.js"
import { flawOf, formatScope, type Grant, parseScope } from "./grants.js"

/** A longer message grants nothing. */
const MAX_LIST_BYTES = 256 * 1024

/** As much of the application's list as can be stored. */
export interface List {
  message: Bytes
  grants: Grant[]
  /** Says what is left out. */
  flaw?: Error
}

/** Throws only if `loaded` is no list of shares at all. `bucket` is empty for `/v1/stream`. */
export function encodeList(loaded: unknown, bucket: string): List {
  const { scopes: shares, ...members } = Object(loaded)
  if (!Array.isArray(shares) || shares.some((share) => typeof share === "string")) {
    const example = '{ scopes: [{ stream: "doc-7", actions: ["read"] }] }'
    throw new TypeError(`nothing was stored: load must return a list such as ${example}`)
  }
  const grants: Grant[] = []
  let flaw: Error | undefined
  for (const [index, share] of shares.entries()) {
    const grant = grantOf(share, bucket)
    if (typeof grant === "string") {
      flaw ??= new TypeError(`the list was stored without scopes[${index}], which ${grant}`)
    } else if (grant.actions.length > 0) grants.push(grant)
  }
  const scopes = grants.map(formatScope)
  try {
    const message = encode({ scopes, ...members, toJSON: undefined })
    if (message.length <= MAX_LIST_BYTES) return { message, grants, flaw }
  } catch (cause) {
    flaw ??= new TypeError("the list was stored without its further members: not JSON", { cause })
  }
  const count = countFitting(scopes)
  const stored = `only ${count} of its ${scopes.length} scopes were stored, and no further members`
  // Scopes that do not fit matter more than any other flaw.
  if (!flaw || count < scopes.length) {
    flaw = new RangeError(`the list is larger than 256 KiB: ${stored}`)
  }
  const message = encode({ scopes: scopes.slice(0, count) })
  return { message, grants: grants.slice(0, count), flaw }
}

const encode = (value: unknown) => utf8(JSON.stringify(value))

/** Returns a text for a flawed share. */
function grantOf(share: unknown, bucket: string): Grant | string {
  const { stream, prefix, actions } = Object(share)
  const given = stream ?? prefix
  if (typeof given !== "string" || (stream != null && prefix != null)) {
    return "needs either a stream or a prefix, as a string"
  }
  if (!Array.isArray(actions)) return "needs an array of actions"
  const id = bucket ? given : given.replace(/^\//, "")
  if (!id) return "has an empty name"
  const grant = {
    name: `${bucket}/${id}`,
    isPrefix: stream == null,
    actions: [...new Set(actions)],
  }
  return flawOf(grant, bucket) ?? grant
}

/** How many of the first scopes fit into a message without further members. */
function countFitting(scopes: string[]): number {
  // The first scope has no comma.
  let bytes = encode({ scopes: [] }).length - 1
  const end = scopes.findIndex((scope) => {
    bytes += encode(scope).length + 1
    return bytes > MAX_LIST_BYTES
  })
  return end < 0 ? scopes.length : end
}

/** What a stored message grants. Any program can have written it. */
export function grantsIn(message: Bytes | undefined, bucket: string): Grant[] {
  if (!message || message.length > MAX_LIST_BYTES) return []
  const { scopes } = Object(parseJson(message))
  return Array.isArray(scopes) ? scopes.flatMap((entry) => parseScope(entry, bucket) ?? []) : []
}
