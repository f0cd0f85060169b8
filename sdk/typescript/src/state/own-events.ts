/** The appends of a page that its confirmed state does not have yet, in their order. */

import type { Codec } from "../codec.js"
import { HeadwaterError } from "../errors.js"
import { type Bytes, byteLength } from "../frames.js"
import type { Appended } from "../write/shared-append.js"
import type { Reducer } from "./fold.js"

const MAX_APPENDS = 1000
const MAX_BYTES = 32 << 20

export interface OwnAppend {
  encoded: Bytes[]
  /** From its first attempt on: its first event, as `JSON.stringify` shows it to a reader. */
  firstEvent?: string
  /** Since then, the follower has read an equal event, or a snapshot. */
  mayBeRead?: boolean
  /** Once it is stored, it lies between these offsets. */
  range?: { start: number; end: number }
}

export class OwnEvents<T> {
  readonly appends = new Set<OwnAppend>()

  constructor(readonly codec: Codec<T>) {}

  /** The number of events that the server has not acknowledged. */
  get unsent(): number {
    return [...this.appends].reduce(
      (sum, { range, encoded }) => sum + (range ? 0 : encoded.length),
      0,
    )
  }

  add(encoded: Bytes[]): OwnAppend {
    const bytes = [...this.appends].reduce((sum, own) => sum + byteLength(own.encoded), 0)
    if (this.appends.size >= MAX_APPENDS || bytes >= MAX_BYTES) {
      throw new HeadwaterError(0, "QUEUE_FULL", "too many appends wait for the server")
    }
    const own = { encoded }
    this.appends.add(own)
    return own
  }

  onSend(own: OwnAppend): void {
    const [first] = own.encoded
    own.firstEvent = JSON.stringify(first && this.codec.decode(first))
  }

  onStored(own: OwnAppend, { offset, isDuplicate }: Appended): void {
    const end = Number(offset)
    // The answer to a duplicate has the tail, and only an append of JSON is one step.
    const isExact = !isDuplicate && this.codec.isJson
    own.range = { start: isExact ? end - this.codec.lengthOf(own.encoded) : 0, end }
  }

  /** The reducer for the follower, which notes what may be an own event. */
  observe<S>(reducer: Reducer<T, S>): Reducer<T, S> {
    const fold = (state: S, event: T) => {
      this.#markRead((firstEvent) => firstEvent === JSON.stringify(event))
      return reducer.fold(state, event)
    }
    return { ...reducer, fold, onBootstrap: () => this.#markRead(() => true) }
  }

  #markRead(matches: (firstEvent: string) => boolean): void {
    for (const own of this.appends) {
      if (own.firstEvent === undefined) return
      own.mayBeRead ||= matches(own.firstEvent)
    }
  }

  /**
   * Forgets the appends that the follower's state at `offset` has. Returns false, and changes
   * nothing, if that is not certain yet: an event can arrive before the answer to its append.
   */
  confirm(offset: number): boolean {
    const next = [...this.appends].find(({ range }) => !range || range.end > offset)
    if (next?.mayBeRead && offset > (next.range?.start ?? 0)) return false
    for (const own of this.appends) {
      if (own === next) break
      this.appends.delete(own)
    }
    return true
  }
}
