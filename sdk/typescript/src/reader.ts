/** Reads a stream in batches: from pages, long-polls and bootstraps. */

import {
  STREAM_CLOSED_HEADER,
  STREAM_CURSOR_HEADER,
  STREAM_UP_TO_DATE_HEADER,
} from "@durable-streams/client"
import { formatOffset } from "./codec.js"
import type { Fields, Request } from "./connection.js"
import { type Endpoint, nextOffset } from "./endpoint.js"
import { hasCode, unreachable } from "./errors.js"
import { type Incoming, readAll } from "./exchange.js"
import { type Bytes, Unframer } from "./frames.js"
import type { LiveOptions } from "./live.js"

const FRAMES_TYPE = "application/vnd.headwater.frames"

export interface Batch<T> {
  /** Only in a bootstrap. It stands for everything before `messages`. */
  snapshot?: Uint8Array
  /** Can be empty. */
  messages: T[]
  /** Where to continue after this batch. */
  offset: string
  upToDate: boolean
  closed: boolean
}

export interface ReadOptions {
  /** The `offset` of an earlier batch, or `now`. Default: the beginning. */
  offset?: string
  /** Begins with the snapshot if there is no `offset`, and whenever the offset was discarded. */
  bootstrap?: boolean
  signal?: AbortSignal
}

export type FollowOptions = ReadOptions & LiveOptions

/** Ends only when the stream is closed. Sends no request until the next batch is asked for. */
export async function* batches<T>(endpoint: Endpoint<T>, options: ReadOptions, base: Request) {
  const request = { ...base, headers: { accept: FRAMES_TYPE } }
  for (let { offset } = options; ; offset = undefined) {
    if (options.bootstrap && offset === undefined) {
      for await (const batch of bootstrap(endpoint, request)) {
        offset = batch.offset
        yield batch
        if (batch.closed) return
      }
    }
    try {
      return yield* pages(endpoint, offset ?? "-1", request)
    } catch (error) {
      if (!(options.bootstrap && hasCode(error, "OFFSET_TRIMMED"))) throw error
    }
  }
}

async function* pages<T>(
  endpoint: Endpoint<T>,
  start: string,
  base: Request,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  let query: Fields = { offset: start }
  const consume = (incoming: Incoming) => readPage(incoming, Number(query.offset))
  const fetchPage = (method: "open" | "poll") =>
    connection[method](path.encoded, { ...base, query }, consume)
  for (let upToDate = false, closed = false; !closed; ) {
    const { headers, frames } = await fetchPage(upToDate ? "poll" : "open")
    const offset = nextOffset(headers)
    upToDate = headers.has(STREAM_UP_TO_DATE_HEADER)
    closed = headers.has(STREAM_CLOSED_HEADER)
    query = { offset, cursor: headers.get(STREAM_CURSOR_HEADER) }
    yield { messages: frames.map((bytes) => codec.decode(bytes)), offset, upToDate, closed }
  }
}

/** Compares the page with its offsets: without keep-alive, a cut response can look complete. */
async function readPage(incoming: Incoming, start: number) {
  const { headers, body } = await readAll(incoming)
  if (body.length > 0) requireFrames(headers)
  const frames = new Unframer().push(body)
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
  request: Request,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  const start = await connection.open(`${path.resources}/bootstrap`, request, readSnapshot)
  const { headers, chunks, unframer } = start
  const snapshotOffset = Number(headers.get("stream-snapshot-offset"))
  let position = Math.max(snapshotOffset, 0)
  const batch = (frames: Bytes[]): Batch<T> => {
    position += lengthInStream(frames, headers)
    const offset = formatOffset(position)
    const upToDate = offset === nextOffset(headers)
    const closed = upToDate && headers.has(STREAM_CLOSED_HEADER)
    return { messages: frames.map((bytes) => codec.decode(bytes)), offset, upToDate, closed }
  }
  try {
    yield { ...batch(start.frames), snapshot: snapshotOffset < 0 ? undefined : start.snapshot }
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
