/** The token of a client, and its renewal. */

import { ForeignResponse, HeadwaterError, hasStatus } from "../errors.js"
import { isolatesRequests, mayBeBackend } from "../runtime.js"
import { childController, sleep, unlessAborted } from "../signals.js"
import { SingleFlight } from "../single-flight.js"
import { frameworkSignalIn } from "./framework-signals.js"

/**
 * An API key, a JWT, the token of a signed link, or a function that returns one. A backend calls the
 * function for each request, and a page reuses its result for 5 seconds: see `cacheToken`.
 */
export type Token = string | (() => MaybeToken | Promise<MaybeToken>)

/** The result of a token function. If it is empty, the client sends no credential. */
export type MaybeToken = string | null | undefined
type Source = Exclude<Token, string>
type Held = { token: MaybeToken; receivedAt: number }
/** What the token function has returned for one caller. */
export type CallerToken = Held
type Send<R> = (token: MaybeToken) => Promise<R>

/** The beginning of a signed link's token, and its default lifetime. */
export const LINK_PREFIX = "hwl_"
export const LINK_SECONDS = 900

/** RFC 6750. Anything else is likely the error page of the token endpoint. */
const BEARER_TOKEN = /^[\w.~+/-]*=*$/

/** The least time between two calls of the token function that are caused by a 403. */
const RECHECK_INTERVAL_MS = 1000

/** How long a page uses a token by default. Its user may have signed out since. */
const PAGE_REUSE_MS = 5000

/** The token function has failed, which counts as a network failure. */
export class TokenFailure extends HeadwaterError {
  /** With `isOfCaller`, it may be a refusal of the current user, and ends a single request. */
  constructor(
    override readonly cause: unknown,
    readonly isOfCaller = false,
  ) {
    super(0, "UNREACHABLE", `the token function failed: ${cause}`)
  }

  /** The error for the caller when the retries end. `fetch` reports the network by a TypeError. */
  get final(): unknown {
    return this.cause instanceof TypeError ? this : this.cause
  }
}

export class Credential {
  /** Whether each request calls the token function. */
  readonly isPerRequest: boolean
  readonly #source: Token | null | undefined
  readonly #timeoutMs: number
  readonly #reuseMs: number
  /** `forget` replaces it, which discards the result of a call that still runs. */
  #renewal = new SingleFlight<Held>()
  #held?: Held
  /** The last call that a 403 has caused. */
  #recheck?: { startedAt: number; running?: Promise<unknown> }
  #startedRechecks = 0
  /** The number of the newest such call that has ended, counted from 1. */
  #endedRecheck = 0

  constructor(source: Token | null | undefined, timeoutMs: number, cacheToken?: boolean) {
    this.#source = source
    this.#timeoutMs = timeoutMs
    this.isPerRequest = this.isRenewable && !(cacheToken ?? !mayBeBackend())
    this.#reuseMs = cacheToken ? Infinity : PAGE_REUSE_MS
  }

