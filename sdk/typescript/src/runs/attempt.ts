/**
 * One call of the agent for a submitted run.
 *
 * The first and the last message of an attempt are written under the pool's lease. Its events are
 * not, because a lease covers a whole request, and runs could then share none. Instead, the first
 * message raises the epoch of the run's producer, so the server refuses each earlier worker's events.
 */

import { type EndReason, Interruption, relay, withGrace } from "../answers/relay.js"
import type { Source } from "../answers/source.js"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { isSameStream } from "../pin.js"
import { childController, onAbort } from "../signals.js"
import type { Stream } from "../stream.js"
import { append } from "../write/append.js"
import type { Producer } from "../write/producer.js"
import { readTail } from "./format.js"
import { awaited, STOP_CHECK_MS, toEvent } from "./worker.js"

const PRODUCER = "hw-worker"

interface Attempt {
  /** These two handles are pinned to the run's incarnation. */
  run: Stream
  leased: Stream
  /** This one can still read after a redaction. */
  unpinned: Stream
  /** The number of attempts before this one. */
  earlier: number
  events: (signal: AbortSignal) => Source<unknown> | PromiseLike<Source<unknown>>
  /** Gets the error that has ended the run. */
  report: (error: unknown) => Promise<unknown>
  /** Aborts when the worker stops, or loses its lease. */
  signal: AbortSignal
}

/** Returns if the run has ended or is gone, and throws if another attempt has to follow. */
export async function attempt(options: Attempt): Promise<void> {
  const { run, leased, earlier, events, report, signal } = options
  const epoch = 2 * earlier
  const stop = childController()
  let hasBegun = false

  async function write(abandon: AbortSignal) {
    const store = (message: object, close = false, producer?: Producer) => {
      const request = { close, retryForMs: Infinity, signal: abandon, isLongLived: true }
      return append(leased.endpoint, [leased.endpoint.codec.encode(message)], request, producer)
    }
    const end = (reason: EndReason) =>
      reason === "interrupted" ? store({ type: "paused" }) : store({ type: "end", reason }, true)
    await store({ type: earlier ? "resumed" : "start" }, false, {
      id: PRODUCER,
      epoch,
      sequence: 0,
    })
    hasBegun = true
    return relay(run, {
      source: (agent) => (agent.aborted ? [] : awaited(events(agent))),
      toEvent,
      checkEveryMs: STOP_CHECK_MS,
      hasEnded: (checking) => hasEnded(options, checking),
      end,
      // No writer has used this epoch, so this one need not ask for the tail.
      writing: { producerId: PRODUCER, epoch: epoch + 1, prepare: async () => {} },
      signal: stop.signal,
      abandon,
    })
  }

  signal.throwIfAborted()
  const stopListening = onAbort(signal, () => stop.abort(new Interruption()))
  try {
    await withGrace(stop.signal, 0, write)
  } catch (error) {
    signal.throwIfAborted()
    if (!hasBegun && !hasCode(error, ...STREAM_ENDED)) throw error
    // The run is still open if the server has refused an event, for example for its size.
    const closing = leased.unordered.close({ type: "end", reason: "error" }, { signal })
    const refusal = await closing.catch((cause) => cause)
    if (refusal && !hasCode(refusal, "STREAM_CLOSED", ...STREAM_ENDED)) throw refusal
    if (!hasCode(refusal, ...STREAM_ENDED)) await report(error)
  } finally {
    stopListening()
  }
  signal.throwIfAborted()
}

/** It reads, because HEAD would not keep a silent run from expiring. */
async function hasEnded({ run, unpinned }: Attempt, signal: AbortSignal): Promise<boolean> {
  try {
    const { closed, incarnation } = await readTail(unpinned, { last: 0, signal })
    return closed || !isSameStream(String(incarnation), String(run.incarnation))
  } catch (error) {
    // The pool notices an outage, or a credential that has ended.
    return hasCode(error, ...STREAM_ENDED)
  }
}
