/** Extends the leases of a worker, all in the same requests. */

import { withDeadline } from "../deadline.js"
import { standardController, timerMs, unlessAborted } from "../signals.js"
import type { HeldWake } from "./held-wake.js"

const BEATS_PER_LEASE = 3

type Send = (wakes: HeldWake[], signal: AbortSignal) => Promise<unknown>

export class Heartbeats {
  readonly #send: Send
  readonly #wakes = new Set<HeldWake>()
  #timer?: ReturnType<typeof setTimeout>
  #dueAt = Infinity
  /** Aborted when no wake is left. */
  #requests?: AbortController
  #open?: Promise<unknown>

  constructor(send: Send) {
    this.#send = send
  }

  add(wake: HeldWake): void {
    this.#wakes.add(wake)
    this.#schedule(wake)
  }

  delete(wake: HeldWake): void {
    this.#wakes.delete(wake)
    if (this.#wakes.size > 0) return
    clearTimeout(this.#timer)
    this.#dueAt = Infinity
    this.#requests?.abort()
    this.#requests = undefined
  }

  /** Waits for the response to the newest heartbeat, if that is open. Each is awaited only once. */
  async awaitResponse(maxMs: number): Promise<void> {
    const open = this.#open
    this.#open = undefined
    if (open)
      await withDeadline(maxMs, undefined, (end) => unlessAborted(open, end)).catch(() => {})
  }

  #schedule({ leaseMs }: HeldWake): void {
    const delayMs = leaseMs / BEATS_PER_LEASE
    const dueAt = performance.now() + delayMs
    if (dueAt >= this.#dueAt) return
    this.#dueAt = dueAt
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#beat(), timerMs(delayMs))
  }

  /** The next one does not wait for its response, which may never come. */
  #beat(): void {
    this.#dueAt = Infinity
    for (const wake of this.#wakes) this.#schedule(wake)
    const wakes = [...this.#wakes].filter(({ isOver }) => !isOver)
    if (wakes.length === 0) return
    const usefulMs = wakes.reduce((most, { leaseMs }) => Math.max(most, leaseMs), 0)
    this.#requests ??= standardController()
    const send = (signal: AbortSignal) => this.#send(wakes, signal)
    // A lease that no heartbeat extends is lost by its own timer.
    for (const wake of wakes) wake.watch()
    this.#open = withDeadline(usefulMs, this.#requests.signal, send).catch(() => {})
  }
}
