/** Copies the output of a model into a stream, and ends the stream with the reason. */

import { hasCode, hasStatus, isRedacted, STREAM_ENDED } from "../errors.js"
import { childController, onAbort, sleep } from "../signals.js"
import type { Stream } from "../stream.js"
import type { WriterOptions } from "../write/writer.js"
import { type Source, SourceReader } from "./source.js"

/** While the model is silent, the writer checks this often whether the answer was stopped. */
const SILENCE_MS = 1000
/** After an abort, the caller waits this long for the end to be stored. */
const GRACE_MS = 2000

/**
 * Why an answer or a run has ended: its source was exhausted (`complete`) or has thrown (`error`),
 * somebody has `stopped` it, or its process has died or shut down (`interrupted`).
 */
export type EndReason = "complete" | "stopped" | "error" | "interrupted"
/** The last message of an answer or a run. */
export type End = {
  /** Tells this message from the events before it. */
  type: "end"
  /** Why nothing follows. */
  reason: EndReason
}

type Outcome = "complete" | "stopped"

/** An abort with this reason ends the answer with `interrupted` instead of `stopped`. */
export class Interruption extends Error {
  override name = "AbortError"

  constructor() {
    super("the process stops")
  }
}

interface Relay<T, E> {
  source: (signal: AbortSignal) => Source<T>
  /** The application's code has not got that signal, so it cannot end while it is silent. */
  lacksSignal?: boolean
  /** What the source still holds when it ends, fails or is stopped. */
  takeRest?: () => T[]
  toEvent: (item: T) => E
  /** Appended while the model is silent, so that readers can tell when the writer has died. */
  heartbeat?: E
  /** Replaces `SILENCE_MS`. A stop reaches a silent model within twice this time. */
  checkEveryMs?: number
  /** Replaces the check whether another process has ended the stream. */
  hasEnded?: (signal: AbortSignal) => Promise<boolean>
  /** Replaces the request that closes the stream. */
  end?: (reason: EndReason) => Promise<unknown>
  /** Further options for the writer of the events. */
  writing?: WriterOptions
  /** Gets a function that counts the events which the server has acknowledged. */
  onStart?: (countStored: () => number) => void
  /** Stops the model. */
  signal?: AbortSignal
  /** Ends the requests. */
  abandon?: AbortSignal
}

/**
 * Returns "stopped" soon after an abort, even while the server is down. `write` goes on in the
 * background for `retryForMs`, until its own signal is aborted.
 */
export function withGrace(
  signal: AbortSignal | undefined,
  retryForMs: number,
  write: (abandon: AbortSignal) => Promise<Outcome>,
): Promise<Outcome> {
  const [abandon, done] = [childController(), childController()]
  return new Promise((resolve, reject) => {
    const afterAbort = async () => {
      await sleep(GRACE_MS, done.signal)
      resolve("stopped")
      if (retryForMs < Infinity) await sleep(retryForMs, done.signal).then(() => abandon.abort())
    }
    const remove = onAbort(signal, () => afterAbort().catch(() => {}))
    write(abandon.signal)
      .then(resolve, (error) =>
        hasCode(error, "STREAM_CLOSED") ? resolve("stopped") : reject(error),
      )
      .finally(() => {
        remove()
        done.abort()
      })
  })
}

/**
 * Also waits for the source's cleanup.
 * Throws `STREAM_CLOSED` if another process has ended the stream.
 */
export async function relay<T, E>(stream: Stream<E | End>, options: Relay<T, E>): Promise<Outcome> {
  const { toEvent, heartbeat, abandon, checkEveryMs = SILENCE_MS } = options
  const request = { retryForMs: Infinity, signal: abandon }
  const writer = stream.writer({ ...request, ...options.writing })
  const model = childController(options.signal)
  const { signal } = model
  const reader = new SourceReader(signal, () => writer.flush())
  let isSilent = true
  let awaitsCleanup = true
  let appended = 0

  function append(event: E) {
    writer.append(event)
    appended++
    if (writer.unsent === 1) writer.flush().catch((error) => model.abort(error))
  }

  /** In a long outage, the model waits for room in the queue. */
  async function appendOrWait(event: E): Promise<void> {
    try {
      append(event)
    } catch (error) {
      if (!hasCode(error, "QUEUE_FULL")) throw error
      await writer.flush()
      append(event)
    }
  }

  async function watchSilence() {
    for (;;) {
      isSilent = true
      await sleep(checkEveryMs, signal)
      if (!isSilent || writer.unsent > 0) continue
      if (heartbeat) append(heartbeat)
      else if (await (options.hasEnded?.(signal) ?? hasEnded(stream, signal))) {
        awaitsCleanup = !(isSilent && options.lacksSignal)
        model.abort()
      }
    }
  }

  /** Throws the failure of the stream, if that has ended the source. */
  async function storeEnd(reason: EndReason): Promise<void> {
    for (const item of options.takeRest?.() ?? []) await appendOrWait(toEvent(item))
    await writer.flush()
    await (options.end?.(reason) ?? stream.unordered.close({ type: "end", reason }, request))
  }

  let reason: EndReason = "error"
  watchSilence().catch(() => {})
  options.onStart?.(() => appended - writer.unsent)
  try {
    for await (const item of reader.read(options.source(signal))) {
      isSilent = false
      await appendOrWait(toEvent(item))
    }
    reason = "complete"
  } catch (error) {
    if (!signal.aborted) throw error
    reason = signal.reason instanceof Interruption ? "interrupted" : "stopped"
  } finally {
    model.abort()
    const cleanup = awaitsCleanup && reason !== "complete" ? reader.waitForCleanup() : undefined
    await storeEnd(reason).finally(() => cleanup)
  }
  return reason === "complete" ? reason : "stopped"
}

async function hasEnded<E>(stream: Stream<E>, signal: AbortSignal): Promise<boolean> {
  try {
    return (await stream.head({ signal })).closed
  } catch (error) {
    // A credential that cannot read learns of a stop only by its next append.
    if (hasStatus(error, 403)) throw error
    return hasCode(error, "STREAM_REPLACED") || isGone(stream, signal)
  }
}

/** A 404 to HEAD has no error code, and may be that of a proxy. */
function isGone<E>(stream: Stream<E>, signal: AbortSignal): Promise<boolean> {
  const isEnded = (error: unknown) => hasCode(error, ...STREAM_ENDED) && !isRedacted(error)
  return stream.attrs({ signal }).then(() => false, isEnded)
}
