import { Timeout, unreachable } from "./errors.js"
import { childController, timerMs } from "./signals.js"

/** Gives `call` a signal that also aborts after `ms`, with `UNREACHABLE`. */
export async function withDeadline<R>(
  ms: number,
  parent: AbortSignal | undefined,
  call: (signal: AbortSignal) => Promise<R>,
): Promise<R> {
  const controller = childController(parent)
  const timer = setTimeout(() => controller.abort(unreachable(new Timeout())), timerMs(ms))
  try {
    return await call(controller.signal)
  } finally {
    clearTimeout(timer)
    controller.abort()
  }
}
