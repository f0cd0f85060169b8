/** What the scopes of `/-/me` allow, so that the console offers nothing else. */

import { createContext } from "preact"
import { useContext } from "preact/hooks"
import { decode, type StreamName } from "./paths"
import type { Me } from "./types"

export const ACTIONS = [
  "read",
  "append",
  "create",
  "delete",
  "publish",
  "snapshot",
  "subscribe",
  "admin",
] as const

export type Action = (typeof ACTIONS)[number]

/** `id` is the name of the stream or the prefix, and empty for the other kinds. */
export interface Scope extends StreamName {
  kind: "everything" | "bucket" | "prefix" | "stream"
  actions: string[]
}

export function parseScope(text: string): Scope {
  const colon = text.lastIndexOf(":")
  const [pattern, actions] = [text.slice(0, colon), text.slice(colon + 1).split(",")]
  if (pattern === "*") return { kind: "everything", bucket: "", id: "", actions }
  const slash = pattern.indexOf("/")
  if (slash < 0) return { kind: "bucket", bucket: pattern, id: "", actions }
  const id = decode(pattern.slice(slash + 1).replace(/\*$/, ""))
  const kind = pattern.endsWith("*") ? "prefix" : "stream"
  return { kind, bucket: pattern.slice(0, slash), id, actions }
}

export class Permissions {
  readonly #scopes: Scope[]

  constructor(readonly me: Me) {
    this.#scopes = me.scopes.map(parseScope)
  }

  /** The scopes that include `action`. */
  scopes(action: Action): Scope[] {
    const including = [action, "admin", action === "publish" && "snapshot"]
    return this.#scopes.filter((scope) => scope.actions.some((own) => including.includes(own)))
  }

  onServer(action: Action): boolean {
    return this.scopes(action).some((scope) => scope.kind === "everything")
  }

  onBucket(action: Action, bucket: string): boolean {
    const covers = (scope: Scope) => scope.kind === "bucket" && scope.bucket === bucket
    return this.onServer(action) || this.scopes(action).some(covers)
  }

  /** The prefixes of names in a bucket for which `action` is allowed. */
  prefixes(action: Action, bucket: string): string[] {
    if (this.onBucket(action, bucket)) return [""]
    const scopes = this.scopes(action).filter((it) => it.kind === "prefix" && it.bucket === bucket)
    return scopes.map((scope) => scope.id)
  }

  onStream(action: Action, { bucket, id }: StreamName): boolean {
    const names = (it: Scope) => it.kind === "stream" && it.bucket === bucket && it.id === id
    const prefixes = this.prefixes(action, bucket)
    return prefixes.some((prefix) => id.startsWith(prefix)) || this.scopes(action).some(names)
  }

  closes(name: StreamName): boolean {
    return this.onStream("append", name) && this.onStream("create", name)
  }

  get signsLinks(): boolean {
    return !this.me.auth || ["api_key", "root_key"].includes(this.me.credential)
  }
}

const NONE: Me = {
  auth: true,
  credential: "anonymous",
  key_id: null,
  label: null,
  expires_at_ms: null,
  scopes: [],
  scope_streams: [],
}

export const PermissionsContext = createContext(new Permissions(NONE))

export const usePermissions = (): Permissions => useContext(PermissionsContext)
