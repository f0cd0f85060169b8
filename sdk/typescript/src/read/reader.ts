/** Reads a stream in batches: from pages, the shared connection and bootstraps. */

import { BYTES_CODEC, formatOffset, fromBase64 } from "../codec.js"
import { type Endpoint, nextOffset, pinned } from "../endpoint.js"
import { hasCode, ignore, refusal, unreachable } from "../errors.js"
import { type Bytes, concat, FRAMES_TYPE, Unframer } from "../frames.js"
import { STREAM_CLOSED_HEADER, STREAM_CURSOR_HEADER, STREAM_UP_TO_DATE_HEADER } from "../headers.js"
import type { Fields, Request } from "../http/connection.js"
import { type Incoming, readJson } from "../http/incoming.js"
import type { RequestLimit } from "../http/request-limit.js"
import { isTemporary } from "../http/retry.js"
import { incarnationOf } from "../pin.js"
import { sleep, throwIfAborted, unlessAborted } from "../signals.js"
import type { Batch, ReadOptions } from "./batch.js"
import { CharacterJoiner, MAX_PARTIAL_BYTES } from "./characters.js"
import type { Entry } from "./follower.js"
import type { LiveOptions } from "./live.js"
import { lengthInStream, type Page, RECORDS_TYPE, readPage, requireType } from "./page.js"
import type { Position } from "./positions.js"
import { readBefore } from "./range.js"
import { numbered, recordIn } from "./records.js"
import { gapBetween, hasPlaceholder, historyLost, retainedOffset } from "./retention.js"

export type { Batch, ReadOptions }

/** How often a reader asks for a missing stream if it has no shared connection. */
const CREATION_POLL_MS = 1000

/** The options of `Stream.follow`. */
export interface FollowOptions extends Omit<ReadOptions, "before">, LiveOptions {
  /** Waits for a stream that does not exist yet, instead of throwing `STREAM_NOT_FOUND`. */
  waitForCreation?: boolean
}

/** Reads up to the tail. */
export async function* read<T>(endpoint: Endpoint<T>, options: ReadOptions, base: Request = {}) {
  const { before, signal } = options
  const request = { ...base, signal }
  if (before != null) return yield* readBefore(endpoint, before, options, request)
  for await (const batch of batches(endpoint, options, request)) {
    yield batch
    if (batch.upToDate) return
  }
}

/** Ends only when the stream is closed. Sends no request until the first batch is asked for. */
export function batches<T>(
  stream: Endpoint<T>,
  options: FollowOptions,
  base: Request,
): AsyncGenerator<Batch<T>, void> {
  if ((options as ReadOptions).before != null) throw new TypeError("only read takes before")
  const endpoint = pinned(stream, options.incarnation)
  // Only JSON streams have times, and their records are values.
  if (!endpoint.codec.isText || options.times) return storedBatches(endpoint, options, base)
  const binary = { ...endpoint, codec: BYTES_CODEC }
  return textBatches(binary, options, base) as AsyncGenerator<Batch<T>, void>
}

async function* textBatches(endpoint: Endpoint<Bytes>, options: FollowOptions, base: Request) {
  const joiner = new CharacterJoiner((position) => bytesBefore(endpoint, position, base))
  for await (const batch of storedBatches(endpoint, options, base)) {
    yield { ...batch, messages: await joiner.decode(batch) }
  }
}

/** The last few bytes before `end`. None if they are discarded, or if a proxy hides them. */
async function bytesBefore(endpoint: Endpoint<Bytes>, end: number, base: Request): Promise<Bytes> {
  const { connection, path, pin } = endpoint
  const query = { offset: Math.max(end - MAX_PARTIAL_BYTES, 0) }
  const request = { ...base, query, pin, isOptional: true }
  try {
    const boundary = await connection
      .open(`${path.resources}/boundary`, request, readJson<{ offset: number }>)
      .catch(ignore("OFFSET_TRIMMED"))
    const offset = boundary ? formatOffset(boundary.offset) : "oldest"
    let bytes = new Uint8Array()
    for await (const batch of storedBatches(endpoint, { offset }, base)) {
      bytes = concat([bytes.subarray(-MAX_PARTIAL_BYTES), ...batch.messages])
      const excess = Number(batch.offset) - end
      if (excess >= 0) return bytes.subarray(0, Math.max(bytes.length - excess, 0))
    }
  } catch (error) {
    throwIfAborted(base.signal)
    if (isTemporary(error)) throw error
  }
  return new Uint8Array()
}

