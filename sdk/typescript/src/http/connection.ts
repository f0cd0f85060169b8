/** Requests to one server, with credentials and retries. */

import { addNote, ForeignResponse, hasCode, hasStatus } from "../errors.js"
import type { Bytes } from "../frames.js"
import { PRODUCER_ID_HEADER } from "../headers.js"
import { tagOf } from "../kinds.js"
import { merged } from "../merged.js"
import type { Pin } from "../pin.js"
import {
  hasNodeFetch,
  hasResponseStreams,
  isBackend,
  isolatesRequests,
  mayBeBackend,
  requireStandardUrl,
} from "../runtime.js"
import { sleep, throwIfAborted, timerMs } from "../signals.js"
import {
  type CallerToken,
  Credential,
  LINK_PREFIX,
  type MaybeToken,
  type Token,
  TokenFailure,
} from "./credential.js"
import { exchange } from "./exchange.js"
import { FirstContact } from "./first-contact.js"
import { type Form, formOf, isStreamRead, isWrite, routeOf } from "./forms.js"
import { frameworkRefusalIn } from "./framework-signals.js"
import { type Incoming, readAll } from "./incoming.js"
import { globalFetchFor } from "./new-connections.js"
import type { Route } from "./redirects.js"
import { RequestLimit } from "./request-limit.js"
import { Backoff, isFromProxy, isTemporary, MAX_RETRY_AFTER_MS, retryAfterMs } from "./retry.js"
import { endOfRetries, ShortWait } from "./short-wait.js"

/** A live reader fails when the server has refused so many new tokens in a row. */
const MAX_REFUSED_TOKENS = 3

/** Whether a live reader is connected, tries to reconnect, or has lost its stream. */
export type ConnectionState = "live" | "retrying" | "gone"

/** Headers or query parameters. Those that are `false`, `null` or `undefined` are left out. */
export type Fields = Record<string, string | number | boolean | null | undefined>

/** The options of `new Headwater()`. */
export interface ClientOptions {
  /**
   * By default, a backend calls the token function for each request, in its caller's async context,
   * and a page reuses the result for 5 seconds. With false, a page also calls it for each request.
   * With true, all calls use one result until a 401, a 403 or `forgetToken`, which suits a service's
   * own token.
   */
  cacheToken?: boolean
  /** How long a request is retried. Default: 60,000. Live readers retry without a limit. */
  retryForMs?: number
  /**
   * How long a connection may be silent before it counts as broken. Default: 40,000. Unless you
   * set it, an append or a read is first retried after 7 seconds without a response.
   */
  timeoutMs?: number
  /**
   * Replaces the global `fetch`, for example to send cookies or to use a proxy. In a backend, it may
   * add each caller's own credential, provided that the client has no token.
   */
  fetch?: (url: URL, init: RequestInit) => Promise<Response>
  /** Sent with each request. For a credential that differs by caller, use a token function. */
  headers?: Fields
  /**
   * By default, concurrent calls share requests, unless a backend's credential can differ by call.
   * With true, appends share them even then, so all callers must have the same rights.
   * With false, streams share no requests, and only their own URLs are used.
   */
  multiplex?: boolean
  /** Called with each failure that is retried. */
  onRetry?: (error: unknown) => void
}

/** The options of a call that sends requests. */
export interface CallOptions {
  /** Ends the call, which then throws the signal's reason. A write may have been applied. */
  signal?: AbortSignal
}

/** The options of `Headwater.request`. */
export interface RequestOptions extends CallOptions {
  /** The HTTP method. Default: `GET`. */
  method?: string
  /** The query parameters, which the client encodes. */
  query?: Fields
  /** Sent in addition to the client's headers. */
  headers?: Fields
  /** The body. Give its content type in `headers`. */
  body?: Bytes
  /** How long this request is retried. */
  retryForMs?: number
}

