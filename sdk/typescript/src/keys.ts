import type { CallOptions, Connection } from "./http/connection.js"
import type { Key, KeyOptions } from "./management/keys.js"
import { loadManagement } from "./management/load.js"

export type { Key, KeyOptions }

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
    const { createKey } = await loadManagement(this.#connection, options)
    return createKey(this.#connection, options)
  }

  /** Returns all keys, without their tokens. */
  async list(options: CallOptions = {}): Promise<Key[]> {
    const { listKeys } = await loadManagement(this.#connection, options)
    return listKeys(this.#connection, options)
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
  async revokeInCluster(id: string, options: CallOptions = {}): Promise<string[]> {
    const { revokeKey } = await loadManagement(this.#connection, options)
    return revokeKey(this.#connection, id, options)
  }
}
