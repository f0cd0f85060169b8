/** Reads a stream in batches: from pages, long-polls and bootstraps. */

import {
  STREAM_CLOSED_HEADER,
  STREAM_CURSOR_HEADER,
  STREAM_UP_TO_DATE_HEADER,
} from "@durable-streams/client"
import { formatOffset } from "./codec.js"
import type { Fields, Request } from "./connection.js"
import { type Endpoint, nextOffset, pinned } from "./endpoint.js"
import { hasCode, unreachable } from "./errors.js"
import { type Incoming, readAll } from "./exchange.js"
import { type Bytes, Unframer } from "./frames.js"
import type { LiveOptions } from "./live.js"
import { incarnationOf } from "./pin.js"
import { type Gap, gapBetween, hasPlaceholder, historyLost, retainedOffset } from "./retention.js"

const FRAMES_TYPE = "application/vnd.headwater.frames"

export interface Batch<T> {
  /** Only in a bootstrap. It stands for everything before `messages`. */
  snapshot?: Uint8Array
  /** Messages before `messages` are missing, and no `snapshot` stands for them. */
  gap?: Gap
  /** Can be empty. */
  messages: T[]
  /** Where to continue after this batch. */
  offset: string
  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  incarnation?: string
  upToDate: boolean
  closed: boolean
}

export interface ReadOptions {
  /** The `offset` of an earlier batch, `oldest` or `now`. Default: the beginning. */
  offset?: string
  /** Begins with the snapshot if there is no `offset`, and whenever the offset was discarded. */
  bootstrap?: boolean
  /**
   * Continues behind discarded messages with a `gap`, instead of throwing `OFFSET_TRIMMED`.
   * Default: true with `oldest` or `bootstrap`. Code that folds state passes false.
   */
  skipGaps?: boolean
  signal?: AbortSignal
}

export type FollowOptions = ReadOptions & LiveOptions

/** Ends only when the stream is closed. Sends no request until the next batch is asked for. */
export async function* batches<T>(endpoint: Endpoint<T>, options: ReadOptions, base: Request) {
  const request = { ...base, headers: { accept: FRAMES_TYPE }, pin: pinned(endpoint).pin }
  let { offset } = options
  const { skipGaps = options.bootstrap || offset === "oldest" } = options
  // `isBehind` holds until a new start has yielded a batch, so that a failed one is not repeated.
  for (let isBehind = options.bootstrap && offset === undefined; ; isBehind = true) {
    try {
      const source =
        options.bootstrap && isBehind
          ? bootstrapAndPages(endpoint, offset, request)
          : pages(endpoint, isBehind ? "oldest" : (offset ?? "-1"), offset, request)
      for await (const batch of source) {
        if (batch.gap && !skipGaps) throw historyLost(batch.gap)
        offset = batch.offset
        isBehind = false
        yield batch
      }
      return
    } catch (error) {
      const canContinue = (options.bootstrap || skipGaps) && !isBehind
      if (!(canContinue && hasCode(error, "OFFSET_TRIMMED"))) throw error
    }
  }
}

async function* bootstrapAndPages<T>(
  endpoint: Endpoint<T>,
  wanted: string | undefined,
  request: Request,
) {
  let offset = "-1"
  for await (const batch of bootstrap(endpoint, wanted, request)) {
    offset = batch.offset
    yield batch
    if (batch.closed) return
  }
  yield* pages(endpoint, offset, offset, request)
}

async function* pages<T>(
  endpoint: Endpoint<T>,
  start: string,
  wanted: string | undefined,
  base: Request,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  let query: Fields = { offset: start }
  const consume = (incoming: Incoming) => readPage(incoming, String(query.offset))
  const fetchPage = (method: "open" | "poll") =>
    connection[method](path.encoded, { ...base, query }, consume)
  for (let upToDate = false, closed = false; !closed; ) {
    const { headers, frames } = await fetchPage(upToDate ? "poll" : "open")
    const offset = nextOffset(headers)
    upToDate = headers.has(STREAM_UP_TO_DATE_HEADER)
    closed = headers.has(STREAM_CLOSED_HEADER)
    const gap = query.offset === "oldest" ? gapBetween(wanted, retainedOffset(headers)) : undefined
    query = { offset, cursor: headers.get(STREAM_CURSOR_HEADER) }
    const messages = frames.map((bytes) => codec.decode(bytes))
    yield {
      messages,
      offset,
      incarnation: incarnationOf(headers),
      upToDate,
      closed,
      ...(gap && { gap }),
    }
  }
}

/** Compares the page with its offsets: without keep-alive, a cut response can look complete. */
async function readPage(incoming: Incoming, offset: string) {
  const { headers, body } = await readAll(incoming)
  if (body.length > 0) requireFrames(headers)
  const frames = new Unframer().push(body)
  const start = offset === "oldest" ? retainedOffset(headers) : Number(offset)
  // For `now`, `start` is NaN and the page is empty.
  if (Math.max(start, 0) + lengthInStream(frames, headers) < Number(nextOffset(headers))) {
    throw unreachable("the response ended inside a page")
  }
  return { headers, frames }
}

/** Offsets count one separator behind each message of a JSON stream. */
function lengthInStream(frames: Bytes[], headers: Headers): number {
  const separator = headers.has("stream-record-next") ? 1 : 0
  return frames.reduce((sum, bytes) => sum + bytes.length + separator, 0)
}

/** Yields a batch for each chunk. Ends early if the connection breaks behind the snapshot. */
async function* bootstrap<T>(
  endpoint: Endpoint<T>,
  wanted: string | undefined,
  request: Request,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  const start = await connection.open(`${path.resources}/bootstrap`, request, readSnapshot)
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
    yield { ...batch(start.frames), snapshot, ...(gap && { gap }) }
    for await (const chunk of chunks) yield batch(unframer.push(chunk))
  } catch (error) {
    if (!hasCode(error, "UNREACHABLE")) throw error
  } finally {
    await chunks.return()
  }
}

async function readSnapshot({ headers, chunks }: Incoming) {
  requireFrames(headers)
  const unframer = new Unframer()
  for (let chunk = await chunks.next(); !chunk.done; chunk = await chunks.next()) {
    const [snapshot, ...frames] = unframer.push(chunk.value)
    if (snapshot) return { headers, chunks, unframer, snapshot, frames }
  }
  throw unreachable("the response ended inside the snapshot")
}

function requireFrames(headers: Headers) {
  if (!headers.get("content-type")?.startsWith(FRAMES_TYPE)) {
    throw new Error(`the response is not ${FRAMES_TYPE}: check the URL and the server's version`)
  }
}
