/** API keys. All methods need the scope `*:admin`. */

import { jsonBody } from "./codec.js"
import { ignore } from "./errors.js"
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
}

export class Keys {
  readonly #connection: Connection

  /** @internal */
  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Only this result has the token. It is not retried, because a retry would create a second key. */
  async create(options: KeyOptions): Promise<Key & { token: string }> {
    const { scopes, label, expiresInSeconds, signal } = options
    const body = jsonBody({ scopes, label, expires_in_seconds: expiresInSeconds })
    const request = { method: "POST", ...body, signal, retryForMs: 0 }
    const key = await this.#connection.open("/-/keys", request, readJson<WireKey>)
    return { ...toKey(key), token: key.token }
  }

  async list({ signal }: CallOptions = {}): Promise<Key[]> {
    const page = await this.#connection.open("/-/keys", { signal }, readJson<{ keys: WireKey[] }>)
    return page.keys.map(toKey)
  }

  /** Also succeeds if the key does not exist. */
  async revoke(id: string, { signal }: CallOptions = {}): Promise<void> {
    const path = `/-/keys/${encodeSegment(id)}`
    await this.#connection.send(path, { method: "DELETE", signal }).catch(ignore("KEY_NOT_FOUND"))
  }
}

function toKey({ key_id, scopes, label, expires_at_ms }: WireKey): Key {
  return { id: key_id, scopes, label, expiresAtMs: expires_at_ms }
}
