/** Waits that end with an `AbortSignal`. */

const listeners = new WeakMap<AbortSignal, Set<() => void>>()

/**
 * Calls `listener` at the abort, or at once if that has happened. Returns a function that removes
 * it. A signal gets one event listener for all calls, because Node.js warns from eleven on.
 */
export function onAbort(signal: AbortSignal | null | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener()
  if (!signal || signal.aborted) return () => {}
  const all = listeners.get(signal) ?? new Set()
  if (!listeners.has(signal)) {
    listeners.set(signal, all)
    signal.addEventListener("abort", () => {
      for (const call of all) call()
    })
  }
  all.add(listener)
  return () => all.delete(listener)
}

/** A controller that `parent` also aborts. `AbortSignal.any` leaks memory in Node.js 20. */
export function childController(parent?: AbortSignal | null): AbortController {
  const child = new AbortController()
  const remove = onAbort(parent, () => child.abort(parent?.reason))
  child.signal.addEventListener("abort", remove)
  return child
}

/** Rejects with the signal's reason, also if `step` ignores the signal. */
export function unlessAborted<T>(step: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return step
  return new Promise((resolve, reject) => {
    const remove = onAbort(signal, () => reject(signal.reason))
    step.then(resolve, reject).finally(remove)
  })
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, ms)
  })
  await unlessAborted(elapsed, signal).finally(() => clearTimeout(timer))
}
