/** Receives the beginning of a response before its stream's turn. */

import type { Incoming } from "../http/incoming.js"
import { hasFewConnections } from "../runtime.js"
import { childController, sleep } from "../signals.js"

/** A loop without a batch for so long may need the connections of the responses that wait. */
const MAX_STALL_MS = 20_000

export type Progress = { batches: number }

export class ReadAhead {
  readonly #progress: Progress
  readonly #waiting: AbortController
  readonly #received: Promise<Incoming | undefined>

  constructor(
    response: Promise<Incoming>,
    maxBytes: number,
    progress: Progress,
    signal: AbortSignal,
  ) {
    this.#progress = progress
    this.#waiting = childController(signal)
    // The stream's own request gets the error, after the batches of the streams before it.
    this.#received = response
      .then((opened) => this.#receive(opened, maxBytes))
      .catch(() => undefined)
  }

  /** The response, from its first byte. Undefined if it has failed. */
  take(): Promise<Incoming | undefined> {
    this.#waiting.abort()
    return this.#received
  }

  async #receive(incoming: Incoming, maxBytes: number): Promise<Incoming> {
    const { signal } = this.#waiting
    const received: Uint8Array[] = []
    for (let bytes = 0; !signal.aborted; ) {
      const chunk = await incoming.chunks.next()
      if (chunk.done) break
      received.push(chunk.value)
      bytes += chunk.value.length
      if (bytes < maxBytes) continue
      this.#untilConnectionIsNeeded().then(incoming.cancel, () => {})
      break
    }
    return { ...incoming, chunks: chain(received, incoming.chunks) }
  }

  /** Rejects at the stream's turn. */
  async #untilConnectionIsNeeded(): Promise<void> {
    const { signal } = this.#waiting
    signal.throwIfAborted()
    if (hasFewConnections()) return
    for (let batches = -1; batches < this.#progress.batches; ) {
      batches = this.#progress.batches
      await sleep(MAX_STALL_MS, signal)
    }
  }
}

async function* chain(first: Uint8Array[], rest: Incoming["chunks"]): Incoming["chunks"] {
  try {
    yield* first.splice(0)
    yield* rest
  } finally {
    await rest.return()
  }
}
