/** A durable set of cursors, which wakes a consumer when its streams have new messages. */

import type { CallOptions } from "../http/connection.js"
import {
  type SubscriptionInfo,
  type SubscriptionOptions,
  SubscriptionRequests,
} from "../management/subscriptions.js"
import type { Session } from "../session.js"
import {
  type Address,
  addressOf,
  type Handler,
  type ProcessOptions,
  type WorkOptions,
} from "./context.js"
import type { Cursor, Wake } from "./wake.js"
import { Worker } from "./worker.js"

export { routeOf } from "./context.js"
export type { SubscriptionInfo, SubscriptionOptions }

/** A durable consumer: the server stores its offsets, and wakes it when there are new messages. */
export class Subscription {
  readonly #connection: Session
  readonly #address: Address

  /** @internal */
  constructor(connection: Session, scope: string, id: string) {
    this.#connection = connection
    this.#address = addressOf(scope, id)
  }

  /**
   * Creates the subscription. Succeeds even if it exists with the same configuration, of which a
   * pool compares only the options that this call names.
   *
   * Of streams that exist already, a pool delivers all messages unless it has `start: "now"`, and
   * other types deliver only later ones.
   *
   * @example
   * ```ts
   * await bucket.subscription("mailer").create({ pattern: "mail-*", pool: true })
   * ```
   * @throws `SUBSCRIPTION_ALREADY_EXISTS` if it has another configuration.
   */
  async create(options: SubscriptionOptions): Promise<this> {
    await this.#requests(options).create(options)
    return this
  }

  /** Returns the configuration and the status. */
  async info(options: CallOptions = {}): Promise<SubscriptionInfo> {
    return this.#requests(options).info()
  }

  /** Yields the consumer's position in each stream. */
  async *cursors(options: CallOptions = {}): AsyncGenerator<Cursor, void> {
    yield* this.#requests(options).cursors()
  }

  /** Stops the wakes. New messages stay pending until `resume`. */
  async pause(options: CallOptions = {}): Promise<void> {
    await this.#requests(options).setPaused(true)
  }

  /** Ends a pause, and wakes the consumer if messages are pending. */
  async resume(options: CallOptions = {}): Promise<void> {
    await this.#requests(options).setPaused(false)
  }

  /** Sets cursors by stream id, back or forward. An offset can also be `oldest` or `now`. */
  async seek(offsets: Record<string, string>, options: CallOptions = {}): Promise<void> {
    await this.#requests(options).seek(offsets)
  }

  /** Adds streams by their ids. */
  async link(streams: string[], options: CallOptions = {}): Promise<void> {
    await this.#requests(options).link(streams)
  }

  /** Removes a stream that was added by its id. It stays if it also matches the pattern. */
  async unlink(stream: string, options: CallOptions = {}): Promise<void> {
    await this.#requests(options).unlink(stream)
  }

  /** Deletes the subscription with its cursors. Succeeds even if it does not exist. */
  async delete(options: CallOptions = {}): Promise<void> {
    await this.#requests(options).delete()
  }

  /**
   * Passes each pending batch to `handler` and then acknowledges it, until `signal` is aborted.
   * If the handler throws, its messages come again, so delivery is at least once. A pool then
   * begins with a batch of one message, and doubles the size.
   * The workers of a pool each take up to `concurrency` streams, and one worker has a stream at a
   * time. With a wake stream, one worker has the whole subscription, and the others are spares.
   *
   * After the abort, the call waits for the handlers that still run, and acknowledges their batches.
   *
   * @example
   * ```ts
   * await bucket.subscription("mailer").work(({ id, messages }) => console.log(id, messages))
   * ```
   */
  async work<T = unknown>(handler: Handler<T>, options: WorkOptions = {}): Promise<void> {
    await new Worker(this.#connection, this.#address, handler, options).work(options.worker)
  }

  /**
   * Like `work`, for the wake of one webhook. Do not respond to that webhook with `{"done":true}`,
   * which would also acknowledge the batches whose handler has failed.
   *
   * @example
   * ```ts
   * async function receive(request: Request) {
   *   const signature = request.headers.get("webhook-signature")
   *   const wake = await headwater.verifyWebhook(await request.text(), signature)
   *   await bucket.subscription("indexer").process(wake, ({ messages }) => console.log(messages))
   *   return new Response()
   * }
   * ```
   * @throws `TypeError` if the wake belongs to another subscription.
   */
  async process<T = unknown>(wake: Wake, handler: Handler<T>, options: ProcessOptions = {}) {
    await new Worker(this.#connection, this.#address, handler, options).processWebhook(
      wake,
      options.leaseMs,
    )
  }

  #requests({ signal }: CallOptions) {
    return new SubscriptionRequests(this.#connection, this.#address.path, signal)
  }
}
