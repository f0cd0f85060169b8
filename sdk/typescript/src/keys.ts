import { jsonBody } from "./codec.js"
import { hasCode, ignore } from "./errors.js"
import type { CallOptions, Connection } from "./http/connection.js"
import { readJson } from "./http/incoming.js"
import { encodeSegment } from "./path.js"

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

/** The server's API keys, as `headwater.keys`. All methods need the scope `*:admin`. */
export class Keys {
  readonly #connection: Connection

  /** @internal */
  constructor(connection: Connection) {
    this.#connection = connection
  }

  /**
   * Creates a key. Only this result has its `token`. The request is not retried, because a retry
   * would create a second key. After a split, `otherClusters` names the clusters that have buckets
   * of its scopes, but do not accept it.
   *
   * @example
   * ```ts
   * const { token } = await headwater.keys.create({ scopes: ["shop:read"], label: "reports" })
   * ```
   */
  async create(options: KeyOptions): Promise<Key & { token: string; otherClusters?: string[] }> {
    const { scopes, label, expiresInSeconds, signal } = options
    const body = jsonBody({ scopes, label, expires_in_seconds: expiresInSeconds })
    const request = { method: "POST", ...body, signal, retryForMs: 0 }
    const key = await this.#connection.open("/-/keys", request, readJson<WireKey>)
    const otherClusters = key.other_clusters
    return { ...toKey(key), token: key.token, ...(otherClusters && { otherClusters }) }
  }

  /** Returns all keys, without their tokens. */
  async list({ signal }: CallOptions = {}): Promise<Key[]> {
    const page = await this.#connection.open("/-/keys", { signal }, readJson<{ keys: WireKey[] }>)
    return page.keys.map(toKey)
  }

  /** Revokes a key, if it exists. Warns if another cluster may still accept it. */
  async revoke(id: string, options: CallOptions = {}): Promise<void> {
    for (const store of await this.revokeInCluster(id, options)) {
      console.warn(`headwater: the key ${id} may still be valid in ${store}: revoke it there too`)
    }
  }

  /**
   * Revokes a key, and returns the stores of the clusters that may have a copy since a split.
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