export interface Request extends RequestOptions {
  pin?: Pin
  keepalive?: boolean
  onRetry?: (error: unknown) => void
  /** Replaces the wait between two attempts. */
  pause?: typeof sleep
  /** Replaces the client's credential. */
  token?: string
  /** The token function is not called again, since it has returned this for the caller. */
  callerToken?: CallerToken
  /** Replaces the client's limit on open requests. */
  limit?: RequestLimit
  /** A shorter timeout for the beginning of the response. */
  firstChunkMs?: number
  /** Proxies and other servers may lack this route, so its 404 is not an outage. */
  isOptional?: boolean
  /** The request is an append that the server stores once, however often it arrives. */
  isRepeatable?: boolean
  /** Replaces the form of the route. */
  form?: Form
  /** The application gets the response as it is. */
  isRaw?: boolean
  /** The user sees that it waits, so even a permanent redirect counts as an outage. */
  showsRetries?: boolean
  /** The request belongs to a writer or a follower, although its retries have a limit. */
  isLongLived?: boolean
  /** The request continues a live read, and so does not wait for a newer token. */
  isReconnect?: boolean
}

export type Consumer<R> = (incoming: Incoming) => Promise<R>

export class Connection {
  readonly url: string
  readonly retryForMs: number
  readonly timeoutMs: number
  /**
   * Whether the credential can differ by call. Each request then has to start in its caller's async
   * context, and no caller may get what the request of another has returned.
   */
  readonly credentialVaries: boolean
  /** Whether the application's `fetch`, or a getter of a header, can add a caller's credential. */
  readonly mayAddCredential: boolean
  /** Whether `fetch` yields a body while it arrives. Undefined until a response has shown that. */
  hasStreamingFetch?: boolean
  /** Whether a request with several appends has succeeded. */
  hasSharedAppends = false
  readonly #origin: string
  readonly #options: ClientOptions
  readonly #credential: Credential
  readonly #firstContact: FirstContact
  readonly #limit: RequestLimit
  /** Is missing if the application has chosen a timeout. */
  readonly #shortWait?: ShortWait
  /** Breaks the connections of the live reads that have the client's credential. */
  readonly #liveRequests = new Set<() => void>()
  /** Is set only with the `fetch` of Node.js, which is faster if it need not expect a redirect. */
  readonly #appendRoute?: Route
  /** Until a request has succeeded, the URL may be wrong. */
  #hasAnswered = false

  constructor(url: string | URL, token: Token | null | undefined, options: ClientOptions) {
    requireStandardUrl()
    requireValidOptions(options)
    const { protocol, origin, pathname } = absoluteUrl(url)
    if (!/^https?:$/.test(protocol)) throw new TypeError("the URL must begin with http or https")
    this.url = origin + pathname.replace(/\/+$/, "")
    this.retryForMs = options.retryForMs ?? 60_000
    this.timeoutMs = timerMs(options.timeoutMs ?? 40_000)
    if (options.timeoutMs == null) this.#shortWait = new ShortWait()
    if (!options.fetch && !hasResponseStreams()) this.hasStreamingFetch = false
    if (!options.fetch && hasNodeFetch()) this.#appendRoute = {}
    this.#origin = origin
    this.#options = options
    this.#credential = new Credential(token, this.timeoutMs, options.cacheToken)
    this.#firstContact = new FirstContact(origin)
    this.#limit = new RequestLimit(this.timeoutMs)
    const hasGetter = propertiesOf(options.headers).some(({ get }) => get)
    this.mayAddCredential = Boolean(options.fetch) || hasGetter
    this.credentialVaries = this.#credential.isPerRequest
      ? mayBeBackend()
      : !token && this.mayAddCredential && isBackend()
  }

  /** Whether the credential lets the appends of different calls share a request. */
  get sharesAppends(): boolean {
    return !this.credentialVaries || this.#options.multiplex === true
  }

  /**
   * Whether calls wait for those of other tasks, to share a request. A proxy may know only
   * the URLs of streams, and the application's `fetch` may replace the token by each caller's.
   */
  get sharesAcrossTasks(): boolean {
    return this.hasSharedAppends && !this.#options.fetch
  }

