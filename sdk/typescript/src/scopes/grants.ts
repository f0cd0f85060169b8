/** The scopes of a scope stream, as the server understands them (docs/users.md). */

import { utf8 } from "../codec.js"

const ACTIONS = ["read", "append", "create", "delete", "publish", "snapshot"]
/** The server ignores a longer scope. It counts some bytes as `%XX`: see `encodedLength`. */
const MAX_SCOPE_BYTES = 512

/** What one scope allows. */
export interface Grant {
  /** `team/doc-7`, or `/orders/7` under `/v1/stream`. Nothing in it is escaped. */
  name: string
  isPrefix: boolean
  actions: readonly unknown[]
}

export function formatScope({ name, isPrefix, actions }: Grant): string {
  const hex = (character: string) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`
  return `${name.replace(/[%*:,]/g, hex)}${isPrefix ? "*" : ""}:${actions.join(",")}`
}

/** Why the scope can give no access, if so. Its name begins with `bucket` and a slash. */
export function flawOf(grant: Grant, bucket: string): string | undefined {
  const { name, actions } = grant
  const wrong = actions.findIndex((action) => !ACTIONS.includes(action as string))
  if (wrong >= 0) return `has the action "${String(actions[wrong])}", not ${ACTIONS.join(", ")}`
  if (bucket && name.includes("/", bucket.length + 1)) return "has a slash: leave out the bucket"
  if (/[\ud800-\udfff]/u.test(name)) return "contains half of a character"
  if (encodedLength(grant) > MAX_SCOPE_BYTES) return `is longer than ${MAX_SCOPE_BYTES} bytes`
  return undefined
}

function encodedLength(grant: Grant): number {
  const bytes = utf8(formatScope(grant))
  const isEncoded = (byte: number) => byte <= 0x20 || byte === 0x22 || byte >= 0x7f
  return bytes.length + 2 * bytes.filter(isEncoded).length
}

/** Undefined for an entry that the server ignores. */
export function parseScope(entry: unknown, bucket: string): Grant | undefined {
  const parts = typeof entry === "string" && /^([^*]*)(\*?):([^:]*)$/.exec(entry)
  if (!parts) return undefined
  const [, pattern = "", star, list = ""] = parts
  const actions = [...new Set(list.split(","))]
  const name = percentDecoded(pattern)
  const isBucket = Boolean(bucket) && name === bucket && !star
  if (!isBucket && !name?.startsWith(`${bucket}/`)) return undefined
  const grant = { name: isBucket ? `${bucket}/` : `${name}`, isPrefix: isBucket || !!star, actions }
  return flawOf(grant, bucket) ? undefined : grant
}

function percentDecoded(text: string): string | undefined {
  try {
    return text.replace(/(%[0-9a-f]{2})+/gi, decodeURIComponent)
  } catch {
    return undefined
  }
}

/** Whether `before` allows an action on some stream that `after` does not allow. */
export function removesAccess(before: Grant[], after: Grant[]): boolean {
  const key = (action: unknown, isPrefix: boolean, name: string) => `${action} ${isPrefix} ${name}`
  const kept = new Set<string>()
  for (const { name, isPrefix, actions } of after) {
    for (const action of actions) kept.add(key(action, isPrefix, name))
    if (actions.includes("snapshot")) kept.add(key("publish", isPrefix, name))
  }
  const lengths = [...new Set(after.filter((it) => it.isPrefix).map((it) => it.name.length))]
  const isKept = (action: unknown, { name, isPrefix }: Grant) =>
    kept.has(key(action, isPrefix, name)) ||
    lengths.some((length) => kept.has(key(action, true, name.slice(0, length))))
  return before.some((grant) => !grant.actions.every((action) => isKept(action, grant)))
}
