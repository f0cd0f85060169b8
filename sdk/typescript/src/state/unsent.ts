/** A client's calls from `useStreamState` that wait for a response, on all streams. */

interface UnsentCall {
  readonly encoded: readonly unknown[]
  /** The client may have another user than at the time of the call. */
  isTokenForgotten: boolean
  discard(): void
}

export class Unsent {
  readonly calls = new Set<UnsentCall>()

  get events(): number {
    return [...this.calls].reduce((sum, { encoded }) => sum + encoded.length, 0)
  }

  discard(): void {
    for (const call of [...this.calls]) call.discard()
  }

  onForgetToken(): void {
    for (const call of this.calls) call.isTokenForgotten = true
  }
}
