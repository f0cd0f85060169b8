/** Which failures are retried, and when (docs/reference/clients.md). */

import { ForeignResponse, HeadwaterError, hasCode } from "../errors.js"

const FIRST_DELAY_MS = 100
export const MAX_DELAY_MS = 2000
export const MAX_RETRY_AFTER_MS = 60_000

/** Growing delays with jitter. */
export class Backoff {
  #delayMs = FIRST_DELAY_MS

  next(): number {
    const delayMs = this.#delayMs
    this.#delayMs = Math.min(2 * delayMs, MAX_DELAY_MS)
    return delayMs * (1 - Math.random() / 2)
  }

  reset(): void {
    this.#delayMs = FIRST_DELAY_MS
  }
}

export function isTemporary(error: unknown): boolean {
  if (!(error instanceof HeadwaterError)) return false
  const { status, code } = error
  if (status < 500) return [0, 408, 421, 425, 429].includes(status)
  return ![501, 505, 507].includes(status) && code !== "DATA_DAMAGED"
}

/** A proxy without a backend may answer 404, and a captive portal with its own page. */
export function isFromProxy(error: unknown, method?: string): boolean {
  // A response to HEAD never has an error code.
  return error instanceof ForeignResponse || (method !== "HEAD" && hasCode(error, "HTTP_404"))
}

export function retryAfterMs(error: unknown): number {
  return error instanceof HeadwaterError ? 1000 * (Number(error.headers["retry-after"]) || 0) : 0
}
