/** Finds and ends the answers whose writer has died. */

import type { Bucket, StreamEntry } from "../bucket.js"
import { ignore, STREAM_ENDED } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import { timerMs } from "../signals.js"
import { HEARTBEAT_SUFFIX } from "./heartbeat.js"
import type { End } from "./relay.js"
import { PROBE_MS, SILENCE_MS, staysSilent } from "./silence.js"

/** Marks a thread, its queue and its submitted runs, which stay open without any heartbeat. */
export const THREAD_ATTR = "hw-thread"
const MAX_CONCURRENT_ENDS = 256

/** The options of `finishInterrupted`. */
export interface InterruptedOptions extends CallOptions {
  /** Default: 10,000. Below 6,000, a living writer may have no heartbeat in that time. */
  silenceMs?: number
}

/**
 * Ends the started, open answers whose ids begin with `prefix`, and whose writer shows no sign of
 * life for `silenceMs`. It takes that time once, for any number of answers. It then goes on checking
 * the other ones in the background, until they have ended or a request fails for good.
 *
 * @example
 * ```ts
 * import { finishInterrupted } from "headwater-client"
 *
 * await finishInterrupted(bucket, "answer-")
 * ```
 */
export async function finishInterrupted(
  bucket: Bucket,
  prefix: string,
  { silenceMs = SILENCE_MS, signal }: InterruptedOptions = {},
): Promise<void> {
  if (typeof prefix !== "string") throw new TypeError("finishInterrupted needs a prefix")
  if (!(silenceMs >= 0)) throw new RangeError("silenceMs must be 0 or more")
  const spared = await check(bucket, prefix, silenceMs, signal)
  // In a rolling deploy, the old instance is killed after the new one has started.
  async function checkUntilEnded(left: StreamEntry[]) {
    while (left.length > 0) {
      await pauseInBackground(Math.max(silenceMs, PROBE_MS))
      left = await check(bucket, prefix, silenceMs, signal, new Set(left.map(identity)))
    }
  }
  checkUntilEnded(spared).catch(() => {})
}

const identity = ({ id, incarnation }: StreamEntry) => `${id}/${incarnation}`

/** Does not keep a process of Node.js alive. */
function pauseInBackground(ms: number): Promise<void> {
  return new Promise((resolve) => Object(setTimeout(resolve, timerMs(ms))).unref?.())
}

/** Ends the silent answers, and returns the other open ones. `only` selects by `identity`. */
async function check(
  bucket: Bucket,
  prefix: string,
  silenceMs: number,
  signal?: AbortSignal,
  only?: Set<string>,
): Promise<StreamEntry[]> {
  const before = await survey(bucket, prefix, signal)
  const open = before.open.filter((entry) => only?.has(identity(entry)) ?? true)
  const silent = await watch(bucket, open, silenceMs, signal)
  if (silent.length === 0) return open
  const after = await survey(bucket, prefix, signal)
  const dead = silent.filter(({ id }) => {
    const heartbeat = after.heartbeats.get(id)
    return heartbeat === undefined || heartbeat === before.heartbeats.get(id)
  })
  const spared = new Set(open)
  async function finish(entry: StreamEntry) {
    const answer = bucket.stream<End>(entry.id).withIncarnation(entry.incarnation)
    // The condition spares each answer that has got a token since the first listing.
    const options = { expectOffset: entry.offset, signal }
    await answer.unordered
      .close({ type: "end", reason: "interrupted" }, options)
      .then(() => spared.delete(entry), ignore("OFFSET_MISMATCH", "STREAM_CLOSED", ...STREAM_ENDED))
  }
  while (dead.length > 0) await Promise.all(dead.splice(-MAX_CONCURRENT_ENDS).map(finish))
  return [...spared]
}

/** The started, open answers, and the last heartbeats by the id of their answer. */
async function survey(bucket: Bucket, prefix: string, signal?: AbortSignal) {
  const [open, heartbeats] = [[] as StreamEntry[], new Map<string, unknown>()]
  for await (const entry of bucket.list({ prefix, attrs: true, signal })) {
    const { id, closed, offset, attrs } = entry
    if (attrs?.[THREAD_ATTR] === true) continue
    if (!closed && Number(offset) > 0) open.push(entry)
    else if (id.endsWith(HEARTBEAT_SUFFIX)) {
      heartbeats.set(id.slice(0, -HEARTBEAT_SUFFIX.length), attrs?.heartbeat)
    }
  }
  return { open, heartbeats }
}

/** Waits for `silenceMs`. Returns the answers without those in which a probe has found a change. */
async function watch(bucket: Bucket, open: StreamEntry[], silenceMs: number, signal?: AbortSignal) {
  const silent = [...open]
  async function haveAllChanged() {
    const probed = silent.at(-1)
    if (probed && (await hasChanged(bucket, probed, signal))) silent.pop()
    return silent.length === 0
  }
  if (silent.length > 0) await staysSilent(haveAllChanged, { silenceMs, signal })
  return silent
}

async function hasChanged(bucket: Bucket, before: StreamEntry, signal?: AbortSignal) {
  const { id, offset, incarnation } = before
  const { value: now } = await bucket.list({ prefix: id, pageSize: 1, signal }).next()
  return !now || now.id !== id || now.offset !== offset || now.incarnation !== incarnation
}
