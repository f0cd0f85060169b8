/** Lets heartbeats leave between handlers that block the event loop. */

import { afterPendingIo } from "../runtime.js"
import { sleep } from "../signals.js"
import type { Heartbeats } from "./heartbeats.js"

/** No handler starts while the event loop has not run for so long. */
const MAX_BLOCKED_MS = 100
/** A heartbeat needs several rounds of the event loop, but its response may never come. */
const MAX_PAUSE_MS = 500

export class Pauses {
  readonly #heartbeats: Heartbeats
  /** Lasts from the start of a handler until the event loop has run. */
  #blockade?: { since: number; ended: Promise<void> }

  constructor(heartbeats: Heartbeats) {
    this.#heartbeats = heartbeats
  }

  /** Returns what a handler has to wait for before it asks again, or nothing if it may start now. */
  beforeHandler(): Promise<void> | undefined {
    const now = performance.now()
    this.#blockade ??= { since: now, ended: this.#letLoopRun(now) }
    return now - this.#blockade.since > MAX_BLOCKED_MS ? this.#blockade.ended : undefined
  }

  async #letLoopRun(since: number): Promise<void> {
    await new Promise<void>((resolve) => (afterPendingIo ?? setTimeout)(resolve))
    if (performance.now() - since > MAX_BLOCKED_MS) {
      // The timer of a heartbeat that is due fires before this one.
      await sleep(0)
      await this.#heartbeats.awaitResponse(MAX_PAUSE_MS)
    }
    this.#blockade = undefined
  }
}
