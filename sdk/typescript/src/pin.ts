/** Keeps the requests of an operation on one stream, although its name can be used again. */

import { HeadwaterError, isRedacted } from "./errors.js"

/** Other servers of the protocol do not send it. */
export function incarnationOf(headers: Headers): string | undefined {
  return headers.get("stream-incarnation") ?? undefined
}

/** A redaction changes only the revision, which follows a dot in the incarnation. */
export function isSameStream(one: string, other: string): boolean {
  return one.split(".")[0] === other.split(".")[0]
}

export function revisionOf(incarnation?: string | null): number {
  return Number.parseInt(incarnation?.split(".")[1] ?? "0", 16)
}

export class Pin {
  /** Without an `incarnation`, the first successful response sets it. */
  constructor(public incarnation?: string) {}

  /** Returns false if the response is about another stream. */
  accept({ ok, status, headers }: Response, method?: string): boolean {
    // A response to HEAD has no body with an error code.
    if (!ok) return !(method === "HEAD" && status === 409)
    return this.matches(incarnationOf(headers))
  }

  matches(received?: string): boolean {
    this.incarnation ??= received
    return received === undefined || received === this.incarnation
  }
}

/** If a redaction has caused this error, a pin for the stream as it is now. */
export function pinAfterRedaction(error: unknown): Pin | undefined {
  return isRedacted(error) ? new Pin(error.headers["stream-incarnation"]) : undefined
}

export function replaced(detail = "another stream has this name now"): HeadwaterError {
  return new HeadwaterError(409, "STREAM_REPLACED", detail)
}
