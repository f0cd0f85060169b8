/** The state handles that a backend keeps between its requests. */

import type { StateOptions } from "./options.js"

const MAX_HANDLES = 1000

/** The options of `Bucket.states`. */
export interface StatesOptions extends StateOptions {
  /** How many handles are kept, each with its state in memory. Default: 1,000. */
  maxHandles?: number
}

/** Remembers the results of `open`, and forgets the least recently used one first. */
export function keptHandles<H>(open: (id: string) => H, limit = MAX_HANDLES): (id: string) => H {
  if (!(limit >= 1)) throw new RangeError("maxHandles is a number from 1")
  const handles = new Map<string, H>()
  return (id) => {
    const handle = handles.get(id) ?? open(id)
    handles.delete(id)
    handles.set(id, handle)
    const [oldest = id] = handles.keys()
    if (handles.size > limit) handles.delete(oldest)
    return handle
  }
}
