/** Finds the messages that an earlier append with an idempotency key has stored. */

import type { Endpoint } from "../endpoint.js"
import { HeadwaterError, hasCode, ignore, STREAM_ENDED } from "../errors.js"
import { readAll, readJson } from "../http/exchange.js"
import { isTemporary } from "../http/retry.js"
import { type ReadOptions, read } from "../read/reader.js"
import { withDeadline } from "../signals.js"
import { encodeId } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"

/** A route may never answer a request that it does not know. */
const DEADLINE_MS = 3000

/** Without `records`, the server does not say where the messages are. */
export type StoredKey = Pick<Appended, "records">

interface Producers {
  producers: { producer_id: string; record_start?: number | null; record_next?: number | null }[]
}

/** Undefined if the key is not stored, or if the credential or a route does not let us ask. */
export async function findKey<T>(
  endpoint: Endpoint<T>,
  key: string,
  signal?: AbortSignal,
): Promise<StoredKey | undefined> {
  const { connection, path, pin } = endpoint
  const attempt = async (isRetry: boolean) => {
    // Each route passes on a read. If that works, a further failure is not an outage.
    const emptyRead = { pin, signal, query: { offset: "now" } }
    if (isRetry) await connection.attempt(path.encoded, emptyRead, readAll)
    try {
      return await withDeadline(DEADLINE_MS, signal, (deadline) => lookUp(endpoint, key, deadline))
    } catch (error) {
      if (isRetry && !signal?.aborted && lacksServerCode(error)) return undefined
      throw error
    }
  }
  try {
    return await connection.retry({ signal, isOptional: true }, attempt)
  } catch (error) {
    const isRefused = error instanceof HeadwaterError && !isTemporary(error)
    if (isRefused && !hasCode(error, ...STREAM_ENDED)) return undefined
    throw error
  }
}

const lacksServerCode = (error: unknown): boolean =>
  error instanceof HeadwaterError && hasCode(error, "UNREACHABLE", `HTTP_${error.status}`)

async function lookUp<T>(
  { connection, path, pin }: Endpoint<T>,
  key: string,
  signal: AbortSignal,
): Promise<StoredKey | undefined> {
  const id = encodeId(key)
  // An id sorts before all others that begin with it.
  const request = { signal, pin, query: { prefix: id, limit: 1 } }
  const page = await connection.attempt(`${path.resources}/producers`, request, readJson<Producers>)
  const found = page.producers.find(({ producer_id }) => producer_id === id)
  if (!found) return undefined
  const { record_start: start, record_next: next } = found
  return next ? { records: { start: Number(start), next } } : {}
}

/** None if they are discarded, or not JSON. */
export async function storedMessages<T>(
  endpoint: Endpoint<T>,
  { records }: StoredKey,
  signal?: AbortSignal,
): Promise<T[]> {
  if (!records) return []
  return take(endpoint, { record: records.start, signal }, records.next - records.start)
}

/** The first messages from a position on. None if they are discarded. */
export async function take<T>(
  endpoint: Endpoint<T>,
  from: ReadOptions,
  count: number,
): Promise<T[]> {
  let taken: T[] = []
  if (!(count > 0)) return taken
  try {
    for await (const { messages } of read(endpoint, from)) {
      taken = taken.concat(messages.slice(0, count - taken.length))
      if (taken.length === count) break
    }
    return taken
  } catch (error) {
    return ignore("OFFSET_TRIMMED")(error) ?? []
  }
}
