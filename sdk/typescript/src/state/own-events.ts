/**
 * The events of a page's calls, and where the stream has them. An event can be read before the
 * response says where it is, so for some time nobody knows whether a state includes it.
 */

import type { Endpoint } from "../endpoint.js"
import type { Bytes } from "../frames.js"
import { isSameStream } from "../pin.js"
import type { Loaded, Reducer } from "./fold.js"
import type { CommandAttempt, CommandOptions } from "./live-state.js"

export interface OwnCommand<T> extends CommandOptions<T> {
  send(attempt: CommandAttempt): PromiseLike<unknown>
}

/** Where the events of one request are. Both bounds narrow with what the page learns. */
export interface Span<T> {
  /** A state up to this offset has none of the events. */
  start: number
  /** A state from this offset on has all that were stored. Infinite until the response. */
  end: number
  /** Whether an event of the stream can be their first. */
  matches(event: T): boolean
}

/** A call of `append` or `command`. */
export interface Call<T> {
  readonly endpoint: Endpoint<T>
  readonly encoded: Bytes[]
  readonly command?: OwnCommand<T>
  /** Where the call's events can be in the stream. The first attempt sets it. */
  span?: Span<T>
}

export const offsetOf = (loaded?: Loaded<unknown>): number => Number(loaded?.offset ?? 0)

export const isAbsentAt = <T>({ span }: Call<T>, offset: number): boolean =>
  !span || offset <= span.start

export const isIncludedAt = <T>({ span }: Call<T>, offset: number): boolean =>
  span !== undefined && offset >= span.end

/** An incarnation that is not known yet can be any. */
export function isForIncarnation<T>({ endpoint }: Call<T>, incarnation?: string): boolean {
  const own = endpoint.pin?.incarnation
  return !own || !incarnation || isSameStream(own, incarnation)
}

/** Moves the start of a span past the events of other writers that one reader folds. */
export class SpanScanner<T> {
  readonly #matched = new WeakSet<Span<T>>()
  readonly #current: () => Span<T> | undefined
  /** The reader has folded each event after this offset. */
  #from: number

  constructor(from: number, current: () => Span<T> | undefined) {
    this.#from = from
    this.#current = current
  }

  observe<S>(reducer: Reducer<T, S>): Reducer<T, S> {
    const fold = (state: S, event: T) => {
      const span = this.#current()
      if (span && canMatch(span, event)) this.#matched.add(span)
      return reducer.fold(state, event)
    }
    const onBootstrap = (headers: Headers) => {
      this.#from = Math.max(this.#from, Number(headers.get("stream-snapshot-offset")))
    }
    return { ...reducer, fold, onBootstrap }
  }

  onReached(offset: number): void {
    const span = this.#current()
    const hasMatched = span && this.#matched.delete(span)
    if (span && !hasMatched && this.#from <= span.start) span.start = Math.max(span.start, offset)
    this.#from = offset
  }
}

/** An application's `matches` can throw on an event of a type that it does not expect. */
function canMatch<T>(span: Span<T>, event: T): boolean {
  try {
    return span.matches(event)
  } catch {
    return true
  }
}
