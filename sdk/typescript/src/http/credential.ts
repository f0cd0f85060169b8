/** The token of a client, and its renewal. */

import { ForeignResponse, HeadwaterError, hasStatus } from "../errors.js"
import { isBackend, isolatesRequests } from "../runtime.js"
import { childController, sleep, unlessAborted } from "../signals.js"
import { SingleFlight } from "../single-flight.js"
import { frameworkSignalIn } from "./framework-signals.js"
import { warnOnce } from "./warnings.js"

/**
 * An API key, a JWT, the token of a signed link, or a function that returns one. The client uses a
 * function's result for all calls, until a 401, a 403 or `forgetToken`. If the result depends on the
 * current user of a backend, pass `cacheToken: false`.
 */
export type Token = string | (() => MaybeToken | Promise<MaybeToken>)

/** The result of a token function. If it is empty, the client sends no credential. */
export type MaybeToken = string | null | undefined
type Send<R> = (token: MaybeToken) => Promise<R>

/** RFC 6750. Anything else is likely the error page of the token endpoint. */
const BEARER_TOKEN = /^[\w.~+/-]*=*$/

/** The least time between two calls of the token function that are caused by a 403. */
const RECHECK_INTERVAL_MS = 1000

const REUSE_WARNING =
  "a client uses one result of its token function for all callers. " +
  "If the token depends on the current user, pass cacheToken: false. " +
  "If it is the same for all, pass cacheToken: true"

/** The token function has failed, which counts as a network failure. */
export class TokenFailure extends HeadwaterError {
  constructor(override readonly cause: unknown) {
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
  readonly #warnsOfReuse: boolean
  #wasUsed = false
  /** `forget` replaces it, which discards the result of a call that still runs. */
  #renewal = new SingleFlight<{ token: MaybeToken }>()
  #held?: { token: MaybeToken }
  /** The last call that a 403 has caused. */
  #recheck?: { startedAt: number; running?: Promise<unknown> }
  #startedRechecks = 0
  /** The number of the newest such call that has ended, counted from 1. */
  #endedRecheck = 0

  constructor(source: Token | null | undefined, timeoutMs: number, cacheToken?: boolean) {
    this.#source = source
    this.#timeoutMs = timeoutMs
    this.isPerRequest = this.isRenewable && cacheToken === false
    this.#warnsOfReuse = this.isRenewable && typeof cacheToken !== "boolean" && isBackend()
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
    this.#wasUsed = false
  }

  /** Sends with a valid token, and after a 403 once more if there is another one. */
  async use<R>(send: Send<R>, signal?: AbortSignal): Promise<R> {
    if (this.isPerRequest && typeof this.#source === "function") {
      return send(await unlessAborted(this.#callUncached(this.#source), signal))
    }
    if (this.#warnsOfReuse && this.#wasUsed) warnOnce(REUSE_WARNING)
    this.#wasUsed = true
    const { rechecks } = this
    let forbidden: { token: MaybeToken } | undefined
    const sendFirst = (token: MaybeToken) =>
      send(token).catch((error) => {
        if (hasStatus(error, 403)) forbidden = { token }
        throw error
      })
    try {
      return await this.#sendValid(sendFirst, signal)
    } catch (error) {
      if (!forbidden || !(await this.hasOtherThan(forbidden.token, rechecks, signal))) throw error
      return this.#sendValid(send, signal)
    }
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

  #startRecheck(source: Exclude<Token, string>): Promise<unknown> {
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
  async #sendValid<R>(send: Send<R>, signal?: AbortSignal): Promise<R> {
    if (typeof this.#source !== "function") return send(this.#source)
    try {
      if (this.#held) return await this.#send(send, this.#held)
    } catch (error) {
      if (!hasStatus(error, 401)) throw error
    }
    let held = this.#held
    while (!held) {
      const renewal = this.#renewal
      const renewed = await unlessAborted(this.#renew(this.#source), signal)
      held = renewal === this.#renewal ? renewed : this.#held
    }
    try {
      return await this.#send(send, held)
    } catch (error) {
      const isToken = held.token !== undefined && BEARER_TOKEN.test(held.token ?? "")
      throw hasStatus(error, 401) && !isToken ? new TokenFailure(error) : error
    }
  }

  async #send<R>(send: Send<R>, held: { token: MaybeToken }): Promise<R> {
    try {
      return await send(held.token)
    } catch (error) {
      if (hasStatus(error, 401) && this.#held === held) this.#held = undefined
      throw error
    }
  }

  #renew(source: Exclude<Token, string>) {
    return this.#renewal.run(() => this.#call(source))
  }

  async #call(source: Exclude<Token, string>) {
    const renewal = this.#renewal
    try {
      const held = { token: toToken(await this.#callWithTimeout(source)) }
      if (renewal === this.#renewal) this.#held = held
      return held
    } catch (error) {
      const isRefusal = error instanceof HeadwaterError && !(error instanceof ForeignResponse)
      throw isRefusal ? error : (frameworkSignalIn(error) ?? new TokenFailure(error))
    }
  }

  /** Only a failure of the network is retried. Other exceptions, such as a redirect, are final. */
  async #callUncached(source: Exclude<Token, string>): Promise<MaybeToken> {
    const result = await this.#callWithTimeout(source).catch((error) => {
      throw (
        frameworkSignalIn(error) ?? (error instanceof TypeError ? new TokenFailure(error) : error)
      )
    })
    return toToken(result)
  }

  async #callWithTimeout(source: Exclude<Token, string>): Promise<MaybeToken> {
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
