/** Reads a stream in batches: from pages, the shared connection and bootstraps. */

import { BYTES_CODEC } from "../codec.js"
import { type Endpoint, nextOffset, pinned } from "../endpoint.js"
import { hasCode } from "../errors.js"
import { type Bytes, FRAMES_TYPE } from "../frames.js"
import { STREAM_CLOSED_HEADER, STREAM_CURSOR_HEADER, STREAM_UP_TO_DATE_HEADER } from "../headers.js"
import type { Fields, Request } from "../http/connection.js"
import type { Incoming } from "../http/incoming.js"
import type { RequestLimit } from "../http/request-limit.js"
import { nameStream } from "../http/stream-errors.js"
import { merged } from "../merged.js"
import { incarnationOf } from "../pin.js"
import { sleep } from "../signals.js"
import type { Batch, ReadOptions } from "./batch.js"
import { bootstrap } from "./bootstrap.js"
import { type Entry, toBatch } from "./entry.js"
import type { LiveOptions } from "./live.js"
import { type Page, RECORDS_TYPE, readPage } from "./page.js"
import type { Position } from "./positions.js"
import { readBefore } from "./range.js"
import { numbered, recordIn } from "./records.js"
import { gapBetween, historyLost, retainedOffset } from "./retention.js"
import { sharedBootstrap } from "./shared-load.js"
import { sharedStart } from "./shared-start.js"
import { joinerOf } from "./text.js"

export type { Batch, ReadOptions }

/** How often a reader asks for a missing stream if it has no shared connection. */
const CREATION_POLL_MS = 1000
/** The values of a larger page of JSON outlast the young generation of the garbage collector. */
const JSON_PAGE_BYTES = 1 << 20
/** With fewer messages in such a page, further requests cost more than the garbage collector. */
const MIN_PAGE_MESSAGES = 8

/** The options of `Stream.follow`. */
export interface FollowOptions extends Omit<ReadOptions, "before">, LiveOptions {
  /** Waits for a stream that does not exist yet, instead of throwing `STREAM_NOT_FOUND`. */
  waitForCreation?: boolean
}

/** Reads up to the tail. */
export async function* read<T>(endpoint: Endpoint<T>, options: ReadOptions, base: Request = {}) {
  const { before, signal } = options
  const request = merged(base, { signal })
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
  const joiner = joinerOf(endpoint, base, (offset) => storedBatches(endpoint, { offset }, base))
  for await (const batch of storedBatches(endpoint, options, base)) {
    yield { ...batch, messages: await joiner.decode(batch) }
  }
}

/** Decodes each message by itself. */
async function* storedBatches<T>(endpoint: Endpoint<T>, options: FollowOptions, base: Request) {
  if (options.times && options.bootstrap) throw new TypeError("a bootstrap has no times")
  const accept = options.times ? RECORDS_TYPE : FRAMES_TYPE
  const query = { times: options.times }
  const request = merged(base, { headers: { accept }, query, pin: endpoint.pin })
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
        if (batch.gap && !skipGaps) {
          const lost = historyLost(batch.gap, options.skipGaps === undefined)
          throw nameStream(lost, endpoint.path.name)
        }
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
  const begin = options.mayShareBootstrap ? sharedBootstrap : bootstrap
  for await (const batch of begin(endpoint, options, request)) {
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
  let limitsPages = codec.isJson
  for (let upToDate = Boolean(last), isFirst = !last; ; isFirst = false) {
    const limit = nextLimit
    nextLimit = undefined
    const isReconnect = !isFirst && base.retryForMs === Infinity
    const max_bytes = limitsPages && !upToDate && query.offset != null && JSON_PAGE_BYTES
    const fields = { ...base.query, ...query, max_bytes }
    const request: Request = merged(base, { limit, isReconnect, query: fields })
    const page: Page<T> = await (upToDate && !limit
      ? connection.live.poll(path.encoded, request, consume)
      : connection.open(path.encoded, request, consume))
    const { headers, messages, times } = page
    const position = { offset: nextOffset(headers), incarnation: incarnationOf(headers) }
    const closed = headers.has(STREAM_CLOSED_HEADER)
    const gap = query.offset === "oldest" ? gapBetween(wanted, retainedOffset(headers)) : undefined
    // A route can drop that header, and only the end of a stream gives no progress.
    upToDate = headers.has(STREAM_UP_TO_DATE_HEADER) || position.offset === query.offset
    if (max_bytes && !upToDate && messages.length < MIN_PAGE_MESSAGES) limitsPages = false
    query = { offset: position.offset, cursor: headers.get(STREAM_CURSOR_HEADER) }
    const record = numbered(recordIn(headers, "next"), messages.length)
    onPage?.(headers)
    yield {
      messages,
      ...(times && { times }),
      ...record,
      ...position,
      upToDate,
      closed,
      ...(gap && { gap }),
    }
    if (closed) return
    // Entries have JSON only as values.
    const fitsEntries = codec.isJson || !headers.has("stream-record-next")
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
  const { tail_records, ...others } = merged(request.query ?? {}, start)
  const isLive = request.retryForMs === Infinity
  const hasOthers = Object.values(others).some((value) => value !== undefined && value !== false)
  return isLive && codec.isJson && tail_records === 1 && !hasOthers
}
