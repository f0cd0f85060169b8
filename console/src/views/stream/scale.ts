/**
 * Places positions in the picture of a stream. It has up to three ranges, each with its own linear
 * scale. The discarded one is always small. The others share the rest by their sizes, but keep room
 * for their labels.
 */

import { clamp } from "../../format"
import type { Extent } from "./extent"

/** The least lengths of the ranges in pixels, and the height of a picture that runs downwards. */
const ACROSS_PX = { discarded: 120, covered: 190, recent: 380 }
const DOWNWARDS_PX = { discarded: 50, covered: 70, recent: 90 }
const HEIGHT_PX = 350

export interface Range {
  kind: "discarded" | "covered" | "recent"
  from: number
  to: number
  /** Its start and its length, in per cent of the picture. */
  x: number
  width: number
}

export class Scale {
  readonly ranges: Range[]

  constructor({ first, next, snapshot = first }: Extent, widthPx: number, isDownwards: boolean) {
    const [least, length] = isDownwards ? [DOWNWARDS_PX, HEIGHT_PX] : [ACROSS_PX, widthPx]
    const percent = (px: number) => (px / length) * 100
    const discarded = first > 0 ? Math.max(12, percent(least.discarded)) : 0
    const rest = 100 - discarded
    const bySize = (rest * (snapshot - first)) / (next - first)
    const covered =
      snapshot > first ? clamp(bySize, percent(least.covered), rest - percent(least.recent)) : 0
    const ranges: Range[] = [
      { kind: "discarded", from: 0, to: first, x: 0, width: discarded },
      { kind: "covered", from: first, to: snapshot, x: discarded, width: covered },
      { kind: "recent", from: snapshot, to: next, x: discarded + covered, width: rest - covered },
    ]
    this.ranges = ranges.filter((range) => range.width > 0)
  }

  /** Per cent of the picture. */
  xOf(position: number): number {
    const range = this.ranges.find(({ to }) => position <= to)
    if (!range) return 100
    return range.x + (range.width * (position - range.from)) / (range.to - range.from || 1)
  }

  positionAt(x: number): number {
    const range = this.ranges.findLast((range) => range.x <= Math.max(x, 0)) as Range
    const offset = Math.floor(((x - range.x) / range.width) * (range.to - range.from))
    return clamp(range.from + offset, range.from, range.to - 1)
  }
}
