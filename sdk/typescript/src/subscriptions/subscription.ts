/** A durable set of cursors, which wakes a consumer when its streams have new messages. */

import { jsonBody } from "../codec.js"
import type { CallOptions } from "../http/connection.js"
import { loadManagement } from "../management/load.js"
import type { SubscriptionInfo, SubscriptionOptions } from "../management/subscriptions.js"
import { onDemand, unlessStopped } from "../on-demand.js"
import { encodeSegment } from "../path.js"
import type { Session } from "../session.js"
import type { Cursor, Wake } from "./wake.js"
import type { Address, Handler, ProcessOptions, WorkOptions } from "./worker.js"

const loadWorker = onDemand(() => import("./worker.js"))

export type { SubscriptionInfo, SubscriptionOptions }

/** `scope` is `/demo`, or empty for streams below `/v1/stream`. */
export const routeOf = (scope: string) =>
  scope ? `/-/subscriptions${scope}` : "/v1/stream/__ds/subscriptions"

/** A durable consumer: the server stores its offsets, and wakes it when there are new messages. */
export class Subscription {
  readonly #connection: Session
  readonly #path: string
  readonly #address: Address

  /** @internal */
  constructor(connection: Session, scope: string, id: string) {
    this.#connection = connection
    this.#path = `${routeOf(scope)}/${encodeSegment(id)}`
    this.#address = { path: this.#path, bucket: scope.slice(1), id }
  }

  /**
   * Creates the subscription. Succeeds even if it exists with the same configuration.
   * Of streams that exist already, it delivers only later messages.
   *
   * @example
   * ```ts
   * await bucket.stream("wakes").create({ retentionRule: "max-age=1h" })
   * await bucket.subscription("mailer").create({ pattern: "mail-*", wakeStream: "wakes" })
   * ```
   * @throws `SUBSCRIPTION_ALREADY_EXISTS` if it has another configuration.
   */
  async create(options: SubscriptionOptions): Promise<this> {
    const { createSubscription } = await loadManagement(this.#connection, options)
    await createSubscription(this.#connection, this.#path, options)
    return this
  }

  /** Returns the configuration and the status. */
  async info(options: CallOptions = {}): Promise<SubscriptionInfo> {
    const { subscriptionInfo } = await loadManagement(this.#connection, options)
    return subscriptionInfo(this.#connection, this.#path, options)
  }

  /** Yields the consumer's position in each stream. */
  async *cursors(options: CallOptions = {}): AsyncGenerator<Cursor, void> {
    const { listCursors } = await loadManagement(this.#connection, options)
    yield* listCursors(this.#connection, this.#path, options)
  }

  /** Stops the wakes. New messages stay pending until `resume`. */
  async pause(options: CallOptions = {}): Promise<void> {
    await this.#send("PATCH", "", options, { paused: true })
  }

  /** Ends a pause, and wakes the consumer if messages are pending. */
  async resume(options: CallOptions = {}): Promise<void> {
    await this.#send("PATCH", "", options, { paused: false })
  }

  /** Sets cursors by stream id, back or forward. An offset can also be `oldest` or `now`. */
  async seek(offsets: Record<string, string>, options: CallOptions = {}): Promise<void> {
    const cursors = Object.entries(offsets).map(([stream, offset]) => ({ stream, offset }))
    await this.#send("POST", "/seek", options, { cursors })
  }

  /** Adds streams by their ids. */
  async link(streams: string[], options: CallOptions = {}): Promise<void> {
    await this.#send("POST", "/streams", options, { streams })
  }

  /** Removes a stream that was added by its id. It stays if it also matches the pattern. */
  async unlink(stream: string, options: CallOptions = {}): Promise<void> {
    const name = stream.split("/").map(encodeSegment).join("/")
    await this.#send("DELETE", `/streams/${name}`, options)
  }

  /** Deletes the subscription with its cursors. Succeeds even if it does not exist. */
  async delete(options: CallOptions = {}): Promise<void> {
    await this.#send("DELETE", "", options)
  }

  /**
   * Passes each pending batch to `handler` and then acknowledges it, until `signal` is aborted.
   * If the handler throws, the batch comes again, so delivery is at least once.
   * One process has the subscription at a time, and others are spares. For more throughput, raise
   * `concurrency`.
   *
   * @example
   * ```ts
   * await bucket.subscription("mailer").work(({ id, messages }) => console.log(id, messages))
   * ```
   */
  async work<T = unknown>(handler: Handler<T>, options: WorkOptions = {}): Promise<void> {
    const code = await unlessStopped(loadWorker, this.#connection, options)
    if (code) await new code.Worker(this.#connection, this.#address).work(handler, options)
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
    // Even after an abort, the worker has to release the wake.
    const { Worker } = await loadWorker(this.#connection, {})
    await new Worker(this.#connection, this.#address).processWebhook(wake, handler, options)
  }

  #send(method: string, resource: string, { signal }: CallOptions, body?: object) {
    const request = { method, signal, ...(body && jsonBody(body)) }
    return this.#connection.send(this.#path + resource, request)
  }
}
