/** Waits that end with an `AbortSignal`. */

/** A controller that `parent` also aborts. `AbortSignal.any` leaks memory in Node.js 20. */
export function childController(parent?: AbortSignal | null): AbortController {
  const child = new AbortController()
  const abort = () => child.abort(parent?.reason)
  child.signal.addEventListener("abort", () => parent?.removeEventListener("abort", abort))
  parent?.addEventListener("abort", abort)
  if (parent?.aborted) abort()
  return child
}

/** Rejects with the signal's reason, also if `step` ignores the signal. */
export function unlessAborted<T>(step: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return step
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason)
    signal.addEventListener("abort", abort)
    if (signal.aborted) abort()
    step.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort))
  })
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, ms)
  })
  await unlessAborted(elapsed, signal).finally(() => clearTimeout(timer))
}
