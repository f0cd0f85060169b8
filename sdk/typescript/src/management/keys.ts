/** The requests for API keys. */

import { jsonBody } from "../codec.js"
import { hasCode, ignore } from "../errors.js"
import type { CallOptions, Connection } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { encodeSegment } from "../path.js"

/** What a new API key may do, and for how long. */
export interface KeyOptions extends CallOptions {
  /** What the key may do, for example `["demo/doc-*:read,append"]`. */
  scopes: string[]
  /** A text by which operators recognise the key. */
  label?: string
  /** The key's lifetime. By default, it is valid until it is revoked. */
  expiresInSeconds?: number
}

/** An API key, without its secret token. */
export interface Key {
  /** The public id, which `revoke` takes. */
  id: string
  /** What the key may do. */
  scopes: string[]
  /** A text by which operators recognise the key. */
  label: string
  /** When the key expires, in milliseconds since 1970. Null if it does not. */
  expiresAtMs: number | null
}

interface WireKey {
  key_id: string
  scopes: string[]
  label: string
  expires_at_ms: number | null
  token: string
  other_clusters?: string[]
}

export async function createKey(connection: Connection, options: KeyOptions) {
  const { scopes, label, expiresInSeconds, signal } = options
  const body = jsonBody({ scopes, label, expires_in_seconds: expiresInSeconds })
  const request = { method: "POST", ...body, signal, retryForMs: 0 }
  const key = await connection.open("/-/keys", request, readJson<WireKey>)
  const otherClusters = key.other_clusters
  return { ...toKey(key), token: key.token, ...(otherClusters && { otherClusters }) }
}

export async function listKeys(connection: Connection, { signal }: CallOptions) {
  const page = await connection.open("/-/keys", { signal }, readJson<{ keys: WireKey[] }>)
  return page.keys.map(toKey)
}

export async function revokeKey(
  connection: Connection,
  id: string,
  { signal }: CallOptions,
): Promise<string[]> {
  const path = `/-/keys/${encodeSegment(id)}`
  // The request names no bucket, so no change of a route can help.
  const onRetry = (error: unknown) => {
    if (hasCode(error, "BUCKET_MOVED")) throw error
  }
  const request = { method: "DELETE", signal, onRetry }
  const response = await connection.send(path, request).catch(ignore("KEY_NOT_FOUND"))
  return response?.headers.get("link")?.match(/[^<>]+(?=>; rel="duplicate")/g) ?? []
}

function toKey({ key_id, scopes, label, expires_at_ms }: WireKey): Key {
  return { id: key_id, scopes, label, expiresAtMs: expires_at_ms }
}
