/**
 * The streams of runs, which the Python package shares.
 *
 * A run is an answer with events in place of tokens, in the stream `run-THREAD.hw-KEY`. The stream
 * `thread-THREAD` has a claim for each run. A claim names only the key, so whoever may append to
 * one thread cannot make a backend read or stop the run of another.
 */

import type { End, EndReason } from "../answers/relay.js"
import type { Batch, ReadOptions } from "../read/reader.js"
import { repeatIfRedacted } from "../read/redactions.js"
import type { Stream } from "../stream.js"
import { randomId } from "../write/producer.js"

export const THREAD_PREFIX = "thread-"
export const RUN_PREFIX = "run-"
export const KEY_SEPARATOR = ".hw-"

const END_REASONS: unknown[] = ["complete", "stopped", "error", "interrupted"]

/** What `Run.follow` yields: each event of the agent, and then one end. */
export type RunItem<E = unknown> = { type: "event"; event: E } | End

/** Short, because a stream's name has at most 122 bytes. */
export const newKey = () => randomId().slice(0, 16)
export const isKey = (key: unknown) => typeof key === "string" && /^[0-9a-f]{16}$/.test(key)

/** Whether the application writes this run itself: as bare events, and without heartbeats. */
export function isBare(runId: string): boolean {
  return !isKey(runId.split(KEY_SEPARATOR).slice(1).at(-1))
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
