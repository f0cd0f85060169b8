/** The requests that create and describe subscriptions. */

import { jsonBody } from "../codec.js"
import type { CallOptions, Connection } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { listingPages } from "../http/listing.js"
import { toCursor, type WireCursor } from "../subscriptions/wake.js"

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

export async function createSubscription(
  connection: Connection,
  path: string,
  options: SubscriptionOptions,
): Promise<void> {
  const { pattern, streams, wakeStream, webhookUrl, leaseMs, description } = options
  const body = jsonBody({
    type: webhookUrl === undefined ? "pull-wake" : "webhook",
    webhook: webhookUrl && { url: webhookUrl },
    wake_stream: wakeStream,
    lease_ttl_ms: leaseMs,
    pattern,
    streams,
    description,
  })
  await connection.send(path, { method: "PUT", signal: options.signal, ...body })
}

export async function subscriptionInfo(
  connection: Connection,
  path: string,
  { signal }: CallOptions,
) {
  const request = { query: { limit: 1 }, signal, form: { members: INFO_MEMBERS } }
  return toInfo(await connection.open(path, request, readJson<WireSubscription>))
}

export async function* listCursors(connection: Connection, path: string, { signal }: CallOptions) {
  type Cursors = { streams: WireCursor[] }
  for await (const page of listingPages<Cursors>(connection, path, { signal })) {
    yield* page.streams.map(toCursor)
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
  }
}
