/**
 * The positions of a stream. A position is a record in a JSON stream, and an offset in the others.
 */

import type { StreamInfo } from "../../api/types"
import { bytes, count, number } from "../../format"

export class Extent {
  readonly isJson: boolean
  /** The first position that can be read, and that of the next message. */
  readonly first: number
  readonly next: number
  /** The position of the application's snapshot. */
  readonly snapshot?: number

  constructor(info: StreamInfo) {
    const { snapshot } = info
    this.isJson = info.next_record !== null
    this.first = info.first_record ?? info.retained_offset
    this.next = info.next_record ?? info.tail_offset
    if (snapshot && !snapshot.placeholder) this.snapshot = snapshot.record ?? snapshot.offset
  }

  /** The last position inside a message, if there is one. */
  get last(): number {
    return Math.max(this.first, this.next - 1)
  }

  label(position: number): string {
    return `${this.isJson ? "#" : "byte "}${number(position)}`
  }

  amount(positions: number): string {
    return this.isJson ? count(positions, "message") : bytes(positions)
  }
}