/** Decodes each message by itself. */
async function* storedBatches<T>(endpoint: Endpoint<T>, options: FollowOptions, base: Request) {
  if (options.times && options.bootstrap) throw new TypeError("a bootstrap has no times")
  const accept = options.times ? RECORDS_TYPE : FRAMES_TYPE
  const request = {
    ...base,
    headers: { accept },
    query: { times: options.times },
    pin: endpoint.pin,
  }
  let { offset, opened } = options
  let start = startOf(options)
  const { skipGaps = offset === "oldest" } = options
  let mayBeMissing = options.waitForCreation && !request.pin?.incarnation
  // `isBehind` holds until a new start has yielded a batch, so that a failed one is not repeated.
  for (let isBehind = options.bootstrap && (!start || opened !== undefined); ; opened = undefined) {
    try {
      const source =
        options.bootstrap && isBehind
          ? bootstrapAndPages(endpoint, { ...options, offset, opened }, request)
          : pages(endpoint, isBehind ? { offset: "oldest" } : start, offset, request, options)
      for await (const batch of source) {
        if (batch.gap && !skipGaps) throw historyLost(batch.gap, options.skipGaps === undefined)
        offset = batch.offset
        isBehind = mayBeMissing = false
        yield batch
      }
      return
    } catch (error) {
      if (mayBeMissing && hasCode(error, "STREAM_NOT_FOUND")) {
        yield* untilCreated(endpoint, request)
        if (offset === "now") start = offset = undefined
        continue
      }
      const canContinue = (options.bootstrap || skipGaps) && !isBehind
      if (!(canContinue && hasCode(error, "OFFSET_TRIMMED"))) throw error
      isBehind = true
    }
  }
}

/** The parameters of the first page. The server refuses more than one. */
function startOf({ offset, last, since, record }: ReadOptions): Fields | undefined {
  const start = {
    offset,
    tail_records: last,
    since: since && Math.floor(Number(since)),
    // Programs pass a batch as the options. It has both, and the read continues after it.
    record: offset == null ? record : undefined,
  }
  return Object.values(start).some((value) => value !== undefined) ? start : undefined
}

/** Yields empty batches, which show that the reader is connected. */
async function* untilCreated<T>({ connection, path }: Endpoint<T>, request: Request) {
  const empty = (): Batch<T> => ({ messages: [], offset: "-1", upToDate: true, closed: false })
  yield empty()
  for await (const { status } of connection.reads.follow(path, { offset: "-1" }, request)) {
    if (status === 200) return
    yield empty()
  }
  await sleep(CREATION_POLL_MS, request.signal)
}

async function* bootstrapAndPages<T>(
  endpoint: Endpoint<T>,
  options: ReadOptions,
  request: Request,
) {
  let offset = "-1"
  const shared = await sharedBootstrap(endpoint, options, request)
  for await (const batch of shared ? [shared] : bootstrap(endpoint, options, request)) {
    offset = batch.offset
    yield batch
    if (batch.closed) return
  }
  yield* pages(endpoint, { offset }, offset, request, options)
}

