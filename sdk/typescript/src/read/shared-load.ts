/** Concurrent loads of states share a request, `POST /-/read`, in place of a bootstrap each. */

import { jsonBody } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import type { Connection, Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import type { Suspensions } from "../http/suspensions.js"
import type { StreamPath } from "../path.js"
import { afterPendingIo } from "../runtime.js"
import { unlessAborted } from "../signals.js"
import type { Batch, ReadOptions } from "./batch.js"
import { bootstrap } from "./bootstrap.js"
import { type Entry, toBatch } from "./entry.js"

/** The streams share one page, so more of them would each need a second request. */
const MAX_STREAMS = 100
/** A route may never answer a request that it does not know. */
const TIMEOUT_MS = 2000
const POSITION = { offset: "-1", if_no_snapshot: true }

/** The waiting loads of one request, by stream id. */
type Group = Map<string, (entry?: Entry) => void>

const suspensionOf = (scope: string): string => `/-/read${scope} for loads`

const loadsOf = new WeakMap<Connection, SharedLoads>()

/** Like `bootstrap`, but may take its batch from a request for several streams. */
export async function* sharedBootstrap<T>(
  endpoint: Endpoint<T>,
  options: ReadOptions,
  request: Request,
) {
  const shared = await sharedFirstBatch(endpoint, options, request)
  yield* shared ? [shared] : bootstrap(endpoint, options, request)
}

/** The first batch of a stream without a snapshot, if a shared request has returned it. */
async function sharedFirstBatch<T>(
  endpoint: Endpoint<T>,
  { offset, onBootstrap }: ReadOptions,
  { pin, signal }: Request,
): Promise<Batch<T> | undefined> {
  const { path, codec } = endpoint
  const connection = endpoint.connection.root
  const mayShare = connection.sharesLoads && !connection.credentialVaries
  if (!mayShare || offset || !codec.isJson) return undefined
  const loads = loadsOf.get(connection) ?? new SharedLoads(connection, connection.suspended)
  loadsOf.set(connection, loads)
  const entry = await unlessAborted(loads.firstPage(path), signal)
  if (!entry || !pin?.matches(entry.incarnation)) return undefined
  const rule = entry.retention_rule ?? "none"
  onBootstrap?.(new Headers({ "stream-snapshot-offset": "-1", "stream-retention": rule }), 0)
  return toBatch(endpoint, { ...entry, record_next: undefined })
}

class SharedLoads {
  readonly #connection: Connection
  readonly #suspended: Suspensions
  /** By scope, the group that further loads can join. */
  readonly #groups = new Map<string, Group>()

  constructor(connection: Connection, suspended: Suspensions) {
    this.#connection = connection
    this.#suspended = suspended
  }

  /** The first page of a JSON stream without a snapshot. Undefined if it needs a bootstrap. */
  async firstPage({ scope, id }: StreamPath): Promise<Entry | undefined> {
    if (!afterPendingIo || this.#suspended.has(suspensionOf(scope))) return undefined
    const open = this.#groups.get(scope)
    const group: Group = open && open.size < MAX_STREAMS ? open : new Map()
    // A fold may change its events, so two loads cannot share them.
    if (group.has(id)) return undefined
    if (group !== open) {
      this.#groups.set(scope, group)
      afterPendingIo(() => void this.#send(scope, group))
    }
    return new Promise((resolve) => group.set(id, resolve))
  }

  async #send(scope: string, group: Group): Promise<void> {
    if (this.#groups.get(scope) === group) this.#groups.delete(scope)
    if (group.size > 1) {
      // A stream's own request gets the retries, or the error.
      const entries = await this.#read(scope, [...group.keys()]).catch(() => [])
      for (const entry of entries) group.get(entry.stream)?.(entry)
      // Each stream without an entry has lost a round trip.
      if (2 * entries.length < group.size) this.#suspended.add(suspensionOf(scope))
    }
    for (const resolve of group.values()) resolve()
  }

  async #read(scope: string, ids: string[]): Promise<Entry[]> {
    const body = jsonBody({ streams: Object.fromEntries(ids.map((id) => [id, POSITION])) })
    const request = { method: "POST", firstChunkMs: TIMEOUT_MS, ...body }
    const route = `/-/read${scope}`
    const { streams } = await this.#connection.attempt(
      route,
      request,
      readJson<{ streams: Entry[] }>,
    )
    return streams.filter(({ status, encoding }) => status === 200 && !encoding)
  }
}
