/** Sets of counters, such as the operations of a CRDT by their author. */

/** From `start` up to, but without, `end`. */
export type Range = [start: number, end: number]

export class Ranges {
  /** Each list is sorted and not empty, and its ranges do not touch. */
  readonly #lists = new Map<string, Range[]>()

  get isEmpty(): boolean {
    return this.#lists.size === 0
  }

  entries(): Iterable<[key: string, ranges: readonly Range[]]> {
    return this.#lists
  }

  add(key: string, start: number, end: number): this {
    if (start >= end) return this
    const list = this.#lists.get(key) ?? []
    this.#lists.set(key, list)
    const first = firstReaching(list, start)
    const joined: Range = [start, end]
    let index = first
    for (let range = list[index]; range && range[0] <= end; range = list[++index]) {
      joined[0] = Math.min(joined[0], range[0])
      joined[1] = Math.max(joined[1], range[1])
    }
    list.splice(first, index - first, joined)
    return this
  }

  addAll(other: Ranges): this {
    for (const [key, list] of other.#lists) for (const range of list) this.add(key, ...range)
    return this
  }

  /** Takes time for this set and its overlap, however large `other` is. */
  without(other: Ranges): Ranges {
    const rest = new Ranges()
    for (const [key, list] of this.#lists) {
      const removed = other.#lists.get(key) ?? []
      for (let [start, end] of list) {
        let index = firstReaching(removed, start)
        for (let range = removed[index]; range && range[0] < end; range = removed[++index]) {
          rest.add(key, start, range[0])
          start = range[1]
        }
        rest.add(key, start, end)
      }
    }
    return rest
  }
}

/** The one range that covers a list of `Ranges`. */
export function span(list: readonly Range[]): Range {
  return [list[0]?.[0] ?? 0, list.at(-1)?.[1] ?? 0]
}

/** The index of the first range that ends at `counter` or later. */
function firstReaching(list: Range[], counter: number): number {
  let [low, high] = [0, list.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((list[middle] as Range)[1] < counter) low = middle + 1
    else high = middle
  }
  return low
}
