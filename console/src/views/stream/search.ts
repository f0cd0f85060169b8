/** Looks through a stream for the filter, beyond the range that is shown. */

import { hasCode, isTemporary } from "../../api/session"
import type { Extent } from "./extent"
import type { Message, Source } from "./source"

/** The most messages of one request. */
const STEP_COUNT = 10_000

/** The pause between two requests, which count for the rate limit of the bucket. */
const STEP_MS = 125

/** The pause after a temporary error, and the most such errors in a row. */
const RETRY_MS = 1000
const RETRIES_MAX = 30

/** A search ends when it has found this many messages or bytes. */
const FOUND_MAX = 100
const FOUND_BYTES_MAX = 1 << 20

/** How the range of a step backwards changes after it was too long for a page, or has fitted. */
const SHRINK = 0.7
const GROW = 1.1

const SHORTER = "The stream has become shorter."

export type Direction = "earlier" | "later"

/** A range of the stream, and all of its messages that contain the filter. */
export interface Searched {
  rows: Message[]
  start: number
  end: number
}

export interface Progress extends Searched {
  /** The share of the positions to search that are done, from 0 to 1. */
  done: number
}

export const isFull = (rows: Message[]): boolean =>
  rows.length >= FOUND_MAX || rows.reduce((sum, row) => sum + keptBytes(row), 0) >= FOUND_BYTES_MAX

const keptBytes = ({ bytes, ending }: Message) => bytes.length + (ending?.length ?? 0)

export class Search {
  /** The positions of the next step backwards. */
  #span: number

  constructor(
    readonly source: Source,
    readonly filter: string,
    readonly signal: AbortSignal,
  ) {
    this.#span = source.span(STEP_COUNT)
  }

  /** Extends `searched` in each direction in turn. Messages that arrive meanwhile are left out. */
  async *run(searched: Searched, directions: Direction[]): AsyncGenerator<Progress> {
    let extent = await this.source.extent(this.signal)
    const { next } = extent
    const left = ({ start, end }: Searched, direction: Direction) =>
      Math.max(0, direction === "later" ? next - end : start - extent.first)
    const allLeft = () => directions.reduce((sum, direction) => sum + left(searched, direction), 0)
    const total = allLeft()
    for (const direction of directions) {
      for (let failures = 0; left(searched, direction) > 0 && !isFull(searched.rows); ) {
        try {
          if (failures > 0) extent = await this.source.extent(this.signal)
          searched = await this[direction](searched, extent)
          failures = 0
          yield { ...searched, done: 1 - allLeft() / total }
        } catch (error) {
          // Retention can discard the range that is read.
          const canPass = isTemporary(error) || hasCode(error, "OFFSET_TRIMMED")
          if (this.signal.aborted || !canPass || ++failures > RETRIES_MAX) throw error
          await sleep(RETRY_MS)
        }
      }
    }
  }

  async later({ rows, start, end }: Searched, { first }: Extent): Promise<Searched> {
    const page = await this.#page(Math.max(end, first))
    if (page.end <= end) throw new Error(SHORTER)
    const added = page.messages.slice(0, FOUND_MAX - rows.length)
    const omitted = page.messages[added.length]
    return { rows: [...rows, ...added], start, end: omitted?.position ?? page.end }
  }

  /** Streams are read forwards only, so this reads a range that ends at `start`. */
  async earlier({ rows, start, end }: Searched, { first }: Extent): Promise<Searched> {
    if (start <= first) return { rows, start, end }
    const wanted = Math.max(first, start - this.#span)
    const from = await this.source.align(wanted, this.signal)
    const page = await this.#page(from)
    if (page.end <= from) throw new Error(SHORTER)
    if (page.end < start) {
      // The range does not fit into a page, so the next attempt takes a shorter one.
      this.#span = Math.max(1, Math.floor(Math.min(page.end - from, this.#span) * SHRINK))
      return { rows, start, end }
    }
    this.#span = Math.min(Math.ceil(this.#span * GROW), this.source.span(STEP_COUNT))
    const found = page.messages.filter((message) => message.position < start)
    const added = found.slice(rows.length - FOUND_MAX)
    const omitted = found.at(-added.length - 1)
    return { rows: [...added, ...rows], start: omitted?.end ?? from, end }
  }

  async #page(start: number) {
    const { filter, signal } = this
    await sleep(STEP_MS)
    return this.source.page(start, { count: STEP_COUNT, filter, signal })
  }
}

export const sleep = (ms: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, ms))
