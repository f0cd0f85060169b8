/** Requests to one server: credentials, retries and long-polls. */

import { createFetchWithBackoff } from "@durable-streams/client"
import { HeadwaterError, unreachable } from "./errors.js"
import { childController, exchange, type Incoming, readAll } from "./exchange.js"
import type { Bytes } from "./frames.js"
import { LINK_PREFIX } from "./link.js"
import type { Pin } from "./pin.js"
import { ProducerPool } from "./producer.js"

const BACKOFF = { initialDelay: 100, maxDelay: 2000, multiplier: 2 }
const RETRIED_STATUSES = [0, 429, 502, 503, 504]
const HIDDEN_TAB_POLL_MS = 1000

/** An API key, a JWT or the token of a signed link. A function is called again after a 401. */
export type Token = string | (() => string | null | Promise<string | null>)

export type ConnectionState = "live" | "retrying" | "gone"

export interface ClientOptions {
  /** How long a request is retried. Default: 60,000. Live readers retry without a limit. */
  retryForMs?: number
  /** How long a connection may be silent before it counts as broken. Default: 40,000. */
  timeoutMs?: number
}

export type Fields = Record<string, string | number | boolean | null | undefined>

export interface Request {
  method?: string
  query?: Fields
  headers?: Fields
  body?: Bytes
  pin?: Pin
  keepalive?: boolean
  signal?: AbortSignal
  retryForMs?: number
  onRetry?: () => void
}

export class Connection {
  readonly producers = new ProducerPool()
  readonly url: string
  readonly #retryForMs: number
  readonly #timeoutMs: number
  readonly #renew?: Exclude<Token, string>
  #token?: string | null

  constructor(url: string | URL, token: Token | null | undefined, options: ClientOptions) {
    const { protocol, origin, pathname } = new URL(url)
    if (!/^https?:$/.test(protocol)) throw new TypeError("the URL must begin with http or https")
    this.url = origin + pathname.replace(/\/+$/, "")
    this.#retryForMs = options.retryForMs ?? 60_000
    this.#timeoutMs = options.timeoutMs ?? 40_000
    if (typeof token === "function") this.#renew = token
    else this.#token = token
  }

  send(path: string, request: Request = {}) {
    return this.open(path, request, readAll)
  }

  /** Retries until `consume` has taken what it needs from a response. */
  async open<R>(path: string, request: Request, consume: (incoming: Incoming) => Promise<R>) {
    const deadline = performance.now() + (request.retryForMs ?? this.#retryForMs)
    let { query } = request
    let result: R | undefined
    let failure: unknown
    const attempt = async () => {
      try {
        result = await consume(await this.#authorized(path, { ...request, query }))
        return new Response()
      } catch (error) {
        failure = error
        throw error
      }
    }
    const onFailedAttempt = () => {
      request.signal?.throwIfAborted()
      if (!canRetry(failure, deadline)) throw failure
      // A retry does not wait for messages, so that the caller sees at once that it succeeded.
      query = { ...query, live: undefined }
      request.onRetry?.()
    }
    await createFetchWithBackoff(attempt, { ...BACKOFF, onFailedAttempt })(this.url)
    return result as R
  }

  /** Long-polls. A hidden tab polls instead, to free one of the browser's six connections. */
  async poll<R>(path: string, request: Request, consume: (incoming: Incoming) => Promise<R>) {
    const page: Document | undefined = globalThis.document
    if (!page?.hidden) {
      const visible = childController(request.signal)
      const { signal } = visible
      page?.addEventListener("visibilitychange", () => visible.abort(), { signal })
      const query = { ...request.query, live: "long-poll" }
      const headers = { ...request.headers, prefer: `wait=${Math.ceil(this.#timeoutMs / 2000)}` }
      try {
        return await this.open(path, { ...request, query, headers, signal }, consume)
      } catch (error) {
        if (!signal.aborted || request.signal?.aborted) throw error
      } finally {
        visible.abort()
      }
    }
    await new Promise((resolve) => setTimeout(resolve, HIDDEN_TAB_POLL_MS))
    return this.open(path, request, consume)
  }

  async #authorized(path: string, request: Request): Promise<Incoming> {
    if (!this.#renew) return this.#exchange(path, request)
    try {
      if (this.#token !== undefined) return await this.#exchange(path, request)
    } catch (error) {
      if (!(error instanceof HeadwaterError && error.status === 401)) throw error
    }
    try {
      this.#token = await this.#renew()
    } catch (error) {
      // `fetch` reports a network failure as a TypeError.
      throw error instanceof TypeError ? unreachable(error) : error
    }
    return this.#exchange(path, request)
  }

  #exchange(path: string, { method, body, keepalive, signal, pin, ...request }: Request) {
    const url = new URL(`${this.url}${path}?${new URLSearchParams(present(request.query))}`)
    if (pin?.incarnation) url.searchParams.set("incarnation", pin.incarnation)
    const headers = new Headers(present(request.headers))
    if (this.#token?.startsWith(LINK_PREFIX)) url.searchParams.set("token", this.#token)
    else if (this.#token) headers.set("authorization", `Bearer ${this.#token}`)
    return exchange(url, { method, headers, body, keepalive, signal }, this.#timeoutMs, pin)
  }
}

function canRetry(error: unknown, deadline: number): boolean {
  if (!(error instanceof HeadwaterError && RETRIED_STATUSES.includes(error.status))) return false
  return performance.now() + 1000 * (Number(error.headers["retry-after"]) || 0) < deadline
}

function present(fields: Fields = {}): [string, string][] {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined && value !== null && value !== false)
    .map(([name, value]) => [name, String(value)])
}
