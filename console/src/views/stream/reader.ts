/**
 * Which messages are shown: a page, the live tail, or a joined answer.
 *
 * The tail reads a few times a second, and keeps a bounded number of rows. If the stream grows
 * faster than that, it jumps to the newest messages and shows a gap. So its cost does not depend on
 * the rate of the stream.
 */

import { describe, hasCode, isTemporary, statusOf } from "../../api/session"
import { Observable } from "../../observable"
import { AnswerFollower, type Joined } from "./answer/follow"
import type { Extent } from "./extent"
import { type Direction, isFull, Search, sleep } from "./search"
import type { Message, Page, Source } from "./source"

/** The messages of a page, and those that a filter looks through at a time. */
const PAGE_COUNT = 100
const FILTERED_COUNT = 1000

/** The most messages that the tail reads in one step, and those that it reads after a jump. */
const STEP_COUNT = 500
const JUMP_COUNT = 100

const STEP_MS = 250
const JUMP_MS = 500
const RETRY_MS = 1000
const IDLE_MS = 1000

/** What the tail keeps. */
const ROWS_MAX = 500
const KEPT_BYTES_MAX = 1 << 20

/** Messages that the tail has left out. */
export interface Gap {
  position: number
  end: number
  gap: "too fast" | "discarded"
}

export type Row = Message | Gap

/** Where the tail reads next, and what it leaves out before that. */
interface Step {
  start: number
  gap?: Gap
}

export interface ReaderState {
  mode: "page" | "following" | "paused" | "joined"
  rows: Row[]
  joined?: Joined
  /** The range that was looked at. */
  start: number
  end: number
  isLoading?: boolean
  /** While a search runs: the share of it that is done, from 0 to 1. */
  searched?: number
  /** The page begins with the snapshot. */
  hasSnapshot?: boolean
  /** The wanted messages are discarded. */
  isDiscarded?: boolean
  error?: string
}

export class Reader {
  readonly state = new Observable<ReaderState>({
    mode: "page",
    rows: [],
    start: 0,
    end: 0,
    isLoading: true,
  })
  /** Whether a long-poll is open, which the server counts as a live reader. */
  isWaiting = false
  #task = new AbortController()

  constructor(
    readonly source: Source,
    public filter: string,
  ) {}

  get pageCount(): number {
    return this.filter ? FILTERED_COUNT : PAGE_COUNT
  }

