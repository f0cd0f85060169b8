/** Lets the slots of a worker share requests. */

import { afterPendingIo } from "../runtime.js"

/** Further items wait for a response, so a busy worker sends larger requests instead of more. */
const MAX_OPEN_REQUESTS = 4

/** Resolves when the responses that have arrived together are handled. It sets no timer. */
export const afterPendingWork = (): Promise<void> =>
  new Promise((resolve) => (afterPendingIo || queueMicrotask)(resolve))

/**
 * Returns a function that sends an item together with those that come up at the same time.
 * Its result is that of their request, and the item's index in it. The sizes of a request's items
 * add up to at most `maxSize`.
 */
export function batched<I, R>(
  send: (items: I[]) => Promise<R>,
  maxSize = Infinity,
  sizeOf: (item: I) => number = () => 1,
): (item: I) => Promise<[R, number]> {
  const waiting: { item: I; resolve: (result: Promise<[R, number]>) => void }[] = []
  let open = 0
  function flush(): void {
    while (waiting.length > 0 && open < MAX_OPEN_REQUESTS) {
      let size = 0
      const excess = waiting.findIndex(({ item }) => {
        size += sizeOf(item)
        return size > maxSize
      })
      const calls = waiting.splice(0, excess < 0 ? waiting.length : Math.max(excess, 1))
      open++
      const sent = send(calls.map(({ item }) => item)).finally(() => {
        open--
        if (waiting.length > 0) void afterPendingWork().then(flush)
      })
      for (const [index, call] of calls.entries()) call.resolve(sent.then((all) => [all, index]))
    }
  }
  return (item) =>
    new Promise((resolve) => {
      if (waiting.push({ item, resolve }) === 1) void afterPendingWork().then(flush)
    })
}

/** Like `Map.groupBy`, which not all runtimes have. */
export function grouped<I, K>(items: I[], keyOf: (item: I) => K): Map<K, I[]> {
  const groups = new Map<K, I[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (!groups.get(key)?.push(item)) groups.set(key, [item])
  }
  return groups
}
