import { blake3 } from "@noble/hashes/blake3.js"
import { utf8 } from "./codec.js"
import { LINK_PREFIX, LINK_SECONDS } from "./http/credential.js"
import { parsePath } from "./path.js"

/**
 * Signs a token that reads one stream, by default for 15 minutes. It sends no request.
 * A reader passes the token to its client, or as `?token=`. `key` has to be an API key.
 *
 * @example
 * ```ts
 * import { signLink } from "headwater-client"
 *
 * const linkTo = (apiKey: string) => signLink(apiKey, "/shop/order-1", { expiresInSeconds: 60 })
 * ```
 */
export function signLink(key: string, path: string, { expiresInSeconds = LINK_SECONDS } = {}) {
  const keyId = /^hw_([0-9a-f]{16})_/.exec(key)?.[1]
  if (!keyId) throw new TypeError("only an API key (hw_…) can sign a link")
  const end = Math.ceil(Date.now() / 1000 + expiresInSeconds)
  if (!(expiresInSeconds > 0 && Number.isSafeInteger(end))) {
    throw new RangeError("expiresInSeconds must be a finite number above 0")
  }
  const { name } = parsePath(path)
  const times = `${Date.now()}-${end}`
  const keyHash = blake3(utf8(key), { context: utf8("headwater 2026 api key") })
  const signingKey = blake3(keyHash, { context: utf8("headwater 2026 signed link") })
  const signature = blake3(utf8(`${times}\n${name}`), { key: signingKey })
  return `${LINK_PREFIX}${keyId}_${times}_${base64url(utf8(name))}_${base64url(signature)}`
}

function base64url(bytes: Uint8Array): string {
  const base64 = btoa(String.fromCharCode(...bytes))
  return base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")
}
