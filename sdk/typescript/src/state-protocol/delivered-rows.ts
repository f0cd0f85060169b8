/** Which rows the readers of a stream can have, so that a snapshot can replace them. */

import { type Change, isChange, RESET, rowId } from "./events.js"

/** A slower reader of the same stream can still have a deleted row, so these are kept too. */
const MAX_DELETED_ROWS = 10_000

interface Row extends Pick<Change, "type" | "key"> {
  /** The end of the newest batch that has changed the row. */
  offset: number
}

export class DeliveredRows {
  readonly #present = new Map<string, Row>()
  readonly #deleted = new Map<string, Row>()
  /** A reader before this offset can have other rows. */
  #knownFrom: number
  /** Identifies the read that continues the newest batch of this incarnation. */
  nextRead: string | undefined

  /** `offset` is the end of a batch that has all rows up to there. */
  constructor(
    readonly incarnation: string | null,
    offset: number,
  ) {
    this.#knownFrom = offset
  }

  /** Records a batch that ends at `offset`. */
  add(messages: unknown[], offset: number): void {
    for (const change of messages.filter(isChange)) {
      const id = rowId(change)
      const known = this.#present.get(id) ?? this.#deleted.get(id)
      if (known && known.offset > offset) continue
      this.#present.delete(id)
      this.#deleted.delete(id)
      const rows = change.headers.operation === "delete" ? this.#deleted : this.#present
      rows.set(id, { type: change.type, key: change.key, offset })
    }
    if (this.#deleted.size > MAX_DELETED_ROWS) this.#forgetDeleted()
  }

  /**
   * The events after which a reader at `offset` has no rows. StreamDB 0.3.1 fails at `reset`, so
   * only a reader with unknown rows gets that.
   */
  eventsToClear(offset: number): unknown[] {
    if (offset < this.#knownFrom) return [RESET]
    const deletedLater = [...this.#deleted.values()].filter((row) => row.offset > offset)
    const rows = [...this.#present.values(), ...deletedLater]
    return rows.map(({ type, key }) => ({ type, key, headers: { operation: "delete" } }))
  }

  #forgetDeleted(): void {
    for (const row of this.#deleted.values()) {
      this.#knownFrom = Math.max(this.#knownFrom, row.offset)
    }
    this.#deleted.clear()
  }
}
