/** The requests that create, change and describe subscriptions. */

import { jsonBody } from "../codec.js"
import { HeadwaterError } from "../errors.js"
import type { CallOptions, Connection } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { listingPages } from "../http/listing.js"
import { encodeSegment } from "../path.js"
import { toCursor, type WireCursor } from "../subscriptions/wake.js"

/** Which streams a subscription covers, and how the server wakes its consumer. */
export interface SubscriptionOptions extends CallOptions {
  /** Selects streams by id. `*` matches within a segment, and `**` any number of segments. */
  pattern?: string
  /** The ids of streams to cover, in addition to those that match `pattern`. */
  streams?: string[]
  /** For `work`: gives each stream its own lease, so that any number of workers share them. */
  pool?: boolean
  /**
   * With `"now"`, a new pool leaves out the messages that its streams already have. If the pool
   * exists, it has no effect. Default: the pool begins at the oldest message.
   */
  start?: "now"
  /** Instead of `pool`: the id of an existing JSON stream, to which the server appends each wake. */
  wakeStream?: string
  /** Instead of `pool`: the URL to which the server sends each wake. */
  webhookUrl?: string
  /**
   * How long a wake stays reserved for a consumer that has gone silent. Default: 60,000 for a pool,
   * and else 30,000.
   */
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
  /** The id of the stream that gets its wakes. Null for a pool or a webhook. */
  wakeStream: string | null
  /** The URL that gets its wakes. Null unless it is a webhook. */
  webhookUrl: string | null
  /** How long a wake stays reserved for a consumer that has gone silent. */
  leaseMs: number
  /** `failed` means that deliveries or handlers fail, or that it is at its limit of streams. */
  status: "active" | "paused" | "failed"
  /** Why the status is `failed`, or at which stream a lease has expired. */
  lastError: string | null
  /** The number of streams with messages that are not acknowledged. */
  pendingStreams: number
  /** Only for a pool: the number of streams that a worker has now. */
  leasedStreams?: number
}

type Version = { version?: string }

interface WireSubscription {
  id: string
  pattern: string | null
  wake_stream: string | null
  webhook: { url: string } | null
  lease_ttl_ms: number
  status: SubscriptionInfo["status"]
  last_error?: string | null
  pending_streams: number
  leased_streams?: number
}

/** One call of a method of `Subscription`. */
export class SubscriptionRequests {
  constructor(
    readonly connection: Connection,
    readonly path: string,
    readonly signal?: AbortSignal,
  ) {}

  async create(options: SubscriptionOptions) {
    const { pattern, streams, pool, wakeStream, webhookUrl, leaseMs, description, start } = options
    if (!pool && wakeStream === undefined && webhookUrl === undefined) {
      throw new TypeError("a subscription needs pool: true, a wakeStream or a webhookUrl")
    }
    if (start !== undefined) {
      if (start !== "now" || !pool) throw new TypeError('only a pool takes start, and only "now"')
      await this.#requireStart()
    }
    const otherType = webhookUrl === undefined ? "pull-wake" : "webhook"
    return this.#send("PUT", "", {
      type: pool ? "pool" : otherType,
      webhook: webhookUrl && { url: webhookUrl },
      wake_stream: wakeStream,
      lease_ttl_ms: leaseMs,
      pattern,
      streams,
      description,
      start,
    })
  }

  /** An older server would ignore `start`, and queue all history. */
  async #requireStart(): Promise<void> {
    const request = { signal: this.signal }
    const { version } = await this.connection.open("/-/version", request, readJson<Version>)
    const [major = 0, minor = 0] = String(version).split(".").map(Number)
    if (major > 0 || minor >= 14) return
    const detail = `start needs a server of version 0.14.0 or later, and this one has ${version}`
    throw new HeadwaterError(409, "UPGRADE_INCOMPLETE", detail)
  }

  async info(): Promise<SubscriptionInfo> {
    const request = { query: { limit: 1 }, signal: this.signal, form: { members: INFO_MEMBERS } }
    return toInfo(await this.connection.open(this.path, request, readJson<WireSubscription>))
  }

  async *cursors() {
    const { connection, path, signal } = this
    for await (const page of listingPages<{ streams: WireCursor[] }>(connection, path, {
      signal,
    })) {
      yield* page.streams.map(toCursor)
    }
  }

  setPaused(paused: boolean) {
    return this.#send("PATCH", "", { paused })
  }

  seek(offsets: Record<string, string>) {
    const cursors = Object.entries(offsets).map(([stream, offset]) => ({ stream, offset }))
    return this.#send("POST", "/seek", { cursors })
  }

  link(streams: string[]) {
    return this.#send("POST", "/streams", { streams })
  }

  unlink(stream: string) {
    return this.#send("DELETE", `/streams/${stream.split("/").map(encodeSegment).join("/")}`)
  }

  delete() {
    return this.#send("DELETE", "")
  }

  #send(method: string, resource: string, body?: object): Promise<unknown> {
    const request = { method, signal: this.signal, ...(body && jsonBody(body)) }
    return this.connection.send(this.path + resource, request)
  }
}

export async function* listSubscriptions(
  connection: Connection,
  path: string,
  { signal }: CallOptions,
) {
  type Subscriptions = { subscriptions: WireSubscription[] }
  for await (const page of listingPages<Subscriptions>(connection, path, { signal })) {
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
    ...(wire.leased_streams !== undefined && { leasedStreams: wire.leased_streams }),
  }
}
