import { ignore } from "./errors.js"
import type { CallOptions } from "./http/connection.js"
import { leasedSession } from "./lease.js"
import {
  type Changes,
  type ChangesOptions,
  followChanges,
  type ListOptions,
  listStreams,
  type StreamEntry,
} from "./management/listings.js"
import { listSubscriptions, type SubscriptionInfo } from "./management/subscriptions.js"
import { encodeSegment, textOfName } from "./path.js"
import { type BucketBatch, BucketFollower, type BucketFollowOptions } from "./projection/follow.js"
import { live } from "./read/live.js"
import type { Session } from "./session.js"
import type { AnyStateDefinition } from "./state/definition.js"
import type { StateHandle } from "./state/handle.js"
import { keptHandles, type StatesOptions } from "./state/handles.js"
import { Stream, type StreamOptions } from "./stream.js"
import { routeOf, Subscription } from "./subscriptions/subscription.js"

export type { Changes, ChangesOptions, ListOptions, StreamEntry }

/** A named group of streams, from `Headwater.bucket`. */
export class Bucket {
  /** The bucket's name. */
  readonly id: string
  readonly #connection: Session
  readonly #path: string

  /** @internal */
  constructor(connection: Session, id: string) {
    this.#connection = connection
    this.id = id
    this.#path = `/${encodeSegment(id)}`
  }

  /** Creates the bucket. Succeeds even if the bucket exists. */
  async create({ signal }: CallOptions = {}): Promise<this> {
    await this.#connection
      .send(this.#path, { method: "PUT", signal })
      .catch(ignore("BUCKET_EXISTS"))
    return this
  }

  /** Deletes an empty bucket. Succeeds even if it does not exist. */
  async delete({ signal }: CallOptions = {}): Promise<void> {
    await this.#connection
      .send(this.#path, { method: "DELETE", signal })
      .catch(ignore("BUCKET_NOT_FOUND"))
  }

  /**
   * Returns a handle of this bucket whose writes to streams throw `FENCED` once the lease of a pool
   * has ended, which also aborts the signal of its handler. So the next worker sees all of them,
   * and none follows. It sends no request, and shares this client's connections.
   *
   * The worker flushes the writers of a lease before it acknowledges a batch. If one of them has
   * failed, the batch comes again.
   *
   * @example
   * ```ts
   * await bucket.subscription("agents").work(async ({ id, messages, lease }) => {
   *   await bucket.withLease(lease).stream(`log-of-${id}`).append(messages)
   * })
   * ```
   * @throws `TypeError` without a lease, as in the batches of other subscriptions than pools.
   */
  withLease(lease: string | undefined): Bucket {
    return new Bucket(leasedSession(this.#connection, lease), this.id)
  }

  /** Returns a handle of a stream in this bucket. Sends no request. */
  stream<T = unknown>(id: string, options: StreamOptions = {}): Stream<T> {
    return new Stream(this.#connection, `${this.#path}/${textOfName(id)}`, options)
  }

  /**
   * Returns a function that gives the state handle of a stream by its id. It keeps the handles that
   * were used last, so a backend does not load a state again for each request.
   *
   * @example
   * ```ts
   * const fold = (sum: number, amount: number) => sum + amount
   * const account = bucket.states({ name: "balance", version: 1, initial: () => 0, fold })
   * await account("ada").update((balance) => (balance >= 5 ? [-5] : []))
   * ```
   */
  states<T, S>(
    definition: AnyStateDefinition<T, S>,
    options: StatesOptions = {},
  ): (id: string) => StateHandle<T, S> {
    return keptHandles((id) => this.stream<T>(id).state(definition, options), options.maxHandles)
  }

  /** Returns a handle of a subscription to streams of this bucket. Sends no request. */
  subscription(id: string): Subscription {
    return new Subscription(this.#connection, this.#path, id)
  }

  /** Yields the subscriptions of this bucket. */
  subscriptions(options: CallOptions = {}): AsyncGenerator<SubscriptionInfo, void> {
    return listSubscriptions(this.#connection, routeOf(this.#path), options)
  }

  /**
   * Yields the streams of this bucket, sorted by id.
   *
   * @example
   * ```ts
   * for await (const { id } of bucket.list({ prefix: "order-" })) console.log(id)
   * ```
   */
  list(options: ListOptions = {}): AsyncGenerator<StreamEntry, void> {
    return listStreams(this.#connection, this.#path, options)
  }

  /**
   * Yields which streams have changed: once immediately, then as they change.
   *
   * @example
   * ```ts
   * for await (const { streams, deleted } of bucket.changes()) console.log(streams, deleted)
   * ```
   */
  changes(options: ChangesOptions = {}): AsyncGenerator<Changes, void> {
    return live(options, (request) => followChanges(this.#connection, this.#path, options, request))
  }

  /**
   * Yields the new messages of many streams, with no order between streams. For projections.
   *
   * @example
   * ```ts
   * for await (const batch of bucket.follow({ prefix: "order-" })) console.log(batch.messages)
   * ```
   */
  async *follow<T = unknown>(
    options: BucketFollowOptions = {},
  ): AsyncGenerator<BucketBatch<T>, void> {
    const follower = new BucketFollower<T>(this.#connection, this.#path, options)
    for await (const batches of follower.batches()) {
      for (const batch of batches) {
        if (options.signal?.aborted) return
        yield batch
      }
    }
  }
}
