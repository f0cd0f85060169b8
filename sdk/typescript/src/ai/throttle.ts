/** Limits the rate of chunks that replace each other, such as the outputs of a subagent. */

import type { UIMessageChunk } from "ai"
import { isReplaceable, partKey } from "./chunks.js"
import { within } from "./within.js"

const INTERVAL_MS = 500
/** No held chunk may come later than one of these. */
const BOUNDARIES = ["finish-step", "reset-step", "finish", "abort", "error"]

/** How many chunks that replace each other a `ChatStore` stores. */
export interface ThrottleOptions {
  /** Stores one preliminary output of a tool call in this time. 0 stores each. Default: 500. */
  throttleMs?: number
  /** Also throttles the data parts with an `id`. `onData` of a page then misses some of them. */
  throttleData?: boolean
}

/** Passes one such chunk of each part in an interval, and holds the newest for the next interval. */
export class Throttle {
  readonly #intervalMs: number
  readonly #includesData: boolean
  /** The held chunks are kept as JSON, because the application can go on changing its objects. */
  readonly #held = new Map<string | undefined, string>()
  #passed = new Set<string | undefined>()
  #intervalEnd = 0

  constructor({ throttleMs = INTERVAL_MS, throttleData = false }: ThrottleOptions) {
    this.#intervalMs = throttleMs
    this.#includesData = throttleData
  }

  /** However this ends, `takeHeld` has the rest. */
  async *apply(
    source: AsyncIterator<UIMessageChunk>,
    signal: AbortSignal,
  ): AsyncGenerator<UIMessageChunk> {
    let next: Promise<IteratorResult<UIMessageChunk>> | undefined
    while (!signal.aborted) {
      next ??= source.next()
      const leftMs = Math.max(this.#intervalEnd - performance.now(), 0)
      const step = await (this.#held.size > 0 ? within(leftMs, next) : next)
      if (step?.done) return
      if (performance.now() >= this.#intervalEnd) yield* this.#beginInterval()
      if (!step) continue
      next = undefined
      yield* this.#add(step.value)
    }
  }

  takeHeld(keys = [...this.#held.keys()]): UIMessageChunk[] {
    return keys.flatMap((key) => {
      const json = this.#held.get(key)
      this.#held.delete(key)
      return json ? [JSON.parse(json)] : []
    })
  }

  #beginInterval(): UIMessageChunk[] {
    this.#intervalEnd = performance.now() + this.#intervalMs
    this.#passed = new Set(this.#held.keys())
    return this.takeHeld()
  }

  /** Returns the chunks to store now. */
  #add(chunk: UIMessageChunk): UIMessageChunk[] {
    if (BOUNDARIES.includes(chunk.type)) {
      this.#passed.clear()
      return [...this.takeHeld(), chunk]
    }
    const key = partKey(chunk)
    const isThrottled = isReplaceable(chunk) && (this.#includesData || "toolCallId" in chunk)
    if (!isThrottled) return [...this.takeHeld([key]), chunk]
    if (this.#passed.has(key)) {
      this.#held.set(key, JSON.stringify(chunk))
      return []
    }
    this.#passed.add(key)
    return [chunk]
  }
}