  /** Without a token, a wrapper of the global `fetch` may add each caller's own. */
  get sharesLoads(): boolean {
    if (this.#options.multiplex === true) return true
    return this.#credential.hasOneToken && this.sharesAcrossTasks
  }

  /** Whether each request calls the token function. */
  get asksEachCaller(): boolean {
    return this.#credential.isPerRequest
  }

  /** The token of the current caller. It needs `asksEachCaller`. */
  askCaller(signal?: AbortSignal): Promise<CallerToken> {
    return this.#credential.askCaller(signal)
  }

  /** Live readers retry as after a network failure, and so get a new token. */
  forgetToken(): void {
    this.#credential.forget()
    for (const cancel of this.#liveRequests) cancel()
  }

  /**
   * Prepares for a 403 inside a successful response, which `attempt` does not handle. Call it
   * before the request. The result says whether there is another token than the refused one.
   */
  prepareForRefusal(): (token: MaybeToken) => Promise<boolean> {
    const { rechecks } = this.#credential
    return (token) => this.#credential.hasOtherThan(token, rechecks)
  }

  send(path: string, request: Request = {}) {
    return this.open(path, request, readAll)
  }

  /** Retries until `consume` has taken what it needs from a response. */
  open<R>(path: string, request: Request, consume: Consumer<R>): Promise<R> {
    const retriedUntil = this.endOfRetries(request)
    return this.retry(request, () => this.attempt(path, request, consume, retriedUntil))
  }

  /** The `retriedUntil` of a call that begins now. */
  endOfRetries({ retryForMs = this.retryForMs }: Request): number {
    return endOfRetries(retryForMs)
  }

  /** Without `retriedUntil`, the attempt has the whole timeout. */
  async attempt<R>(
    path: string,
    request: Request,
    consume: Consumer<R>,
    retriedUntil = 0,
  ): Promise<R> {
    const send = (token: MaybeToken) => this.#exchange(path, request, token, retriedUntil)
    // A live read stays open, so a limit would keep further readers out.
    const isLimited =
      !request.query?.live && (request.limit || !(this.sharesAppends || isolatesRequests))
    try {
      // A token function can be slow or use this client, so it runs before the request is counted.
      const result = isLimited
        ? await this.#withToken(request, (token) => {
            const limit = request.limit ?? this.#limit
            return limit.run(path, merged(request, { token }), () => send(token).then(consume))
          })
        : await consume(await this.#withToken(request, send))
      this.#hasAnswered = true
      return result
    } catch (error) {
      if (error instanceof ForeignResponse && isWrite(routeOf(request.method ?? "GET", path))) {
        addNote(error, "the write may have been stored")
      }
      throw error
    }
  }

  #withToken<R>(request: Request, send: (token: MaybeToken) => Promise<R>): Promise<R> {
    const { token, callerToken, signal, keepalive, isReconnect } = request
    if (callerToken) return this.#credential.sendNew(send, callerToken)
    // A page that is closing has no time to fetch a token.
    return token ? send(token) : this.#credential.use(send, signal, keepalive || isReconnect)
  }

  async retry<R>(request: Request, attempt: (isRetry: boolean) => Promise<R>): Promise<R> {
    const { signal, retryForMs = this.retryForMs, pause = sleep } = request
    const deadline = performance.now() + retryForMs
    const backoff = new Backoff()
    for (let isRetry = false, refusedTokens = 0; ; isRetry = true) {
      try {
        throwIfAborted(signal)
        return await attempt(isRetry)
      } catch (error) {
        throwIfAborted(signal)
        const isLongLived = request.retryForMs === Infinity || request.isLongLived
        if (error instanceof TokenFailure && !isLongLived) {
          if (error.isOfCaller) throw error.cause
          const refusal = frameworkRefusalIn(error.cause)
          if (refusal) throw refusal
        }
        refusedTokens = hasStatus(error, 401) ? refusedTokens + 1 : 0
        // `Credential` renews only a token that it holds.
        const renews = retryForMs === Infinity || (isLongLived && this.#credential.isPerRequest)
        const canRetry =
          isTemporary(error) ||
          (refusedTokens > 0
            ? renews && this.#mayGetOtherToken(request, refusedTokens)
            : retryForMs === Infinity && this.#isRetriedWithoutLimit(error, request))
        const pauseMs = retryAfterMs(error)
        if (!canRetry || performance.now() + pauseMs >= deadline) {
          throw error instanceof TokenFailure ? error.final : error
        }
        request.onRetry?.(error)
        this.#options.onRetry?.(error)
        await pause(Math.min(pauseMs, MAX_RETRY_AFTER_MS) + backoff.next(), signal)
      }
    }
  }

  #mayGetOtherToken(request: Request, refusedTokens: number): boolean {
    return this.#credential.isRenewable && !request.token && refusedTokens < MAX_REFUSED_TOKENS
  }

  /** Failures that end a single request, but not a live reader or a shared document. */
  #isRetriedWithoutLimit(error: unknown, request: Request): boolean {
    if (hasStatus(error, 301) && !request.showsRetries) return false
    const isOutage = this.#hasAnswered && !request.isOptional && isFromProxy(error, request.method)
    return isOutage || hasCode(error, "DISK_FULL")
  }

