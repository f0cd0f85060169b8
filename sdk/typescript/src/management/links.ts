/** The request for a link that the server signs. */

import { jsonBody, parseJson } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import type { CallOptions } from "../http/connection.js"
import { LINK_SECONDS } from "../http/credential.js"

/** The options of `Stream.link`. */
export interface LinkOptions extends CallOptions {
  /** How long the link is valid. Default: 900. */
  expiresInSeconds?: number
}

/** A signed link, with which anybody can read one stream until it expires. */
export interface Link {
  /** The stream's URL, with the token in its query. */
  url: string
  /** A token for `new Headwater()`. It is null on a server without `--auth`. */
  token: string | null
  /** In Unix milliseconds. It is null on a server without `--auth`. */
  expiresAtMs: number | null
}

export async function createLink<T>(
  { connection, path }: Endpoint<T>,
  { expiresInSeconds = LINK_SECONDS, signal }: LinkOptions,
): Promise<Link> {
  const request = jsonBody({ path: path.encoded, expires_in_seconds: expiresInSeconds })
  const { body } = await connection.send("/-/links", { method: "POST", ...request, signal })
  const link = parseJson<{ url: string; token: string | null; expires_at_ms: number | null }>(body)
  return { url: link.url, token: link.token, expiresAtMs: link.expires_at_ms }
}
