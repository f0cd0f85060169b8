/** A durable set of cursors, which wakes a consumer when its streams have new messages. */

import { jsonBody } from "../codec.js"
import type { CallOptions } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { listingPages } from "../http/listing.js"
import { encodeSegment } from "../path.js"
import type { Session } from "../session.js"
import { type Cursor, toCursor, type Wake, type WireCursor } from "./wake.js"
import { type Handler, type ProcessOptions, Worker, type WorkOptions } from "./worker.js"

/** Which streams a subscription covers, and how the server wakes its consumer. */
export interface SubscriptionOptions extends CallOptions {
  /** Selects streams by id. `*` matches within a segment, and `**` any number of segments. */
  pattern?: string
  /** The ids of streams to cover, in addition to those that match `pattern`. */
  streams?: string[]
  /** For `work`: the id of an existing JSON stream, to which the server appends each wake. */
  wakeStream?: string
  /** Instead of `wakeStream`: the URL to which the server sends each wake. */
  webhookUrl?: string
  /** How long a wake stays reserved for a consumer that has gone silent. Default: 30,000. */
  leaseMs?: number
  /** A text for operators. */
  description?: string
}

/** The configuration and the status of a subscription. */
export interface SubscriptionInfo {
  /** The subscription's id in its bucket. */
  id: string
  /** The pattern that selects its streams. */
  pattern: string | null
  /** The id of the stream that gets its wakes. Null for a webhook. */
  wakeStream: string | null
  /** The URL that gets its wakes. Null if it has a wake stream. */
  webhookUrl: string | null
  /** How long a wake stays reserved for a consumer that has gone silent. */
  leaseMs: number
  /** `failed` means that deliveries fail, or that the subscription is at its limit of streams. */
  status: "active" | "paused" | "failed"
  /** Why the status is `failed`, or at which stream a lease has expired. */
  lastError: string | null
  /** The number of streams with messages that are not acknowledged. */
  pendingStreams: number
}

interface WireSubscription {
  id: string
  pattern: string | null
  wake_stream: string | null
  webhook: { url: string } | null
  lease_ttl_ms: number
  status: SubscriptionInfo["status"]
  last_error?: string | null
  pending_streams: number
}

/** `scope` is `/demo`, or empty for streams below `/v1/stream`. */
const routeOf = (scope: string) =>
  scope ? `/-/subscriptions${scope}` : "/v1/stream/__ds/subscriptions"

/** A durable consumer: the server stores its offsets, and wakes it when there are new messages. */
export class Subscription {
  readonly #connection: Session
  readonly #path: string
  readonly #worker: Worker

  /** @internal */
  constructor(connection: Session, scope: string, id: string) {
    this.#connection = connection
    this.#path = `${routeOf(scope)}/${encodeSegment(id)}`
    this.#worker = new Worker(connection, { path: this.#path, bucket: scope.slice(1), id })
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
    const { pattern, streams, wakeStream, webhookUrl, leaseMs, description } = options
    await this.#send("PUT", "", options, {
      type: webhookUrl === undefined ? "pull-wake" : "webhook",
      webhook: webhookUrl && { url: webhookUrl },
      wake_stream: wakeStream,
      lease_ttl_ms: leaseMs,
      pattern,
      streams,
      description,
    })
    return this
  }

  /** Returns the configuration and the status. */
  async info({ signal }: CallOptions = {}): Promise<SubscriptionInfo> {
    const request = { query: { limit: 1 }, signal, form: { members: INFO_MEMBERS } }
    return toInfo(await this.#connection.open(this.#path, request, readJson<WireSubscription>))
  }

  /** Yields the consumer's position in each stream. */
  async *cursors({ signal }: CallOptions = {}): AsyncGenerator<Cursor, void> {
    type Cursors = { streams: WireCursor[] }
    for await (const page of listingPages<Cursors>(this.#connection, this.#path, { signal })) {
      yield* page.streams.map(toCursor)
    }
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
  work<T = unknown>(handler: Handler<T>, options: WorkOptions = {}): Promise<void> {
    return this.#worker.work(handler, options)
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
  process<T = unknown>(wake: Wake, handler: Handler<T>, options: ProcessOptions = {}) {
    return this.#worker.processWebhook(wake, handler, options)
  }

  #send(method: string, resource: string, { signal }: CallOptions, body?: object) {
    const request = { method, signal, ...(body && jsonBody(body)) }
    return this.#connection.send(this.#path + resource, request)
  }
}

export async function* listSubscriptions(
  connection: Session,
  scope: string,
  { signal }: CallOptions,
) {
  type Subscriptions = { subscriptions: WireSubscription[] }
  for await (const page of listingPages<Subscriptions>(connection, routeOf(scope), { signal })) {
    yield* page.subscriptions.map(toInfo)
  }
}

/** A response with none of these has nothing for `toInfo`. */
const INFO_MEMBERS = [
  "id",
  "pattern",
  "wake_stream",
  "webhook",
  "lease_ttl_ms",
  "status",
  "last_error",
  "pending_streams",
]

function toInfo(wire: WireSubscription): SubscriptionInfo {
  return {
    id: wire.id,
    pattern: wire.pattern,
    wakeStream: wire.wake_stream,
    webhookUrl: wire.webhook?.url ?? null,
    leaseMs: wire.lease_ttl_ms,
    status: wire.status,
    lastError: wire.last_error ?? null,
    pendingStreams: wire.pending_streams,
  }
}
