/** Claims from the pools of one name in each cluster that splits have made. */

import { hasStatus } from "../errors.js"
import { Backoff, isTemporary, retryAfterMs } from "../http/retry.js"
import type { Entry } from "../read/entry.js"
import { sleep } from "../signals.js"
import type { Context } from "./context.js"
import type { Slots } from "./slots.js"
import type { PoolWake } from "./wake.js"

/** A server that drains answers the claims of a pool at once. */
export const MIN_EMPTY_CLAIM_MS = 250

export interface BucketWakes {
  wakes: (PoolWake & { bucket_id: string })[]
  /** The first messages of some of the wakes, by their buckets. */
  streams: Record<string, Entry[]>
  ready: boolean
  /** `null` before the first split. */
  cluster: string | null
  neighbors: string[]
}

export interface ClaimOptions {
  /**
   * The cluster that shall serve the claim, and then all others by their distance from it. Such a
   * claim is not retried.
   */
  route?: string
  waits?: boolean
}

export interface Claimant {
  /** Also gives each wake a slot. */
  claim(limit: number, options: ClaimOptions): Promise<BucketWakes>
  fail(error: unknown): void
}

export class Clusters {
  readonly #context: Context
  readonly #slots: Slots
  readonly #claimant: Claimant
  readonly #neighbors = new Map<string, Set<string>>()
  /** The clusters whose last claim was refused for its credential. */
  readonly #refusing = new Set<string>()

  constructor(context: Context, slots: Slots, claimant: Claimant) {
    this.#context = context
    this.#slots = slots
    this.#claimant = claimant
  }

  /** Claims as from one pool until a response names a cluster. Each then has a loop of its own. */
  async run(): Promise<void> {
    while (this.#neighbors.size === 0) await this.#claim(undefined, true)
  }

  async #serve(cluster: string): Promise<never> {
    const { stop, onError } = this.#context
    const backoff = new Backoff()
    for (let isReady = false, hasFailed = false; ; ) {
      try {
        isReady = await this.#claim(cluster, isReady)
        this.#refusing.delete(cluster)
        hasFailed = false
        backoff.reset()
      } catch (error) {
        stop.throwIfAborted()
        if (!(hasStatus(error, 401) || hasStatus(error, 403))) this.#refusing.delete(cluster)
        else if (this.#refusing.add(cluster).size === this.#neighbors.size) throw error
        // Each failover ends a waiting claim once.
        if (hasFailed || !isTemporary(error)) onError(error, { cluster })
        isReady = false
        hasFailed = true
        await sleep(Math.max(backoff.next(), retryAfterMs(error)), stop)
      }
    }
  }

  /**
   * Returns whether a stream is ready. Among several clusters, a claim either takes slots or waits,
   * so that a cluster without work holds none.
   */
  async #claim(cluster: string | undefined, takesSlots: boolean): Promise<boolean> {
    const { stop } = this.#context
    const slots = this.#slots
    const limit = takesSlots ? await slots.reserve(stop, this.#neighbors.size) : 0
    const options = cluster && {
      route: this.#routeTo(cluster),
      waits: !takesSlots,
    }
    const claimedAt = performance.now()
    let claimed: BucketWakes
    try {
      stop.throwIfAborted()
      claimed = await this.#claimant.claim(limit, options || {})
    } finally {
      slots.unreserve(limit)
    }
    const { wakes, ready, cluster: own, neighbors } = claimed
    if (own) for (const neighbor of neighbors) this.#connect(own, neighbor)
    const restMs = claimedAt + MIN_EMPTY_CLAIM_MS - performance.now()
    const hasWaited = !(cluster && takesSlots)
    if (hasWaited && wakes.length === 0 && !ready && restMs > 0) await sleep(restMs, stop)
    return ready
  }

  #connect(one: string, other: string): void {
    const added = [one, other].filter((cluster) => !this.#neighbors.has(cluster))
    this.#neighbors.set(one, (this.#neighbors.get(one) ?? new Set<string>()).add(other))
    this.#neighbors.set(other, (this.#neighbors.get(other) ?? new Set<string>()).add(one))
    for (const cluster of added) this.#serve(cluster).catch(this.#claimant.fail)
  }

  #routeTo(cluster: string): string {
    const route = new Set([cluster])
    // The loop also visits what it adds.
    for (const each of route) for (const next of this.#neighbors.get(each) ?? []) route.add(next)
    return [...route].join()
  }
}