/** Reads pages up to the tail. Then it follows on the shared connection, or else long-polls. */
async function* pages<T>(
  endpoint: Endpoint<T>,
  start: Fields | undefined,
  wanted: string | undefined,
  base: Request,
  { onPage }: ReadOptions,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  let query = start ?? { offset: "-1" }
  const consume = (incoming: Incoming) => readPage(incoming, codec, base, query)
  // After a failed entry, one page gets the error. It does not wait for messages, so it can take turns.
  let nextLimit: RequestLimit | undefined
  const onFailure = (limit: RequestLimit) => {
    nextLimit = limit
  }
  const last = sharesStart(endpoint, query, base) && (await sharedStart(endpoint, base))
  if (last) {
    const position = { offset: last.next_offset, incarnation: last.incarnation }
    // An entry does not name the oldest kept record, but an empty one shows that none is kept.
    const keepsNothing = last.messages.length === 0
    if (keepsNothing) onPage?.(new Headers({ "stream-record-first": `${last.record_next}` }))
    yield toBatch(endpoint, last)
    if (last.closed) return
    const end = (yield* sharedBatches(endpoint, position, base, onFailure)) ?? last
    if (end.closed) return
    query = { offset: end.next_offset }
  }
  for (let upToDate = Boolean(last), isFirst = !last; ; isFirst = false) {
    const limit = nextLimit
    nextLimit = undefined
    const isReconnect = !isFirst && base.retryForMs === Infinity
    const request: Request = { ...base, limit, isReconnect, query: { ...base.query, ...query } }
    const page: Page<T> = await (upToDate && !limit
      ? connection.live.poll(path.encoded, request, consume)
      : connection.open(path.encoded, request, consume))
    const { headers, ...content } = page
    const position = { offset: nextOffset(headers), incarnation: incarnationOf(headers) }
    const closed = headers.has(STREAM_CLOSED_HEADER)
    const gap = query.offset === "oldest" ? gapBetween(wanted, retainedOffset(headers)) : undefined
    // A route can drop that header, and only the end of a stream gives no progress.
    upToDate = headers.has(STREAM_UP_TO_DATE_HEADER) || position.offset === query.offset
    query = { offset: position.offset, cursor: headers.get(STREAM_CURSOR_HEADER) }
    const record = numbered(recordIn(headers, "next"), content.messages.length)
    onPage?.(headers)
    yield { ...content, ...record, ...position, upToDate, closed, ...(gap && { gap }) }
    if (closed) return
    // Entries have no times, and JSON only as values.
    const fitsEntries = !content.times && (codec.isJson || !headers.has("stream-record-next"))
    // A route may refuse entries and allow pages. A long-poll then comes before the next entry.
    if (!upToDate || !fitsEntries || limit) continue
    const end = yield* sharedBatches(endpoint, position, base, onFailure)
    if (end?.closed) return
    if (end) query = { offset: end.next_offset }
  }
}

/** Follows on the shared connection for as long as it serves this reader. Returns the last entry. */
async function* sharedBatches<T>(
  endpoint: Endpoint<T>,
  position: Position,
  request: Request,
  onFailure: (limit: RequestLimit) => void,
) {
  const { connection, path } = endpoint
  let last: Entry | undefined
  for await (const entry of connection.reads.follow(path, position, request, onFailure)) {
    last = entry
    yield toBatch(endpoint, entry)
    if (entry.closed) break
  }
  return last
}

/** Whether this is a live reader of JSON that begins with the last message, and needs no times. */
function sharesStart<T>({ codec }: Endpoint<T>, start: Fields, request: Request): boolean {
  const { tail_records, ...others } = { ...request.query, ...start }
  const isLive = request.retryForMs === Infinity
  const hasOthers = Object.values(others).some((value) => value !== undefined && value !== false)
  return isLive && codec.isJson && tail_records === 1 && !hasOthers
}

/** The entry with the last message, if a shared request has returned it. */
async function sharedStart<T>({ connection, path }: Endpoint<T>, { pin, signal }: Request) {
  const entry = await connection.starts.lastMessage(path, signal)
  if (entry?.code === "STREAM_NOT_FOUND" && !pin?.incarnation) {
    throw refusal(entry.status, entry.code, entry.detail ?? "")
  }
  const isComplete = entry?.status === 200 && entry.up_to_date && !entry.encoding
  return isComplete && pin?.matches(entry.incarnation) ? entry : undefined
}

