/** Writes the events of a run that has claimed its thread. */

import { drainable } from "../answers/drain.js"
import { Heartbeat, RUN_HEARTBEAT } from "../answers/heartbeat.js"
import { relay, withGrace } from "../answers/relay.js"
import { iteratorOf, type Source } from "../answers/source.js"
import { hasCode, STREAM_ENDED } from "../errors.js"
import type { Stream } from "../stream.js"
import { append } from "../write/append.js"
import { checkedJson } from "./format.js"

/** Leaves a second of the two in which a stop has to reach a silent tool. */
export const STOP_CHECK_MS = 500

/**
 * The JSON events of an agent. A function is called only if the thread is free, and gets a signal
 * that is aborted when the run ends.
 */
export type RunSource<E> = Source<E> | ((signal: AbortSignal) => Source<E> | PromiseLike<Source<E>>)

export function requireSource(events: unknown): void {
  const isIterable = [Symbol.asyncIterator, Symbol.iterator].some((key) => key in Object(events))
  if (typeof events === "function" || (typeof events === "object" && isIterable)) return
  throw new TypeError("the events of a run are an iterable, or a function that returns one")
}

/** Ends a source that no run will read. */
export async function discard<E>(events: RunSource<E>): Promise<void> {
  if (typeof events !== "function") await iteratorOf(events).return?.()
}

/** Throws the error of the agent or of the stream, unless the run was deleted. */
export async function writeRun<E>(run: Stream, events: RunSource<E>): Promise<void> {
  // Heartbeats go through the writer, so runs share requests, and a refusal cancels the agent.
  // This sends further ones while the writer is held up, as by a long upload.
  const heartbeat = new Heartbeat(run.endpoint, "run")
  try {
    await drainable(run, undefined, (stop) =>
      withGrace(stop, run.retryForMs, (abandon) =>
        relay(run, {
          source: (signal) => (typeof events === "function" ? awaited(events(signal)) : events),
          toEvent,
          heartbeat: RUN_HEARTBEAT,
          checkEveryMs: STOP_CHECK_MS,
          onStart: (countStored) => heartbeat.start(countStored),
          signal: stop,
          abandon,
        }).finally(() => heartbeat.stop()),
      ),
    )
  } catch (error) {
    // The run is still open if the server has refused an event, for example for its size.
    const end = run.endpoint.codec.encode({ type: "end", reason: "error" })
    const request = { close: true, isLongLived: true }
    const refusal = await append(run.endpoint, [end], request).catch((cause) => cause)
    if (!hasCode(refusal, ...STREAM_ENDED)) throw error
  }
}

/** Not a generator, which would pass `return` on only after the source's next event. */
export function awaited<E>(source: Source<E> | PromiseLike<Source<E>>): Source<E> {
  if (typeof Object(source).then !== "function") return source as Source<E>
  const items = Promise.resolve(source).then(iteratorOf)
  return {
    [Symbol.asyncIterator]: () => ({
      next: async () => (await items).next(),
      return: async () => (await items).return?.() ?? { done: true, value: undefined },
    }),
  }
}

export function toEvent(event: unknown) {
  return { type: "event", event: checkedJson("an event", event) }
}