  async #exchange(path: string, request: Request, token: MaybeToken, retriedUntil: number) {
    const { method, body, keepalive, signal, pin, firstChunkMs } = request
    const route = routeOf(method ?? "GET", path)
    const form = request.form ?? formOf(route)
    const query: Record<string, string> = {}
    eachPresent(request.query, (name, value) => {
      query[name] = value
    })
    if (pin?.incarnation) query.incarnation = pin.incarnation
    const headers = new Headers()
    eachPresent(this.#options.headers, (name, value) => headers.append(name, value))
    eachPresent(request.headers, (name, value) => headers.set(name, value))
    if (token?.startsWith(LINK_PREFIX)) query.token = token
    else if (token) headers.set("authorization", `Bearer ${token}`)
    const search = Object.keys(query).length > 0 ? `?${new URLSearchParams(query)}` : ""
    const url = new URL(this.url + path + search)
    const own = this.#options.fetch
    const { fetch, onTimeout } = own ? { fetch: own } : globalFetchFor(this.#origin)
    const onBody = (isStreamed: boolean) => {
      this.hasStreamingFetch = isStreamed
    }
    const openRequests = query.live && !request.token ? this.#liveRequests : undefined
    const { isRaw } = request
    const { timeoutMs } = this
    const hasProducer = headers.has(PRODUCER_ID_HEADER)
    const appendRoute = request.isRepeatable ? this.#appendRoute : undefined
    const ownPath = isRaw || request.form ? undefined : path
    // A `fetch` that does not stream shows only the end of a response, and not its beginning.
    const isPlainRead = ownPath && !query.live && this.hasStreamingFetch !== false
    const mayLeave = retriedUntil && (request.isRepeatable || (isPlainRead && isStreamRead(route)))
    const options = {
      fetch,
      token,
      timeoutMs,
      firstChunkMs,
      shortWait: mayLeave ? this.#shortWait : undefined,
      retriedUntil,
      onBody,
      onTimeout,
      openRequests,
      route,
      form,
      isRaw,
      pin,
      body,
      hasProducer,
      appendRoute,
      ownPath,
    }
    const init = { method, headers, body, keepalive, signal }
    if (this.#firstContact.hasResponse) return exchange(url, init, options)
    const mayWait = Boolean(query.live) || headers.has("prefer")
    return this.#firstContact.watch(fetch, { signal, mayWait }, (fetch) =>
      exchange(url, init, { ...options, fetch }),
    )
  }
}

/** Plain JavaScript has no compiler that would report these. */
function requireValidOptions(options: ClientOptions): void {
  const { headers, timeoutMs } = options
  if (timeoutMs != null && !(timeoutMs > 0)) throw new RangeError("timeoutMs must be more than 0")
  const hasFunction = propertiesOf(headers).some(({ value }) => typeof value === "function")
  if (hasFunction || (headers && tagOf(headers) !== "Object")) {
    const advice = "to send each caller's own token, pass a token function"
    throw new TypeError(`the option headers takes a plain object with values: ${advice}`)
  }
}

const propertiesOf = (fields?: Fields): PropertyDescriptor[] =>
  Object.values(Object.getOwnPropertyDescriptors(fields ?? {}))

/** Resolves a path as `fetch` does. A host and port without a scheme is a mistake, not a path. */
function absoluteUrl(url: string | URL): URL {
  const isRelative = typeof url === "string" && !/^[^/]*:/.test(url)
  if (!isRelative) return new URL(url)
  return new URL(url, globalThis.document?.baseURI ?? globalThis.location?.href)
}

function eachPresent(fields: Fields | undefined, visit: (name: string, value: string) => void) {
  for (const name of Object.keys(fields ?? {})) {
    const value = fields?.[name]
    if (value !== undefined && value !== null && value !== false) visit(name, String(value))
  }
}
