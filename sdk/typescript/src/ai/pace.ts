/**
 * Lets React run between the updates of a replay or a burst. With `ai` 6 each update renders at once,
 * and React throws after 50 renders in a row whose effects have set state.
 */

import { sleep } from "../signals.js"

/** One update can cause several renders. */
const UPDATES_PER_TASK = 8

/** Returns a function to await before each update. It throws after an abort. */
export function pacer(signal: AbortSignal): () => Promise<void> {
  let updates = 0
  return async () => {
    if (++updates % UPDATES_PER_TASK === 0) await nextTask()
    signal.throwIfAborted()
  }
}

/** Browsers delay the timers of a hidden tab, but not its messages. */
function nextTask(): Promise<void> {
  if (typeof MessageChannel === "undefined") return sleep(0)
  const { port1, port2 } = new MessageChannel()
  return new Promise((resolve) => {
    port1.onmessage = () => resolve(port1.close())
    port2.postMessage(null)
  })
}
