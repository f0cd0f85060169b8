/** API keys. All methods need the scope `*:admin`. */

import { jsonBody } from "./codec.js"
import { hasCode, ignore } from "./errors.js"
import type { CallOptions, Connection } from "./http/connection.js"
import { readJson } from "./http/exchange.js"
import { encodeSegment } from "./path.js"

export interface KeyOptions extends CallOptions {
  /** For example `["demo/doc-*:read,append"]`. */
  scopes: string[]
  label?: string
  expiresInSeconds?: number
}

export interface Key {
  id: string
  scopes: string[]
  label: string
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

export class Keys {
  readonly #connection: Connection

  /** @internal */
  constructor(connection: Connection) {
    this.#connection = connection
  }

  /**
   * Only this result has the token. It is not retried, because a retry would create a second key.
   * After a split, `otherClusters` have buckets of its scopes, but do not accept it.
   */
  async create(options: KeyOptions): Promise<Key & { token: string; otherClusters?: string[] }> {
    const { scopes, label, expiresInSeconds, signal } = options
    const body = jsonBody({ scopes, label, expires_in_seconds: expiresInSeconds })
    const request = { method: "POST", ...body, signal, retryForMs: 0 }
    const key = await this.#connection.open("/-/keys", request, readJson<WireKey>)
    const otherClusters = key.other_clusters
    return { ...toKey(key), token: key.token, ...(otherClusters && { otherClusters }) }
  }

  async list({ signal }: CallOptions = {}): Promise<Key[]> {
    const page = await this.#connection.open("/-/keys", { signal }, readJson<{ keys: WireKey[] }>)
    return page.keys.map(toKey)
  }

  /** Also succeeds if the key does not exist. Warns if another cluster may still accept it. */
  async revoke(id: string, options: CallOptions = {}): Promise<void> {
    for (const store of await this.revokeInCluster(id, options)) {
      console.warn(`headwater: the key ${id} may still be valid in ${store}: revoke it there too`)
    }
  }

  /**
   * Returns the stores of the other clusters that may have a copy of the key since a split.
   * Fails at once with `BUCKET_MOVED` if only another cluster can have it.
   */
  async revokeInCluster(id: string, { signal }: CallOptions = {}): Promise<string[]> {
    const path = `/-/keys/${encodeSegment(id)}`
    // The request names no bucket, so no change of a route can help.
    const onRetry = (error: unknown) => {
      if (hasCode(error, "BUCKET_MOVED")) throw error
    }
    const request = { method: "DELETE", signal, onRetry }
    const response = await this.#connection.send(path, request).catch(ignore("KEY_NOT_FOUND"))
    return response?.headers.get("link")?.match(/[^<>]+(?=>; rel="duplicate")/g) ?? []
  }
}

function toKey({ key_id, scopes, label, expires_at_ms }: WireKey): Key {
  return { id: key_id, scopes, label, expiresAtMs: expires_at_ms }
}
