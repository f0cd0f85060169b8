/** Sends a page's questions and changes one after the other, and retries the changes. */

import { HeadwaterError, hasStatus } from "../errors.js"
import { Backoff, isTemporary } from "../http/retry.js"
import { sleep } from "../signals.js"
import { within } from "./within.js"

/** An automatic request that follows a tool result within this time takes the result along. */
const DELAY_MS = 50
/** After this time, an outage is reported, and a page that has left the chat gives up. */
const PATIENCE_MS = 10_000
/** How long a question or a save waits for the previous one. */
export const PREVIOUS_WRITE_MS = 5000
/** The time between tries after the backend has refused a request, for example during a login. */
export const REFUSAL_DELAY_MS = 5000

export interface WritesOptions {
  /** Aborted when the page leaves the chat. */
  signal: AbortSignal
  hasUnsaved(): boolean
  /** One attempt to store the unsaved changes, if there are any. */
  save(): Promise<void>
  onError(error: unknown): void
}

export class Writes {
  readonly #options: WritesOptions
  #previous: Promise<unknown> = Promise.resolve()
  #isSaving = false

  constructor(options: WritesOptions) {
    this.#options = options
  }

  inOrder<R>(write: () => Promise<R>): Promise<R> {
    const written = within(PREVIOUS_WRITE_MS, this.#previous).then(write)
    this.#previous = written.catch(() => {})
    return written
  }

  /** Goes on until all changes are stored. */
  startSaving(): void {
    if (!this.#isSaving) void this.#saveAll()
  }

  async #saveAll() {
    const { signal, hasUnsaved, save, onError } = this.#options
    const backoff = new Backoff()
    let delayMs = DELAY_MS
    let failingSince = Infinity
    this.#isSaving = true
    do {
      // Leaving the chat ends the current wait.
      await sleep(delayMs, signal.aborted ? undefined : signal).catch(() => {})
      try {
        await this.inOrder(save)
        backoff.reset()
        delayMs = DELAY_MS
        failingSince = Infinity
      } catch (error) {
        failingSince = Math.min(failingSince, performance.now())
        const isLasting = !isTemporary(error) || performance.now() - failingSince > PATIENCE_MS
        if (isLasting) onError(explained(error))
        if (isLasting && signal.aborted) break
        delayMs = isTemporary(error) ? backoff.next() : REFUSAL_DELAY_MS
      }
    } while (hasUnsaved())
    this.#isSaving = false
  }
}

function explained(error: unknown): unknown {
  if (!(error instanceof HeadwaterError && hasStatus(error, 404, 405))) return error
  const detail = "the chat's route has no PATCH, so a change is stored only with the next question"
  return new HeadwaterError(error.status, error.code, detail)
}
