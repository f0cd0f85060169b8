/**
 * The streams of runs, which the Python package shares.
 *
 * A run is an answer with events in place of tokens, in the stream `run-THREAD.hw-KEY`. The stream
 * `thread-THREAD` has a claim for each run. A claim names only the key, so whoever may append to
 * one thread cannot make a backend read or stop the run of another.
 *
 * The key of a submitted run begins with `q`. Its input waits in the stream `hw-queue-THREAD`, which
 * no scope for threads or runs covers. Its first message is `queued`. Each worker then appends
 * `start` or `resumed` before it calls the agent, and `paused` if it stops before the run's end.
 */

import type { End, EndReason } from "../answers/relay.js"
import type { Batch, ReadOptions } from "../read/reader.js"
import { repeatIfRedacted } from "../read/redactions.js"
import type { Stream } from "../stream.js"
import { randomId } from "../write/producer.js"

export const THREAD_PREFIX = "thread-"
export const RUN_PREFIX = "run-"
export const QUEUE_PREFIX = "hw-queue-"
export const SUBMITTED_KEY_PREFIX = "q"
export const KEY_SEPARATOR = ".hw-"

const END_REASONS: unknown[] = ["complete", "stopped", "error", "interrupted"]

/**
 * What `Run.follow` yields: each event of the agent, and then one end. In a submitted run, `resumed`
 * says that the agent was called again, so the events before it can be incomplete, or come again.
 */
export type RunItem<E = unknown> = { type: "event"; event: E } | { type: "resumed" } | End

/** A message of a queue. Its run's first message has the same `ticket`, since a key can be reused. */
export type QueueEntry = { run: string; ticket: string; input: unknown }

/** Short, because a stream's name has at most 122 bytes. */
export const newKey = () => randomId().slice(0, 16)
export const isKey = (key: unknown) =>
  typeof key === "string" && /^[0-9a-fq][0-9a-f]{15}$/.test(key)
const keyIn = (runId: string) => runId.split(KEY_SEPARATOR).slice(1).at(-1)

/** Whether the application writes this run itself: as bare events, and without heartbeats. */
export function isBare(runId: string): boolean {
  return !isKey(keyIn(runId))
}

/** Whether a pool's lease, instead of heartbeats, shows that the worker of this run lives. */
export function isSubmitted(runId: string): boolean {
  return !isBare(runId) && keyIn(runId)?.[0] === SUBMITTED_KEY_PREFIX
}

/** Refuses a value that `JSON.stringify` would leave out or garble. */
export function checkedJson(meaning: string, value: unknown): unknown {
  if (["undefined", "function", "symbol"].includes(typeof value) || ArrayBuffer.isView(value)) {
    throw new TypeError(`${meaning} of a run must be a JSON value`)
  }
  return value
}

/** The end with which this batch closes its stream. */
export function endOf({ closed, messages }: Batch<unknown>): End | undefined {
  const { type, reason } = Object(messages.at(-1))
  return closed && type === "end" && END_REASONS.includes(reason) ? { type, reason } : undefined
}

/** Only the writer of bare events closes its stream without an end. */
export function reasonOf(closing: Batch<unknown>, runId: string): EndReason {
  return endOf(closing)?.reason ?? (isBare(runId) ? "complete" : "stopped")
}

/** Reads the `last` messages. Unlike HEAD, it has error codes, which tell the server from a proxy. */
export function readTail(stream: Stream, options: ReadOptions): Promise<Batch<unknown>> {
  return repeatIfRedacted(async () => {
    let tail: Batch<unknown> = { messages: [], offset: "-1", upToDate: true, closed: false }
    for await (const batch of stream.read(options)) {
      tail = { ...batch, messages: [...tail.messages, ...batch.messages] }
    }
    return tail
  })
}
