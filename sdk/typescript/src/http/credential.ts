/** The token of a client, and its renewal. */

import { ForeignResponse, HeadwaterError, hasStatus } from "../errors.js"
import { isolatesRequests } from "../runtime.js"
import { childController, unlessAborted } from "../signals.js"
import { SingleFlight } from "../single-flight.js"

/**
 * An API key, a JWT or the token of a signed link. A function is called again after a 401 or a 403,
 * and after `forgetToken`.
 */
export type Token = string | (() => MaybeToken | Promise<MaybeToken>)

export type MaybeToken = string | null | undefined
type Send<R> = (token: MaybeToken) => Promise<R>

/** RFC 6750. Anything else is likely the error page of the token endpoint. */
const BEARER_TOKEN = /^[\w.~+/-]*=*$/

/** The least time between two calls of the token function that are caused by a 403. */
const RECHECK_INTERVAL_MS = 1000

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
  readonly #source: Token | null | undefined
  readonly #timeoutMs: number
  /** `forget` replaces it, which discards the result of a call that still runs. */
  #renewal = new SingleFlight<{ token: MaybeToken }>()
  #held?: { token: MaybeToken }
  /** The last call that a 403 has caused. */
  #recheck?: { startedAt: number; ended: Promise<unknown> }

  constructor(source: Token | null | undefined, timeoutMs: number) {
    this.#source = source
    this.#timeoutMs = timeoutMs
  }

  get isRenewable(): boolean {
    return typeof this.#source === "function"
  }

  forget(): void {
    this.#renewal = new SingleFlight()
    this.#held = undefined
    this.#recheck = undefined
  }

  /** Sends with a valid token, and after a 403 once more if there is another one. */
  async use<R>(send: Send<R>, signal?: AbortSignal): Promise<R> {
    let forbidden: { token: MaybeToken } | undefined
    const sendFirst = (token: MaybeToken) =>
      send(token).catch((error) => {
        if (hasStatus(error, 403)) forbidden = { token }
        throw error
      })
    try {
      return await this.#sendValid(sendFirst, signal)
    } catch (error) {
      if (!forbidden || !(await this.hasOtherThan(forbidden.token, signal))) throw error
      return this.#sendValid(send, signal)
    }
  }

  /**
   * Whether a request that has got 403 with this token can be sent with another one, because
   * another user has signed in. If the token function fails, the present token stays.
   */
  async hasOtherThan(token: MaybeToken, signal?: AbortSignal): Promise<boolean> {
    if (typeof this.#source !== "function") return false
    const isReplaced = () => !this.#held || this.#held.token !== token
    if (isReplaced()) return true
    const now = performance.now()
    if (!this.#recheck || now - this.#recheck.startedAt >= RECHECK_INTERVAL_MS) {
      this.#recheck = { startedAt: now, ended: this.#renew(this.#source).catch(() => {}) }
    } else if (isolatesRequests) {
      return false
    }
    await unlessAborted(this.#recheck.ended, signal)
    return isReplaced()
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
    const deadline = childController()
    const timer = setTimeout(() => deadline.abort(new TypeError("timed out")), this.#timeoutMs)
    try {
      const result = await unlessAborted(Promise.resolve(source()), deadline.signal)
      const token = typeof result === "string" ? result.trim() : result
      if (token && (typeof token !== "string" || /[^ -~]/.test(token))) {
        throw new TypeError("its result is not a token")
      }
      const held = { token }
      if (renewal === this.#renewal) this.#held = held
      return held
    } catch (error) {
      const isRefusal = error instanceof HeadwaterError && !(error instanceof ForeignResponse)
      throw isRefusal ? error : new TokenFailure(error)
    } finally {
      clearTimeout(timer)
    }
  }
}
