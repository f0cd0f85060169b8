/** Finds the messages that an earlier append with an idempotency key has stored. */

import { withDeadline } from "../deadline.js"
import type { Endpoint } from "../endpoint.js"
import { HeadwaterError, hasCode, ignore, isTimeout, STREAM_ENDED } from "../errors.js"
import { FRAMES_TYPE } from "../frames.js"
import { PRODUCER_ID_HEADER } from "../headers.js"
import type { Request } from "../http/connection.js"
import { type Incoming, readJson } from "../http/incoming.js"
import { isTemporary } from "../http/retry.js"
import { read } from "../read/reader.js"
import { childController, throwIfAborted } from "../signals.js"
import { encodeId } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"

/** A proxy may never respond to a request that it does not know. */
const DEADLINE_MS = 3000
/** If `/producers` fails so often while the server can be reached, a proxy does not pass it on. */
const MAX_ROUNDS = 3
/** A stored key is worth more rounds, since only `/producers` says where its messages are. */
const MAX_ROUNDS_IF_STORED = 6

/** Without `records`, the server does not say where the messages are. */
export type StoredKey = Pick<Appended, "records">

/** Neither request has said whether the key is stored, and a retry would not help. */
type Unknown = { failure: unknown }

interface Producers {
  producers: { producer_id: string; record_start?: number | null; record_next?: number | null }[]
}

/**
 * Undefined if the key is not stored, or if the caller may not append.
 * Throws if neither request can tell.
 * Each round asks `/producers`, and after a failure a bootstrap.
 */
export async function findKey<T>(
  endpoint: Endpoint<T>,
  key: string,
  request: Pick<Request, "signal" | "retryForMs">,
): Promise<StoredKey | undefined> {
  const { signal } = request
  let isStored: boolean | undefined
  let rounds = 0
  const afterFailure = async (error: unknown): Promise<StoredKey | Unknown | undefined> => {
    throwIfAborted(signal)
    if (!isFailedLookup(error)) throw error
    let failure: unknown = error
    try {
      isStored ??= await askBootstrap(endpoint, key, signal)
    } catch (second) {
      if (isTemporary(second) || !isFailedLookup(second)) throw second
      failure = second
    }
    if (isStored === false || (!isStored && hasCode(error, "FORBIDDEN"))) return undefined
    if (isTemporary(error)) {
      const maxRounds = isStored && !isTimeout(error) ? MAX_ROUNDS_IF_STORED : MAX_ROUNDS
      if (hasServerCode(error) || ++rounds < maxRounds) throw error
    }
    return isStored ? {} : { failure }
  }
  const round = () =>
    withDeadline(DEADLINE_MS, signal, (deadline) => askProducers(endpoint, key, deadline)).catch(
      afterFailure,
    )
  try {
    const result = await endpoint.connection.retry({ ...request, isOptional: true }, round)
    if (result && "failure" in result) throw result.failure
    return result
  } catch (error) {
    if (isStored && isTemporary(error)) return {}
    throw error
  }
}

const isFailedLookup = (error: unknown): error is HeadwaterError =>
  error instanceof HeadwaterError && !hasCode(error, ...STREAM_ENDED)

const hasServerCode = (error: HeadwaterError): boolean =>
  !hasCode(error, "UNREACHABLE", `HTTP_${error.status}`)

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

/** Returns no messages if they are discarded, or if the stream is not JSON. */
export async function storedMessages<T>(
  endpoint: Endpoint<T>,
  { records }: StoredKey,
  signal?: AbortSignal,
): Promise<T[]> {
  if (!records) return []
  const count = records.next - records.start
  let taken: T[] = []
  if (!(count > 0)) return taken
  try {
    for await (const { messages } of read(endpoint, { record: records.start, signal })) {
      taken = taken.concat(messages.slice(0, count - taken.length))
      if (taken.length === count) break
    }
    return taken
  } catch (error) {
    return ignore("OFFSET_TRIMMED")(error) ?? []
  }
}