export function toBatch<T>({ codec }: Pick<Endpoint<T>, "codec">, entry: Entry): Batch<T> {
  const decode = (text: unknown) => codec.decode(fromBase64(String(text)))
  return {
    messages: entry.encoding ? entry.messages.map(decode) : (entry.messages as T[]),
    ...numbered(entry.record_next, entry.messages.length),
    offset: entry.next_offset,
    incarnation: entry.incarnation,
    upToDate: Boolean(entry.up_to_date),
    closed: Boolean(entry.closed),
  }
}

/** The first batch of a stream without a snapshot, if a shared request has returned it. */
async function sharedBootstrap<T>(
  endpoint: Endpoint<T>,
  { offset, sharesLoad, onBootstrap }: ReadOptions,
  { pin, signal }: Request,
): Promise<Batch<T> | undefined> {
  const { connection, path, codec } = endpoint
  if (!sharesLoad || !connection.sharesLoads || offset || !codec.isJson) return undefined
  const entry = await unlessAborted(connection.loads.firstPage(path), signal)
  if (!entry || !pin?.matches(entry.incarnation)) return undefined
  const rule = entry.retention_rule ?? "none"
  onBootstrap?.(new Headers({ "stream-snapshot-offset": "-1", "stream-retention": rule }), 0)
  return toBatch(endpoint, { ...entry, record_next: undefined })
}

/** One attempt. The caller has to read or cancel the response. */
export function openBootstrap<T>({ connection, path, pin }: Endpoint<T>, signal: AbortSignal) {
  const request = { headers: { accept: FRAMES_TYPE }, pin, signal }
  return connection.attempt(`${path.resources}/bootstrap`, request, async (incoming) => incoming)
}

/** Yields a batch for each chunk. Ends early if the connection breaks behind the snapshot. */
async function* bootstrap<T>(
  endpoint: Endpoint<T>,
  { offset: wanted, onBootstrap, opened }: ReadOptions,
  request: Request,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  const start =
    (opened && (await readSnapshot(opened).catch(opened.cancel))) ||
    (await connection.open(`${path.resources}/bootstrap`, request, readSnapshot))
  const { headers, chunks, unframer } = start
  const snapshotOffset = Number(headers.get("stream-snapshot-offset"))
  let position = Math.max(snapshotOffset, retainedOffset(headers))
  // An empty snapshot at offset 0 only makes a retention rule wait.
  const hasState = (snapshotOffset > 0 || start.snapshot.length > 0) && !hasPlaceholder(headers)
  const snapshot = hasState ? start.snapshot : undefined
  const gap = snapshot ? undefined : gapBetween(wanted, position)
  const batch = (frames: Bytes[]): Batch<T> => {
    position += lengthInStream(frames, headers)
    const offset = formatOffset(position)
    const upToDate = offset === nextOffset(headers)
    const closed = upToDate && headers.has(STREAM_CLOSED_HEADER)
    const messages = frames.map((bytes) => codec.decode(bytes))
    return { messages, offset, incarnation: incarnationOf(headers), upToDate, closed }
  }
  try {
    onBootstrap?.(headers, start.snapshot.length)
    yield { ...batch(start.frames), snapshot, ...(gap && { gap }) }
    for await (const chunk of chunks) yield batch(unframer.push(chunk))
  } catch (error) {
    if (!hasCode(error, "UNREACHABLE")) throw error
  } finally {
    await chunks.return()
  }
}

async function readSnapshot(incoming: Incoming) {
  const { headers, chunks } = incoming
  requireType(incoming, FRAMES_TYPE)
  const unframer = new Unframer()
  for (let chunk = await chunks.next(); !chunk.done; chunk = await chunks.next()) {
    const [snapshot, ...frames] = unframer.push(chunk.value)
    if (snapshot) return { headers, chunks, unframer, snapshot, frames }
  }
  throw unreachable("the response ended inside the snapshot")
}
