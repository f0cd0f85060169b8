/** Until a client has had a response, its URL may be wrong, or its server may not be running. */

import { HeadwaterError, hasCode } from "../errors.js"
import type { Fetch } from "./redirects.js"

/** A single failure is retried at once, or else its caller gets the error. */
const FAILURES_BEFORE_WARNING = 2
const SILENCE_BEFORE_WARNING_MS = 5000
/** Causes can form a cycle. */
const MAX_CAUSES = 8

interface Attempt {
  signal?: AbortSignal
  /** A live read and a pool's claim wait for messages. */
  mayWait: boolean
}

export class FirstContact {
  hasResponse = false
  readonly #origin: string
  #failures = 0
  #hasWarned = false

  constructor(origin: string) {
    this.#origin = origin
  }

  /** Runs a request that uses the given `fetch`. Explains it if no response arrives. */
  async watch<R>(fetch: Fetch, attempt: Attempt, send: (fetch: Fetch) => Promise<R>): Promise<R> {
    const notingFetch: Fetch = async (url, init) => {
      const response = await fetch(url, init)
      this.hasResponse = true
      return response
    }
    const silence = `nothing has arrived for ${SILENCE_BEFORE_WARNING_MS / 1000} s`
    const warnOfSilence = () => this.#warn(silence)
    const timer = attempt.mayWait ? undefined : setTimeout(warnOfSilence, SILENCE_BEFORE_WARNING_MS)
    try {
      return await send(notingFetch)
    } catch (error) {
      if (this.hasResponse || attempt.signal?.aborted || !hasCode(error, "UNREACHABLE")) throw error
      throw this.#explain((error as HeadwaterError).cause)
    } finally {
      clearTimeout(timer)
    }
  }

  #explain(cause: unknown): HeadwaterError {
    const reason = withOriginsOnly(describe(cause))
    this.#failures++
    if (this.#failures >= FAILURES_BEFORE_WARNING) this.#warn(reason)
    const detail = `${reason} (no response from ${this.#origin})`
    return Object.assign(new HeadwaterError(0, "UNREACHABLE", detail), { cause })
  }

  #warn(reason: string): void {
    if (this.hasResponse || this.#hasWarned) return
    this.#hasWarned = true
    const advice = "Check the URL, and that the server is running"
    console.warn(`headwater: no response from ${this.#origin} yet (${reason}). ${advice}`)
  }
}

/** The error and its innermost cause. Node.js has one error for each address of a host. */
function describe(error: unknown): string {
  let innermost = error
  for (let depth = 0; depth < MAX_CAUSES; depth++) {
    const { cause, errors } = Object(innermost)
    innermost = cause ?? errors?.[0] ?? innermost
  }
  if (innermost === error) return String(error)
  const { message, code } = Object(innermost)
  return `${error}: ${message || code || innermost}`.trim()
}

/** Some runtimes name the whole URL, which can have a signed link. */
function withOriginsOnly(text: string): string {
  return text.replace(/(https?:\/\/[^\s/?#]+)\S*/g, "$1").replace(/\?\S+/g, "")
}
