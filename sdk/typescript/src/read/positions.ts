/** How far a projection has read each stream of a bucket. */

import { isSameStream } from "../pin.js"

/** At least so many are remembered, and at most twice as many. */
const DELETED_IDS = 100_000

/** An offset, and the stream that it belongs to. */
export interface Position {
  /** The `offset` of the last batch that was processed. */
  offset: string
  /** The `incarnation` of that batch. */
  incarnation?: string
}

/** A stream in a listing. */
interface Listed {
  stream_id: string
  incarnation?: string
  tail_offset: number
  retained_offset?: number
}

export class Positions {
  readonly #byId = new Map<string, Partial<Position>>()
  /** Streams that were read and are gone, oldest first. */
  #deleted = new Set<string>()

  constructor(saved: Record<string, string | Position> = {}) {
    for (const [id, at] of Object.entries(saved)) {
      this.set(id, typeof at === "string" ? { offset: at } : at)
    }
  }

  /** Without an offset, the stream is known, but nothing of it has been read. */
  set(id: string, { offset, incarnation }: Partial<Position>): void {
    this.#byId.set(id, { offset, incarnation })
    this.#deleted.delete(id)
  }

  /** Where to continue in the stream that has this id now. */
  resume(entry: Listed): { offset?: string; replaced: boolean } {
    const known = this.#byId.get(entry.stream_id)
    if (!known) return { replaced: this.#deleted.has(entry.stream_id) }
    if (!canContinue(known, entry)) return { replaced: true }
    known.incarnation = entry.incarnation ?? known.incarnation
    return { offset: known.offset, replaced: false }
  }

  /** Returns whether the stream had a position. */
  delete(id: string): boolean {
    if (!this.#byId.delete(id)) return false
    if (this.#deleted.size === 2 * DELETED_IDS) {
      this.#deleted = new Set([...this.#deleted].slice(DELETED_IDS))
    }
    this.#deleted.add(id)
    return true
  }

  ids(prefix: string): Set<string> {
    return new Set([...this.#byId.keys()].filter((id) => id.startsWith(prefix)))
  }
}

function canContinue(known: Partial<Position>, entry: Listed): boolean {
  const { incarnation, tail_offset, retained_offset } = entry
  // `now` and `oldest` are NaN.
  if (!known.incarnation || !incarnation) return !(Number(known.offset) > tail_offset)
  // After a redaction, the application could not rebuild what it has from discarded messages.
  if (retained_offset) return isSameStream(known.incarnation, incarnation)
  return known.incarnation === incarnation
}
