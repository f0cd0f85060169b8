/** Web Locks that a page keeps from other tabs: it takes them from their holders. */

import { onAbort } from "../signals.js"

/** Holds the lock until `signal` aborts. Its earlier holder's request rejects. */
export async function reserveLock(name: string, signal: AbortSignal): Promise<void> {
  const hold = () =>
    new Promise<void>((release) => (signal.aborted ? release() : onAbort(signal, release)))
  // If another page steals it in turn, this one waits, so that it is next when that page leaves.
  for (let options: LockOptions = { steal: true }; !signal.aborted; options = { signal }) {
    try {
      await navigator.locks.request(name, options, hold)
      return
    } catch (error) {
      // A sandboxed frame, or a browser that blocks storage, refuses all locks.
      if ((error as Error | undefined)?.name !== "AbortError") return
    }
  }
}
