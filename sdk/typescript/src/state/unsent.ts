/** A client's calls from `useStreamState` that wait for a response, on all streams. */

import type { Bytes } from "../frames.js"

export interface UnsentCall {
  readonly encoded: Bytes[]
  /** The client may have another user than at the time of the call. */
  isTokenForgotten: boolean
  /** Discards it with the client's other calls for its stream. */
  discard(): void
}

export const countEvents = (calls: Set<UnsentCall>): number =>
  [...calls].reduce((sum, { encoded }) => sum + encoded.length, 0)

export class Unsent {
  readonly calls = new Set<UnsentCall>()

  get events(): number {
    return countEvents(this.calls)
  }

  discard(): void {
    for (const call of this.calls) call.discard()
  }

  onForgetToken(): void {
    for (const call of this.calls) call.isTokenForgotten = true
  }
}
