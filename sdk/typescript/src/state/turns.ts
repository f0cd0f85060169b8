import { isolatesRequests } from "../runtime.js"
import { throwIfAborted, unlessAborted } from "../signals.js"

/** Runs calls one after another, unless the runtime lets no request wait for another. */
export class Turns {
  #last: Promise<unknown> = Promise.resolve()

  /** A cancelled call ends its turn at once, even if it ignores the signal. */
  take<R>(call: () => Promise<R>, signal?: AbortSignal): Promise<R> {
    if (isolatesRequests) return unlessAborted(call(), signal)
    const result = this.#last.then(() => {
      throwIfAborted(signal)
      return unlessAborted(call(), signal)
    })
    const end = () => {}
    this.#last = result.then(end, end)
    return unlessAborted(result, signal)
  }
}
