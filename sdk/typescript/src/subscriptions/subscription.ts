/** A durable set of cursors, which wakes a consumer when its streams have new messages. */

import { jsonBody } from "../codec.js"
import type { CallOptions } from "../http/connection.js"
import { readJson } from "../http/exchange.js"
import { listingPages } from "../http/listing.js"
import { encodeSegment } from "../path.js"
import type { Session } from "../session.js"
import { type Cursor, toCursor, type Wake, type WireCursor } from "./wake.js"
import { type Handler, type ProcessOptions, Worker, type WorkOptions } from "./worker.js"

export interface SubscriptionOptions extends CallOptions {
  /** `*` matches within a segment of a name, `**` any number of segments. */
  pattern?: string
  streams?: string[]
  /** Either this: the id of an existing JSON stream, whose events wake `work`. */
  wakeStream?: string
  /** Or this: where the server sends each wake. */
  webhookUrl?: string
  /** Default: 30,000. */
  leaseMs?: number
  description?: string
}

export interface SubscriptionInfo {
  id: string
  pattern: string | null
  wakeStream: string | null
  webhookUrl: string | null
  leaseMs: number
  status: "active" | "paused" | "failed"
  lastError: string | null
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

  /** Also succeeds if it exists with the same configuration. Existing streams start at their tails. */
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

  async info({ signal }: CallOptions = {}): Promise<SubscriptionInfo> {
    const request = { query: { limit: 1 }, signal, form: { members: INFO_MEMBERS } }
    return toInfo(await this.#connection.open(this.#path, request, readJson<WireSubscription>))
  }

  async *cursors({ signal }: CallOptions = {}): AsyncGenerator<Cursor, void> {
    type Cursors = { streams: WireCursor[] }
    for await (const page of listingPages<Cursors>(this.#connection, this.#path, { signal })) {
      yield* page.streams.map(toCursor)
    }
  }

  async pause(options: CallOptions = {}): Promise<void> {
    await this.#send("PATCH", "", options, { paused: true })
  }

  async resume(options: CallOptions = {}): Promise<void> {
    await this.#send("PATCH", "", options, { paused: false })
  }

  /** Sets cursors by stream id, back or forward. An offset can also be `oldest` or `now`. */
  async seek(offsets: Record<string, string>, options: CallOptions = {}): Promise<void> {
    const cursors = Object.entries(offsets).map(([stream, offset]) => ({ stream, offset }))
    await this.#send("POST", "/seek", options, { cursors })
  }

  async link(streams: string[], options: CallOptions = {}): Promise<void> {
    await this.#send("POST", "/streams", options, { streams })
  }

  async unlink(stream: string, options: CallOptions = {}): Promise<void> {
    const name = stream.split("/").map(encodeSegment).join("/")
    await this.#send("DELETE", `/streams/${name}`, options)
  }

  /** Also succeeds if it does not exist. */
  async delete(options: CallOptions = {}): Promise<void> {
    await this.#send("DELETE", "", options)
  }

  /**
   * Passes each pending batch to `handler` and then acknowledges it, until `signal` is aborted.
   * Delivery is at least once. Many processes can run it; one has the subscription at a time.
   */
  work<T = unknown>(handler: Handler<T>, options: WorkOptions = {}): Promise<void> {
    return this.#worker.work(handler, options)
  }

  /** Like `work`, for the wake of one webhook: see `Headwater.verifyWebhook`. */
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
