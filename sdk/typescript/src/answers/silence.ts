/** Decides whether a writer is dead, without comparing the clocks of two machines. */

import { unreachable } from "../errors.js"
import { sleep } from "../signals.js"

export const SILENCE_MS = 10_000
/** The usual time between two probes of the server. */
export const PROBE_MS = 1000
const MAX_OUTAGES = 10

interface SilenceOptions {
  silenceMs?: number
  /** A probe that takes longer than both this and `PROBE_MS` counts as an outage. */
  probeMs?: number
  signal?: AbortSignal
}

/**
 * Returns false as soon as the probe `showsLife` returns true. Returns true once the server has
 * been available for `silenceMs` in a row, since no writer can show life during an outage.
 */
export async function staysSilent(
  showsLife: () => Promise<boolean>,
  { silenceMs = SILENCE_MS, probeMs = PROBE_MS, signal }: SilenceOptions,
): Promise<boolean> {
  let [leftMs, outages] = [silenceMs, 0]
  while (leftMs > 0) {
    await sleep(Math.min(leftMs, probeMs), signal)
    const startedAt = performance.now()
    if (await showsLife()) return false
    if (performance.now() - startedAt < Math.max(probeMs, PROBE_MS)) leftMs -= probeMs
    else if (++outages <= MAX_OUTAGES) leftMs = silenceMs
    else throw unreachable("the server fails too often to tell which writers live")
  }
  return true
}
