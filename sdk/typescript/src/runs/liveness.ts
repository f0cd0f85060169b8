/** Ends the run of a dead worker. Its readers and the next start do that, so no job has to. */

import { staysSilent } from "../answers/silence.js"
import { hasCode, ignore, STREAM_ENDED } from "../errors.js"
import { isTemporary } from "../http/retry.js"
import type { Batch, FollowOptions } from "../read/reader.js"
import { followAcrossRedactions } from "../read/redactions.js"
import { childController } from "../signals.js"
import type { Stream } from "../stream.js"
import { endOf, readTail } from "./format.js"

/** Short, because a caller waits for its refusal. */
const START_PROBE_MS = 500
/** Longer than the pause between two heartbeats, so the readers of a living run send no probe. */
const READER_PROBE_MS = 2500
const INTERRUPTED = { type: "end", reason: "interrupted" }
const HAS_CHANGED = ["OFFSET_MISMATCH", "STREAM_CLOSED"]

/** If the run is open, waits until its worker shows life or the run is ended for it. */
export async function hasWorker(run: Stream, signal?: AbortSignal): Promise<boolean> {
  try {
    const { closed, offset } = await readTail(run, { last: 0, signal })
    if (closed) return false
    if (await staysAt(run, offset, START_PROBE_MS, signal)) {
      await run.unordered
        .close(INTERRUPTED, { expectOffset: offset, signal })
        .catch(ignore(...HAS_CHANGED))
    }
    const tail = await readTail(run, { last: 1, signal })
    const reason = endOf(tail)?.reason
    return !tail.closed || reason === "complete" || reason === "error"
  } catch (error) {
    if (hasCode(error, ...STREAM_ENDED)) return false
    throw error
  }
}

/** Like `run.follow`, but a dead worker's run also ends, with `interrupted`. */
export async function* followWhileAlive(run: Stream, options: FollowOptions) {
  const reading = childController(options.signal)
  const batches = withoutKeepAlives(
    followAcrossRedactions(run.endpoint, { ...options, signal: reading.signal }),
  )
  try {
    let batch = (await batches.next()).value
    while (batch) {
      yield batch
      if (batch.closed) return
      const watching = childController(reading.signal)
      const next = batches.next().then(({ value }) => value)
      batch = await Promise.race([next, endOfDeadRun(run, batch.offset, watching.signal)])
      watching.abort()
    }
  } finally {
    reading.abort()
    await batches.return(undefined)
  }
}

async function* withoutKeepAlives(batches: AsyncIterable<Batch<unknown>>) {
  for await (const batch of batches) if (batch.closed || batch.messages.length > 0) yield batch
}

/** Returns the closing batch once the run has fallen silent at `offset`, or nothing at an abort. */
async function endOfDeadRun(run: Stream, offset: string, signal: AbortSignal) {
  while (!signal.aborted) {
    // The reader's own request reports a failure.
    const isSilent = await staysAt(run, offset, READER_PROBE_MS, signal).catch(() => false)
    if (isSilent && (await interrupt(run, offset, signal))) {
      return { messages: [INTERRUPTED], offset, upToDate: true, closed: true }
    }
  }
  return undefined
}

/** Returns false if the worker may live. A reader that may not close ends the run for itself. */
async function interrupt(run: Stream, offset: string, signal: AbortSignal): Promise<boolean> {
  try {
    await run.unordered.close(INTERRUPTED, { expectOffset: offset, retryForMs: 0, signal })
    return true
  } catch (error) {
    return !(signal.aborted || hasCode(error, ...HAS_CHANGED) || isTemporary(error))
  }
}

function staysAt(run: Stream, offset: string, probeMs: number, signal?: AbortSignal) {
  async function hasChanged() {
    const tail = await readTail(run, { last: 0, signal })
    return tail.closed || tail.offset !== offset
  }
  return staysSilent(hasChanged, { probeMs, signal })
}