  /** Shows the page that begins with the message at `position`. */
  read(position: number, hasSnapshot = false): void {
    this.#showPage({ start: position, end: position, hasSnapshot }, (signal) =>
      this.source.align(position, signal),
    )
  }

  readSince(timeMs: number): void {
    this.#showPage({}, (signal) => this.source.recordSince(timeMs, signal))
  }

  /** Shows a page that reaches up to `position`. */
  readBefore(position: number, { first }: Extent): void {
    const start = Math.max(first, position - this.source.span(this.pageCount))
    this.#showPage({}, (signal) => this.source.align(start, signal), position)
  }

  /** Extends the range that the filter has looked at, until it has a page of matches. */
  search(...directions: Direction[]): void {
    const { rows: shown, start, end } = this.state.value
    const rows = shown.filter((row): row is Message => !("gap" in row))
    const hasGap = rows.length < shown.length
    const edge = directions[0] === "earlier" && !hasGap ? start : end
    const begun =
      hasGap || isFull(rows) ? { rows: [], start: edge, end: edge } : { rows, start, end }
    this.#run({ mode: "page", ...begun, isLoading: true, searched: 0 }, async (signal) => {
      const search = new Search(this.source, this.filter, signal)
      for await (const { done, ...range } of search.run(begun, directions)) {
        signal.throwIfAborted()
        this.#update({ ...range, searched: done })
      }
      signal.throwIfAborted()
      this.stopSearch()
    })
  }

  /** Keeps the matches so far. */
  stopSearch(): void {
    this.stop()
    this.#update({ isLoading: false, searched: undefined })
  }

  showDiscarded(): void {
    this.stop()
    this.state.value = { mode: "page", rows: [], start: 0, end: 0, isDiscarded: true }
  }

  /** Shows the newest messages, and then each new one. */
  follow(): void {
    this.#run({ mode: "following", rows: [], isLoading: true }, (signal) => this.#tail(signal))
  }

  /** Shows an answer or a chat as text, and keeps it up to date. */
  join({ first }: Extent): void {
    const change = { rows: [], joined: undefined, start: first, end: first, isLoading: true }
    this.#run({ mode: "joined", ...change }, (signal) => this.#followAnswer(signal))
  }

  /** Buffers nothing: {@link resume} reads on from the last position. */
  pause(): void {
    this.stop()
    this.#update({ mode: "paused", isLoading: false })
  }

  resume(): void {
    const { mode, end } = this.state.value
    if (mode === "paused") this.#run({ mode: "following" }, (signal) => this.#tail(signal, end))
    else this.follow()
  }

  setFilter(filter: string): void {
    this.filter = filter
    const { mode, start, isDiscarded } = this.state.value
    if (mode === "following") this.follow()
    else if (mode === "joined") this.#update({})
    else if (!isDiscarded) this.read(start)
  }

  stop(): void {
    this.#task.abort()
    this.isWaiting = false
  }

  #update(change: Partial<ReaderState>): void {
    this.state.value = { ...this.state.value, ...change }
  }

  /** Replaces the running task. */
  #run(change: Partial<ReaderState>, task: (signal: AbortSignal) => Promise<void>): void {
    this.stop()
    this.#task = new AbortController()
    const { signal } = this.#task
    const reset = { hasSnapshot: false, isDiscarded: false, error: undefined, searched: undefined }
    this.#update({ ...reset, ...change })
    task(signal).catch((error) => {
      if (signal.aborted) return
      if (hasCode(error, "OFFSET_TRIMMED")) this.showDiscarded()
      else
        this.#update({ ...reset, mode: "page", rows: [], isLoading: false, error: describe(error) })
    })
  }

  /** Shows the page at the result of `find`, or the first later one that `reaches` a position. */
  #showPage(
    change: Partial<ReaderState>,
    find: (signal: AbortSignal) => Promise<number>,
    reaches = 0,
  ): void {
    this.#run({ mode: "page", isLoading: true, ...change }, async (signal) => {
      const options = { count: this.pageCount, filter: this.filter, signal }
      let start = await find(signal)
      let page = await this.source.page(start, options)
      while (page.end < reaches && !page.isAtTail) {
        const later = await this.source.align(reaches - (page.end - start), signal)
        start = later > start ? later : page.end
        page = await this.source.page(start, options)
      }
      signal.throwIfAborted()
      this.#update({ rows: page.messages, start, end: page.end, isLoading: false })
    })
  }

  async #tail(signal: AbortSignal, end?: number): Promise<void> {
    for (let isAtTail = false; ; ) {
      try {
        const step: Step =
          isAtTail && end !== undefined ? { start: end } : await this.#catchUp(end, signal)
        const count = step.gap && !this.filter ? JUMP_COUNT : Math.max(STEP_COUNT, this.pageCount)
        // A hidden tab frees one of the browser's six connections.
        const waits: boolean = isAtTail && !document.hidden
        this.isWaiting = waits
        const page: Page = await this.source
          .page(step.start, { count, filter: this.filter, waits, signal })
          .finally(() => {
            if (!signal.aborted) this.isWaiting = false
          })
        signal.throwIfAborted()
        if (end === undefined) this.#update({ start: step.start })
        end = page.end
        // After a jump, the stream is probably ahead again.
        isAtTail = page.isAtTail && !step.gap
        this.#append(step.gap ? [step.gap, ...page.messages] : page.messages, page.end)
        if (page.isClosed) return this.#update({ mode: "paused" })
        await sleep(step.gap ? JUMP_MS : STEP_MS)
      } catch (error) {
        if (signal.aborted || !(isTemporary(error) || hasCode(error, "OFFSET_TRIMMED"))) throw error
        isAtTail = false
        if (statusOf(error) > 0 && isTemporary(error)) this.#update({ error: describe(error) })
        await sleep(RETRY_MS)
      }
      signal.throwIfAborted()
    }
  }

  async #followAnswer(signal: AbortSignal): Promise<void> {
    for (let follower: AnswerFollower | undefined; ; signal.throwIfAborted()) {
      try {
        follower ??= await AnswerFollower.open(this.source, signal)
        signal.throwIfAborted()
        if (!follower) return this.follow()
        const hasNews = await follower.step(signal)
        signal.throwIfAborted()
        const { joined, error } = this.state.value
        if (hasNews || error || !joined || follower.isOver) {
          const shown = { joined: follower.joined, end: follower.position }
          this.#update({ ...shown, isLoading: false, error: undefined })
        }
        if (follower.isOver) return
        if (!follower.isBehind) await sleep(hasNews && !document.hidden ? STEP_MS : IDLE_MS)
      } catch (error) {
        if (signal.aborted) return
        // The next turn of a chat can replace an answer that has expired.
        this.#update({ error: describe(error), isLoading: false })
        if (hasCode(error, "OFFSET_TRIMMED")) follower = undefined
        else if (!isTemporary(error) && statusOf(error) !== 404) return
        await sleep(RETRY_MS)
      }
    }
  }

  /** The next step of a tail that has read up to `end`, and may be behind. */
  async #catchUp(end: number | undefined, signal: AbortSignal): Promise<Step> {
    const { source } = this
    const { first, next } = await source.extent(signal)
    const newest = (count: number) =>
      source.align(Math.max(first, next - source.span(count)), signal)
    // A restore can shorten a stream.
    if (end === undefined || end > next) return { start: await newest(this.pageCount) }
    const count = this.filter ? FILTERED_COUNT : JUMP_COUNT
    const isTooFast = next - Math.max(end, first) > source.span(Math.max(STEP_COUNT, count))
    const start = isTooFast ? await newest(count) : Math.max(end, first)
    if (start <= end) return { start: end }
    return { start, gap: { position: end, end: start, gap: isTooFast ? "too fast" : "discarded" } }
  }

  #append(added: Row[], end: number): void {
    const { rows: old, start } = this.state.value
    const all = [...old, ...added]
    let kept = 0
    const isTooMuch = (row: Row) => {
      const isFull = kept > KEPT_BYTES_MAX
      kept += "gap" in row ? 0 : row.bytes.length + (row.ending?.length ?? 0)
      return isFull
    }
    const dropped = Math.max(all.length - ROWS_MAX, all.findLastIndex(isTooMuch) + 1)
    const rows = added.length > 0 ? all.slice(dropped) : old
    const first = dropped > 0 ? rows[0]?.position : undefined
    this.#update({ rows, start: first ?? start, end, isLoading: false, error: undefined })
  }
}
