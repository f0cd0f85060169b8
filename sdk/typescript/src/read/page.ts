/** The messages of one response to a read. */

import { type Codec, parseJson } from "../codec.js"
import { nextOffset } from "../endpoint.js"
import { ForeignResponse, unreachable } from "../errors.js"
import { type Bytes, byteLength, FRAMES_TYPE, Unframer } from "../frames.js"
import type { Fields, Request } from "../http/connection.js"
import { type Incoming, readAll } from "../http/incoming.js"
import { retainedOffset } from "./retention.js"

export const RECORDS_TYPE = "application/vnd.durable-stream-records+ndjson"

const LINE_FEED = 10

export interface Page<T> {
  headers: Headers
  messages: T[]
  times?: (number | null)[]
}

export async function readPage<T>(
  incoming: Incoming,
  codec: Codec<T>,
  request: Request,
  query: Fields,
): Promise<Page<T>> {
  const { headers, body } = await readAll(incoming)
  const type = String(request.headers?.accept)
  if (body.length > 0) requireType(incoming, type)
  const parts = type === FRAMES_TYPE ? new Unframer().push(body) : lines(body)
  // Without keep-alive, a cut response can look complete.
  if (isCut(parts, headers, query)) throw unreachable("the response ended inside a page")
  if (type === FRAMES_TYPE) return { headers, messages: parts.map((part) => codec.decode(part)) }
  const records = parts.map(parseJson<{ value: T; time_ms?: number }>)
  const times = records.map(({ time_ms }) => time_ms ?? null)
  return { headers, messages: records.map(({ value }) => value), times }
}

function isCut(messages: Bytes[], headers: Headers, { offset }: Fields): boolean {
  const end = Number(nextOffset(headers))
  const [start, next] = [headers.get("stream-record-start"), headers.get("stream-record-next")]
  if (start && next) return Number(start) + messages.length < Number(next)
  // For `now`, the start is NaN and the page is empty.
  const position = offset === "oldest" ? retainedOffset(headers) : Number(offset)
  return Math.max(position, 0) + lengthInStream(messages, headers) < end
}

/** Offsets count one separator behind each message of a JSON stream. */
export function lengthInStream(frames: Bytes[], headers: Headers): number {
  return byteLength(frames) + (headers.has("stream-record-next") ? frames.length : 0)
}

export function requireType({ headers, cancel }: Incoming, type: string): void {
  if (headers.get("content-type")?.startsWith(type)) return
  cancel()
  throw new ForeignResponse(`is not ${type}`)
}

/** The complete lines. */
function lines(body: Bytes): Bytes[] {
  const found = []
  for (let start = 0, end = body.indexOf(LINE_FEED); end >= 0; ) {
    found.push(body.subarray(start, end))
    start = end + 1
    end = body.indexOf(LINE_FEED, start)
  }
  return found
}
