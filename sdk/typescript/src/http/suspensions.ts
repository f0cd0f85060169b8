const SUSPENSION_MS = 60_000

/** Routes that did not work, and are tried again after a minute. */
export class Suspensions {
  /** When each suspension ends, with the earliest first. */
  readonly #ends = new Map<string, number>()
  readonly hasAll: boolean

  constructor(hasAll = false) {
    this.hasAll = hasAll
  }

  add(route: string): void {
    this.#ends.delete(route)
    this.#ends.set(route, performance.now() + SUSPENSION_MS)
  }

  has(route: string): boolean {
    for (const [oldest, end] of this.#ends) {
      if (end > performance.now()) break
      this.#ends.delete(oldest)
    }
    return this.hasAll || this.#ends.has(route)
  }
}
