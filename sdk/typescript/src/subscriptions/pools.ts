/** The pools that have one name, in all buckets. */

import { encodeSegment } from "../path.js"
import type { Session } from "../session.js"
import type { Address, WorkBatch, WorkOptions } from "./context.js"
import { Worker } from "./worker.js"

/** The pools that have one name. Each bucket has its own, which the application creates. */
export class Pools {
  readonly #session: Session
  readonly #address: Address

  /** @internal */
  constructor(session: Session, name: string) {
    this.#session = session
    this.#address = { path: `/-/pools/${encodeSegment(name)}`, bucket: "", id: name }
  }

  /**
   * Like `Subscription.work`, for the pools of all buckets, which take turns. `concurrency` counts
   * the streams of all of them. It finds new buckets and split clusters by itself, and leaves out
   * pools that are paused or deleted. The credential needs `*:subscribe,read`.
   *
   * After a split, `onError` also gets the failures of each cluster, while the others go on. The
   * call fails only if all clusters refuse it.
   *
   * @example
   * ```ts
   * await headwater.pools("mailer").work(({ bucket, id }) => console.log(bucket, id))
   * ```
   */
  async work<T = unknown>(
    handler: (batch: WorkBatch<T> & { bucket: string }, signal: AbortSignal) => unknown,
    options: WorkOptions = {},
  ): Promise<void> {
    const ofAnyPool = handler as (batch: WorkBatch<T>, signal: AbortSignal) => unknown
    await new Worker(this.#session, this.#address, ofAnyPool, options).workOnAll(options.worker)
  }
}
