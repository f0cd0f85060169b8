/** How far a projection has read each stream of a bucket. */

const MAX_DELETED_IDS = 100_000

/** An offset, and the stream that it belongs to. */
export interface Position {
  offset: string
  incarnation?: string
}

export class Positions {
  readonly #byId = new Map<string, Position>()
  /** Streams that were read and are gone, oldest first. */
  readonly #deleted = new Set<string>()

  constructor(saved: Record<string, string | Position> = {}) {
    for (const [id, at] of Object.entries(saved)) {
      this.set(id, typeof at === "string" ? { offset: at } : at)
    }
  }

  set(id: string, { offset, incarnation }: Position): void {
    this.#byId.set(id, { offset, incarnation })
    this.#deleted.delete(id)
  }

  /** Where to continue in the stream that has this id now, and ends at `tail`. */
  resume(id: string, tail: Position): { offset?: string; replaced: boolean } {
    const known = this.#byId.get(id)
    if (known && canBeSameStream(known, tail)) {
      known.incarnation ??= tail.incarnation
      return { offset: known.offset, replaced: false }
    }
    this.delete(id)
    return { replaced: this.#deleted.has(id) }
  }

  delete(id: string): void {
    if (this.#byId.delete(id)) this.#deleted.add(id)
    for (const oldest of this.#deleted) {
      if (this.#deleted.size <= MAX_DELETED_IDS) break
      this.#deleted.delete(oldest)
    }
  }

  keepOnly(ids: Set<string>): void {
    for (const id of this.#byId.keys()) if (!ids.has(id)) this.delete(id)
  }
}

function canBeSameStream(known: Position, tail: Position): boolean {
  if (known.incarnation && tail.incarnation) return known.incarnation === tail.incarnation
  // `now` and `oldest` are NaN.
  return !(Number(known.offset) > Number(tail.offset))
}
