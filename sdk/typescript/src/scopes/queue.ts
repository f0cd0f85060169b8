/** The calls that write one scope stream. They take turns, and those that wait share an attempt. */

import { onAbort, sleep, standardController, unlessAborted } from "../signals.js"
import type { Outcome } from "./attempt.js"

/** After this time, a call starts beside the earlier attempt, whose `load` may hang. */
const MAX_WAIT_MS = 2000
const MAX_ATTEMPTS = 1000
const MAX_DELAY_MS = 100

type Run = (signal: AbortSignal) => Promise<Outcome>

interface Call {
  /** Makes this call run the attempt. */
  lead?(attempt: Attempt): void
  resolve(): void
  reject(error: unknown): void
  /** The attempt that it takes part in. Undefined while it waits for one. */
  attempt?: Attempt
  overtaken: number
}

interface Attempt {
  /** The newest of its calls, whose `load` it uses. */
  leader: Call
  /** The calls that began before this attempt, even if an earlier attempt still runs for them. */
  covered: Call[]
  controller: AbortController
}

export class ScopeQueue {
  /** Oldest first. */
  readonly #calls = new Set<Call>()
  /** The newest attempt, while it runs. */
  #current?: Attempt
  #timer?: ReturnType<typeof setTimeout>

  constructor(readonly onEmpty?: () => void) {}

  /** Resolves when an attempt that began after this call has stored its list. */
  write(run: Run, signal?: AbortSignal): Promise<void> {
    let forgetSignal = () => {}
    const result = new Promise<void>((resolve, reject) => {
      const call: Call = { resolve, reject, overtaken: 0 }
      void this.#runWhenLeading(call, run)
      this.#calls.add(call)
      forgetSignal = onAbort(signal, () => {
        this.#remove(call)
        this.#schedule()
      })
      // With a timer, other calls wait already.
      if (this.#timer === undefined) this.#schedule()
    })
    return unlessAborted(result, signal).finally(() => forgetSignal())
  }

  #schedule(hasWaitedEnough = false): void {
    const waiting = [...this.#calls].filter((call) => !call.attempt)
    const leader = waiting[waiting.length - 1]
    if (leader && this.#current && !hasWaitedEnough) {
      this.#timer ??= setTimeout(() => this.#schedule(true), MAX_WAIT_MS)
      return
    }
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#calls.size === 0) this.onEmpty?.()
    if (!leader) return
    const attempt = { leader, covered: [...this.#calls], controller: standardController() }
    for (const call of waiting) call.attempt = attempt
    this.#current = attempt
    leader.lead?.(attempt)
  }

  /** Each call runs its own attempt, so that `load` runs in the async context of its caller. */
  async #runWhenLeading(call: Call, run: Run): Promise<void> {
    const attempt = await new Promise<Attempt>((lead) => Object.assign(call, { lead }))
    void this.#runWhenLeading(call, run)
    await this.#run(attempt, run)
  }

  async #run(attempt: Attempt, run: Run): Promise<void> {
    const { signal } = attempt.controller
    const own = () => attempt.covered.filter((call) => call.attempt === attempt)
    try {
      const outcome = await run(signal)
      if (outcome.kind === "stored") this.#settle(attempt.covered, outcome.flaw && [outcome.flaw])
      else {
        const exhausted = own().filter((call) => ++call.overtaken >= MAX_ATTEMPTS)
        this.#settle(exhausted, [outcome.error])
        await sleep(Math.random() * Math.min(2 ** attempt.leader.overtaken, MAX_DELAY_MS), signal)
      }
    } catch (error) {
      this.#settle(own(), [error])
    }
    this.#end(attempt)
    this.#schedule()
  }

  #settle(calls: Call[], failure?: [error: unknown]): void {
    for (const call of calls) {
      if (failure) call.reject(failure[0])
      else call.resolve()
      this.#remove(call)
    }
  }

  /** An attempt ends with its leader, whose `load` may fail once its request has ended. */
  #remove(call: Call): void {
    this.#calls.delete(call)
    if (call.attempt?.leader === call) this.#end(call.attempt)
  }

  /** The calls that this attempt has not settled wait for the next one. */
  #end(attempt: Attempt): void {
    for (const call of attempt.covered) if (call.attempt === attempt) call.attempt = undefined
    if (this.#current === attempt) this.#current = undefined
    attempt.controller.abort()
  }
}
