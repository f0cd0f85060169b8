/** Waits that end with an `AbortSignal`. */

/** A timer with a longer delay fires at once. This is almost 25 days. */
const MAX_TIMER_MS = 2 ** 31 - 1

const listeners = new WeakMap<AbortSignal, Set<() => void>>()
/** The event listeners that `onAbort` has added. They outlast its calls. */
export const lastingListeners = new WeakSet<object>()

/**
 * Calls `listener` at the abort, or at once if that has happened. Returns a function that removes
 * it. A signal gets one event listener for all calls, because Node.js warns from eleven on.
 */
export function onAbort(signal: AbortSignal | null | undefined, listener: () => void): () => void {
  requireSignal(signal)
  if (signal?.aborted) listener()
  if (!signal || signal.aborted) return () => {}
  const all = listeners.get(signal) ?? new Set()
  if (!listeners.has(signal)) {
    listeners.set(signal, all)
    const callAll = () => {
      for (const call of all) call()
    }
    lastingListeners.add(callAll)
    signal.addEventListener("abort", callAll)
  }
  all.add(listener)
  return () => all.delete(listener)
}

export function requireSignal(signal?: AbortSignal | null): void {
  if (signal && typeof signal.addEventListener !== "function") {
    throw new TypeError("the option signal must be an AbortSignal")
  }
}

/** React Native has no `DOMException`. */
export function abortError(message = "This operation was aborted"): Error {
  if (globalThis.DOMException) return new DOMException(message, "AbortError")
  return Object.assign(new Error(message), { name: "AbortError" })
}

/** The signals of React Native have neither `reason` nor `throwIfAborted`. */
const reasonOf = (signal: AbortSignal) => ("reason" in signal ? signal.reason : abortError())

/** The application's signal may lack this method, which the signals of `childController` have. */
export function throwIfAborted(signal?: AbortSignal | null): void {
  requireSignal(signal)
  if (signal?.aborted) throw reasonOf(signal)
}

export function standardController(): AbortController {
  const controller = new AbortController()
  const { signal } = controller
  if (typeof signal.throwIfAborted === "function") return controller
  const abort = controller.abort.bind(controller)
  signal.throwIfAborted = () => throwIfAborted(signal)
  controller.abort = (reason = abortError()) => {
    if (!signal.aborted) Object.defineProperty(signal, "reason", { value: reason })
    abort()
  }
  return controller
}

/**
 * A controller that `parent` also aborts. `AbortSignal.any` leaks memory in Node.js 20.
 * Its signal has `reason` and `throwIfAborted` on each runtime.
 */
export function childController(parent?: AbortSignal | null): AbortController {
  const child = standardController()
  const remove = onAbort(parent, () => child.abort(parent?.reason))
  child.signal.addEventListener("abort", remove)
  return child
}

/** Rejects with the signal's reason, even if `step` ignores the signal. */
export function unlessAborted<T>(step: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return step
  return new Promise((resolve, reject) => {
    // A failure of `step` needs its handler even if `onAbort` throws.
    const settled = step.then(resolve, reject)
    void settled.then(onAbort(signal, () => reject(reasonOf(signal))))
  })
}

/** The delay for a timer that an option sets, which can be `Infinity`. */
export const timerMs = (ms: number): number => Math.min(ms, MAX_TIMER_MS)

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, timerMs(ms))
  })
  await unlessAborted(elapsed, signal).finally(() => clearTimeout(timer))
}
