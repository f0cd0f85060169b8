/** The credential of this tab, and all requests to the server. */

import { Headwater, HeadwaterError, type RequestOptions } from "headwater-client"
import { Observable } from "../observable"
import { requireOwnRead } from "./foreign"
import { hasDotSegment } from "./paths"

/** The URL of the server, with the prefix of a proxy. */
export const SERVER = import.meta.url.replace(/\/-\/console\/[^/]*$/, "")

/** How long a response may be silent. Long-polls end before that. */
const TIMEOUT_MS = 15_000
export const LONG_POLL_SECONDS = 10

const STORAGE_KEY = `headwater ${SERVER}`

/** An API key, a JWT or the token of a signed link. */
export const credential = new Observable(sessionStorage.getItem(STORAGE_KEY))

/** Since when requests get no answer. */
export const offlineSince = new Observable<number | null>(null)

export function setCredential(token: string | null): void {
  if (token) sessionStorage.setItem(STORAGE_KEY, token)
  else sessionStorage.removeItem(STORAGE_KEY)
  credential.value = token
}

export const client = (token = credential.value): Headwater =>
  new Headwater(SERVER, token, { timeoutMs: TIMEOUT_MS, retryForMs: 0 })

/** Sends a request once. */
export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  if (hasDotSegment(path)) throw new Error("A browser cannot use the names . and ..")
  try {
    const response = await client().request(path, options)
    await requireOwnRead(path, options, response)
    offlineSince.value = null
    return response
  } catch (error) {
    if (options.signal?.aborted) throw error
    offlineSince.value = isOffline(error) ? (offlineSince.value ?? Date.now()) : null
    throw error
  }
}

export function sendJson(method: string, path: string, value: unknown): Promise<Response> {
  const body = new TextEncoder().encode(JSON.stringify(value))
  return request(path, { method, body, headers: { "content-type": "application/json" } })
}

/** 0 if there was no response. */
export const statusOf = (error: unknown): number =>
  error instanceof HeadwaterError ? error.status : 0

export const hasCode = (error: unknown, code: string): boolean =>
  error instanceof HeadwaterError && error.code === code

/** Whether something else has answered, such as the sign-in page of a proxy. */
const isIntercepted = (error: unknown): boolean =>
  hasCode(error, "FOREIGN_RESPONSE") ||
  // The page's policy forbids a redirect to another origin.
  (hasCode(error, "UNREACHABLE") && String(error).includes("redirected to"))

/** Whether the server was not reached, directly or through a proxy. */
export const isOffline = (error: unknown): boolean =>
  !isIntercepted(error) &&
  ["UNREACHABLE", "HTTP_502", "HTTP_503", "HTTP_504"].some((code) => hasCode(error, code))

export const isTemporary = (error: unknown): boolean =>
  isOffline(error) || isIntercepted(error) || [429, 503].includes(statusOf(error))

/** Whether the server has refused the request itself. Other errors leave its outcome open. */
export const isRefusal = (error: unknown): boolean =>
  statusOf(error) >= 400 && statusOf(error) < 500 && statusOf(error) !== 408

export function describe(error: unknown): string {
  if (isOffline(error)) return "The server did not answer."
  return error instanceof Error ? error.message : String(error)
}

/** The `curl` command for a request. It names the variable with the key, not the key. */
export function curl(flags: string, pathAndQuery: string, more = ""): string {
  const url = `'${SERVER.replaceAll("'", "%27")}${pathAndQuery}'`
  const authorization = credential.value && `-H "Authorization: $STREAM_AUTH"`
  return ["curl", flags, url, authorization, more].filter(Boolean).join(" ")
}
