/** Successes without the server's form: those that are errors, and the warning for the others. */

import { STREAM_OFFSET_HEADER, STREAM_UP_TO_DATE_HEADER } from "@durable-streams/client"
import { warnOnce } from "./warnings.js"

/** Web frameworks also call an empty body or `OK` HTML. */
const MIN_PAGE_BYTES = 3
/** A refusal of the server has this text within its first `BODY_BYTES`. */
const PROBLEM_TYPE = /urn:headwater:error:(\w*)/
const BODY_BYTES = 1024
const WARNING =
  "writes may be lost, because the response to one is not the server's. " +
  "Check the URL. If your route or mock has its own response, call silenceWriteWarning()"

let isSilent = false

/** Turns off the warning `writes may be lost` for all clients of this process or browser tab. */
export function silenceWriteWarning(): void {
  isSilent = true
}

export function warnOfLostWrites(): void {
  if (!isSilent) warnOnce(WARNING)
}

/** A web page, or a page of messages in answer to a write. */
export function isPage({ status, headers }: Response): boolean {
  if (status !== 200) return false
  if (headers.has(STREAM_UP_TO_DATE_HEADER)) return true
  // The server sends this policy only with stored content.
  const isContent = headers.get("content-security-policy") === "sandbox"
  if (headers.has(STREAM_OFFSET_HEADER)) return isContent
  const isHtml = /^text\/html/.test(headers.get("content-type") ?? "")
  return isHtml && Number(headers.get("content-length") ?? Infinity) >= MIN_PAGE_BYTES
}

/** A route can hide the status of a refusal, and still pass on its content type or body. */
export function isProblem({ headers }: Response, body?: Uint8Array): boolean {
  if (headers.get("content-type")?.includes("problem+json")) return true
  return errorCodeIn(body) !== undefined
}

/** The code of the server's refusal, even if a route has wrapped that in its own JSON. */
export function errorCodeIn(body?: Uint8Array): string | undefined {
  return PROBLEM_TYPE.exec(String.fromCharCode(...(body?.subarray(0, BODY_BYTES) ?? [])))?.[1]
}