  /** Whether there is a token that all requests carry. */
  get hasOneToken(): boolean {
    return Boolean(this.isRenewable ? this.#held?.token : this.#source)
  }

  get isRenewable(): boolean {
    return typeof this.#source === "function"
  }

  /** How many calls of the token function a 403 has caused. See `hasOtherThan`. */
  get rechecks(): number {
    return this.#startedRechecks
  }

  forget(): void {
    this.#renewal = new SingleFlight()
    this.#held = undefined
    this.#recheck = undefined
  }

  /**
   * Sends with a valid token, and after a 403 once more if there is another one.
   * With `takesHeld`, a token that the client holds is valid whatever its age.
   */
  async use<R>(send: Send<R>, signal?: AbortSignal, takesHeld = false): Promise<R> {
    if (this.isPerRequest) return this.sendNew(send, await this.askCaller(signal))
    const { rechecks } = this
    let forbidden: { token: MaybeToken } | undefined
    const sendFirst = (token: MaybeToken) =>
      send(token).catch((error) => {
        if (hasStatus(error, 403)) forbidden = { token }
        throw error
      })
    try {
      return await this.#sendValid(sendFirst, signal, takesHeld)
    } catch (error) {
      if (!forbidden || !(await this.hasOtherThan(forbidden.token, rechecks, signal))) throw error
      return this.#sendValid(send, signal)
    }
  }

  /** Calls the token function in the caller's async context. It needs `isPerRequest`. */
  askCaller(signal?: AbortSignal): Promise<CallerToken> {
    return unlessAborted(this.#call(this.#source as Source), signal)
  }

  /**
   * Whether a request that has got 403 with this token can be sent with another one, because the
   * user has a new right, or another user has signed in. If the function fails, the token stays.
   * `rechecks` is the count from before the request: those calls may be older than the right.
   */
  async hasOtherThan(token: MaybeToken, rechecks: number, signal?: AbortSignal): Promise<boolean> {
    if (typeof this.#source !== "function" || this.isPerRequest) return false
    while (this.#held && this.#endedRecheck <= rechecks) {
      const { running, startedAt = -Infinity } = this.#recheck ?? {}
      const waitMs = startedAt + RECHECK_INTERVAL_MS - performance.now()
      if (running && !isolatesRequests) await unlessAborted(running, signal)
      else if (waitMs > 0) await sleep(waitMs, signal)
      else await unlessAborted(this.#startRecheck(this.#source), signal)
    }
    return !this.#held || this.#held.token !== token
  }

  #startRecheck(source: Source): Promise<unknown> {
    const number = ++this.#startedRechecks
    const startedAt = performance.now()
    const end = () => {
      this.#endedRecheck = Math.max(this.#endedRecheck, number)
      if (this.#recheck?.running === running) this.#recheck = { startedAt }
    }
    const running: Promise<unknown> = this.#renew(source).then(end, end)
    this.#recheck = { startedAt, running }
    return running
  }

  /** Sends with the present token, and after a 401 once more with a new one. */
  async #sendValid<R>(send: Send<R>, signal?: AbortSignal, takesHeld = false): Promise<R> {
    if (typeof this.#source !== "function") return send(this.#source)
    const first = takesHeld ? this.#held : this.#fresh
    try {
      if (first) return await this.#send(send, first)
    } catch (error) {
      if (!hasStatus(error, 401)) throw error
    }
    let held = this.#fresh
    while (!held) {
      const renewal = this.#renewal
      const renewed = await unlessAborted(this.#renew(this.#source), signal)
      held = renewal === this.#renewal ? renewed : this.#fresh
    }
    return this.sendNew(send, held)
  }

  /** By the wall clock, since `performance.now` can stand still while a device sleeps. */
  get #fresh(): Held | undefined {
    const held = this.#held
    return held && Math.abs(Date.now() - held.receivedAt) < this.#reuseMs ? held : undefined
  }

  /** Sends with a result of the token function that no request has used before. */
  async sendNew<R>(send: Send<R>, held: Held): Promise<R> {
    try {
      return await this.#send(send, held)
    } catch (error) {
      // A backend has no token for a visitor. Elsewhere, `undefined` comes from an error's JSON.
      const isMissing = held.token === undefined && !this.isPerRequest
      const isToken = !isMissing && BEARER_TOKEN.test(held.token ?? "")
      throw hasStatus(error, 401) && !isToken ? new TokenFailure(error, this.isPerRequest) : error
    }
  }

  async #send<R>(send: Send<R>, held: Held): Promise<R> {
    try {
      return await send(held.token)
    } catch (error) {
      if (hasStatus(error, 401) && this.#held === held) this.#held = undefined
      throw error
    }
  }

  #renew(source: Source): Promise<Held> {
    const renewal = this.#renewal
    return renewal.run(async () => {
      const held = await this.#call(source)
      if (renewal === this.#renewal) this.#held = held
      return held
    })
  }

  async #call(source: Source): Promise<Held> {
    let hasResult = false
    try {
      const result = await this.#callWithTimeout(source)
      hasResult = true
      return { token: toToken(result), receivedAt: Date.now() }
    } catch (error) {
      if (error instanceof HeadwaterError && !(error instanceof ForeignResponse)) throw error
      const isOfNetwork = error instanceof TypeError && !hasResult
      throw frameworkSignalIn(error) ?? new TokenFailure(error, this.isPerRequest && !isOfNetwork)
    }
  }

  async #callWithTimeout(source: Source): Promise<MaybeToken> {
    const deadline = childController()
    const timer = setTimeout(() => deadline.abort(new TypeError("timed out")), this.#timeoutMs)
    try {
      return await unlessAborted(Promise.resolve(source()), deadline.signal)
    } finally {
      clearTimeout(timer)
    }
  }
}

function toToken(result: MaybeToken): MaybeToken {
  const token = typeof result === "string" ? result.trim() : result
  if (token && (typeof token !== "string" || /[^ -~]/.test(token))) {
    throw new TypeError("the function's result is not a token")
  }
  return token
}
