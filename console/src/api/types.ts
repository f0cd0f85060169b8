/** The JSON responses that the console reads. `docs/spec/protocol.md` describes them. */

export interface Me {
  auth: boolean
  credential: "anonymous" | "api_key" | "root_key" | "jwt" | "link"
  key_id: string | null
  label: string | null
  scopes: string[]
}

export interface Sample {
  at_ms: number
  appends_per_second: number
  messages_per_second: number
  bytes_per_second: number
  live_readers: number
  ack_p50_ms: number | null
  ack_p99_ms: number | null
  refused: number
  failed: number
}

export interface Errors {
  code: string
  cause: "request" | "limit" | "server"
  count: number
  first_at_ms: number
  last_at_ms: number
}

/** The requests with one method and path that got the same error code. */
export interface RefusedRequest {
  method: string
  path: string
  status: number
  code: string
  detail: string
  count: number
  last_at_ms: number
}

export interface Usage {
  used: number
  max: number
}

export interface BucketUsage {
  created_at_ms: number
  streams: number
  stored_bytes: number
  appended_bytes: number
  read_bytes: number
  live_readers: number
  subscriptions: number
}

export type LimitName =
  | "max_streams"
  | "max_bytes"
  | "max_request_rate"
  | "max_request_burst"
  | "max_live_readers"
  | "max_subscriptions"

type LimitValues = Record<LimitName, number | null>

export interface BucketLimits extends LimitValues {
  bucket_id: string
  defaults: LimitValues
}

export interface Stats {
  status: string
  paused: boolean
  version: string
  started_at_ms: number
  now_ms: number
  streams: number
  buckets: number
  subscriptions: number
  oldest_pending_ms: number
  commit_age_ms: number
  damage_found: number
  disk: Record<"free_bytes" | "reserve_bytes" | "total_bytes", number | null>
  connections: Usage
  body_memory: Usage
  answer_memory: Usage
  store: { mode: string; lag_ms: number; missing_objects: number; upload_blocked: boolean } | null
  errors: Errors[]
  interval_ms: number
  samples: Sample[]
}

export interface Store {
  mode: "durable" | "replica"
  url: string
  /** Why the store could not be read. */
  error: string | null
  owner_url: string | null
  epoch: number | null
  heartbeat_at_ms: number | null
  lag_ms: number
  lag_bytes: number
  missing_objects: number
  restorable_from_ms: number | null
  restorable_to_ms: number | null
  /** Null if the store could not be read, empty for a replica. */
  nodes: ClusterNode[] | null
}

export interface PurgeStatus {
  oldest_deletion_age_ms: number | null
  deadline_ms: number
  requested: boolean
  phase: "log" | "checkpoint" | "rewrite" | "remove" | "store" | null
  done_bytes: number | null
  total_bytes: number | null
  store_keeps_ms: number | null
  failed_files: string[]
}

export interface ForkHold {
  path: string
  deleted: boolean
  bytes: number
  snapshot: boolean
  /** The paths of the first forks that keep the data. */
  forks?: string[]
  has_more_forks?: boolean
}

/** What a node has last reported about itself. */
export interface ClusterNode {
  url: string
  role: "owner" | "standby" | "unresponsive"
  version: string
  commit: string
  /** Open connections between standbys and the owner. A standby without one only proxies. */
  uplinks: number
  connections: number
  live_readers: number
  requests_per_second: number
  /** In percent of one core. */
  cpu_percent: number
  reported_at_ms: number
}

export interface Bucket {
  bucket_id: string
  streams: number
  subscriptions?: number
  created_at_ms: number
  retention_rule?: string
  bytes?: number
}

export interface StreamEntry {
  stream_id?: string
  path?: string
  incarnation: string
  status: "Open" | "Closed"
  content_type: string
  tail_offset: number
  next_record: number | null
  last_write_at_ms: number
  snapshot_offset: number | null
  retained_offset: number
  retention_rule?: string
  retention_waits_for?: string | null
  attrs?: Record<string, unknown>
}

export interface Snapshot {
  offset: number
  record: number | null
  bytes: number
  content_type: string
  placeholder: boolean
}

/** A fork, or the source of one. */
export interface Relative {
  path: string | null
  offset: number
}

export interface Info extends StreamEntry {
  first_record: number | null
  ttl_seconds: number | null
  expires_at: string | null
  snapshot: Snapshot | null
  source: Relative | null
  has_forks: boolean
  producers: number
  live_readers: number
}

export interface Boundary {
  offset: number
  record: number | null
}

export interface Producer {
  producer_id: string
  epoch: number
  seq: number
  last_write_at_ms: number
}

export interface Key {
  key_id: string
  label: string
  scopes: string[]
  created_at_ms: number
  expires_at_ms: number | null
  expired: boolean
}

export interface Subscription {
  id: string
  pattern: string | null
  webhook: { url: string } | null
  wake_stream: string | null
  description: string | null
  status: "active" | "paused" | "failed"
  paused: boolean
  holder: string | null
  pending_streams: number
  pending_since: string | null
  next_attempt_at: string | null
  last_error: string | null
  /** The beginning of a webhook's error response. Only the operator gets it. */
  last_response?: string
}

/** A stream of a subscription. */
export interface SubscribedStream {
  path: string
  incarnation?: string
  acked_offset: string
  tail_offset: string
  has_pending: boolean
}

export interface AuditRecord {
  seq: number
  time: string
  action: string
  outcome: string
  code?: string
  bucket_id?: string
  stream_digest?: string
  subscription_id?: string
  credential: { type: string; key_id?: string; label?: string; subject?: string }
  address?: string
  request_id?: string
  details?: Record<string, unknown>
}

export interface Page {
  next_cursor: string | null
  has_more?: boolean
}
