/** The streams of a wake share requests for their acknowledgements. */

import { afterPendingIo } from "../runtime.js"

/**
 * Collects the acknowledgements of all responses that have arrived together. So an idle process
 * waits for nothing, and a busy one sends fewer requests.
 */
export function sharedAcks<A>(
  send: (acks: A[]) => Promise<unknown>,
): (acks: A[]) => Promise<unknown> {
  const schedule = afterPendingIo || queueMicrotask
  let next: { acks: A[]; sent: Promise<unknown> } | undefined
  const open = () => {
    const acks: A[] = []
    const sent = new Promise<void>((resolve) => schedule(resolve)).then(() => {
      next = undefined
      return send(acks)
    })
    return { acks, sent }
  }
  return (acks) => {
    next ??= open()
    next.acks.push(...acks)
    return next.sent
  }
}
