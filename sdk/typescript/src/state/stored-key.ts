/** Finds the messages that an earlier append with an idempotency key has stored. */

import { PRODUCER_ID_HEADER } from "@durable-streams/client"
import type { Endpoint } from "../endpoint.js"
import { HeadwaterError, hasCode, hasStatus, ignore, isTimeout, STREAM_ENDED } from "../errors.js"
import { FRAMES_TYPE } from "../frames.js"
import type { Request } from "../http/connection.js"
import { type Incoming, readJson } from "../http/exchange.js"
import { isTemporary } from "../http/retry.js"
import { type ReadOptions, read } from "../read/reader.js"
import { childController, throwIfAborted, withDeadline } from "../signals.js"
import { encodeId } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"
import { isRealFailure } from "./network-failure.js"

/** A proxy may never respond to a request that it does not know. */
const DEADLINE_MS = 3000
/** If `/producers` fails so often while the server can be reached, a proxy does not pass it on. */
const MAX_ROUNDS = 3
/** A stored key is worth more rounds, since only `/producers` says where its messages are. */
const MAX_ROUNDS_IF_STORED = 6

/** Without `records`, the server does not say where the messages are. */
export interface StoredKey extends Pick<Appended, "records"> {
  /** The last error of `/producers`, if only a bootstrap has found the key. */
  failure?: unknown
}

interface Producers {
  producers: { producer_id: string; record_start?: number | null; record_next?: number | null }[]
}

/**
 * Undefined if the key is not stored, or if the credential or a proxy does not let us ask.
 * Throws in an outage. Each round asks `/producers`, and after a failure a bootstrap.
 */
export async function findKey<T>(
  endpoint: Endpoint<T>,
  key: string,
  request: Pick<Request, "signal" | "retryForMs" | "onRetry">,
): Promise<StoredKey | undefined> {
  const { signal } = request
  let isStored: boolean | undefined
  let rounds = 0
  const afterFailure = async (error: unknown): Promise<StoredKey | undefined> => {
    throwIfAborted(signal)
    if (!isFailedLookup(error)) throw error
    if (hasStatus(error, 403) && hasServerCode(error)) return isStored ? {} : undefined
    isStored ??= await askBootstrap(endpoint, key, signal).catch((failure) => {
      // A mock that refuses `/producers` need not serve a second bootstrap.
      const isOutage = isTemporary(error) ? isTemporary(failure) : isRealFailure(failure)
      if (isOutage || !isFailedLookup(failure)) throw failure
      warnOfUnknownKey(endpoint, failure, "repeat it with the same key")
      return undefined
    })
    if (isStored === false) return undefined
    if (isTemporary(error)) {
      const maxRounds = isStored && !isTimeout(error) ? MAX_ROUNDS_IF_STORED : MAX_ROUNDS
      if (hasServerCode(error) || ++rounds < maxRounds) throw error
      if (!isStored)
        warnOfUnknownKey(endpoint, error, "let your proxy pass on GET {stream}/producers")
    }
    return isStored ? { failure: error } : undefined
  }
  const round = () =>
    withDeadline(DEADLINE_MS, signal, (deadline) => askProducers(endpoint, key, deadline)).catch(
      afterFailure,
    )
  try {
    return await endpoint.connection.retry({ ...request, isOptional: true }, round)
  } catch (error) {
    if (isStored && isTemporary(error)) return { failure: error }
    throw error
  }
}

const isFailedLookup = (error: unknown): error is HeadwaterError =>
  error instanceof HeadwaterError && !hasCode(error, ...STREAM_ENDED)

const hasServerCode = (error: HeadwaterError): boolean =>
  !hasCode(error, "UNREACHABLE", `HTTP_${error.status}`)

export function warnOfUnknownKey<T>({ path }: Endpoint<T>, error: unknown, advice: string): void {
  const problem = `a refused command on ${path.name} may be a duplicate (${error})`
  console.warn(`headwater: ${problem}: ${advice}`)
}

/** Whether the key is stored. Undefined if the response does not say. */
async function askBootstrap<T>(
  { connection, path, pin }: Endpoint<T>,
  key: string,
  signal?: AbortSignal,
): Promise<boolean | undefined> {
  const download = childController(signal)
  const headers = { accept: FRAMES_TYPE, [PRODUCER_ID_HEADER]: encodeId(key) }
  const request = { signal: download.signal, pin, headers }
  const readHeader = async (incoming: Incoming) => incoming.headers.get("producer-expected-seq")
  try {
    const next = await connection.attempt(`${path.resources}/bootstrap`, request, readHeader)
    return next === null ? undefined : Number(next) > 0
  } finally {
    download.abort()
  }
}

async function askProducers<T>(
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
