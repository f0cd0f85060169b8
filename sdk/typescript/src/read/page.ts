/** The messages of one response to a read. */

import { type Codec, parseJson } from "../codec.js"
import { nextOffset } from "../endpoint.js"
import { ForeignResponse, unreachable } from "../errors.js"
import { type Bytes, eachMessage, FRAMES_TYPE } from "../frames.js"
import type { Fields, Request } from "../http/connection.js"
import { type Incoming, readAll } from "../http/incoming.js"
import { framesToArray, jsonArray } from "../json-array.js"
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
  const { length, ...content } =
    type === FRAMES_TYPE ? decodeFrames(body, codec, headers) : decodeRecords<T>(body)
  // Without keep-alive, a cut response can look complete.
  if (isCut(content.messages.length, length, headers, query)) {
    throw unreachable("the response ended inside a page")
  }
  return { headers, ...content }
}

/** The complete messages, and how far they move the offset. It overwrites `frames`. */
export function decodeFrames<T>(frames: Bytes, codec: Codec<T>, headers: Headers) {
  const isJsonStream = headers.has("stream-record-next")
  // Only on a JSON stream is each message sure to be one value, which cannot affect the next.
  const parsesOnce = isJsonStream && codec.isJson
  const messages: T[] = []
  let length = 0
  eachMessage(frames, (start, end) => {
    // Offsets count one separator behind each message of a JSON stream.
    length += end - start + Number(isJsonStream)
    if (!parsesOnce) messages.push(codec.decode(frames.slice(start, end)))
  })
  return { messages: parsesOnce ? parseJson<T[]>(framesToArray(frames)) : messages, length }
}

/** The lines are longer than their messages in the stream, so `length` is an upper bound. */
function decodeRecords<T>(body: Bytes) {
  const records = parseJson<{ value: T; time_ms?: number }[]>(jsonArray(lines(body)))
  const times = records.map(({ time_ms }) => time_ms ?? null)
  return { messages: records.map(({ value }) => value), times, length: body.length }
}

function isCut(count: number, length: number, headers: Headers, { offset }: Fields): boolean {
  const end = Number(nextOffset(headers))
  const [start, next] = [headers.get("stream-record-start"), headers.get("stream-record-next")]
  if (start && next) return Number(start) + count < Number(next)
  // For `now`, the start is NaN and the page is empty.
  const position = offset === "oldest" ? retainedOffset(headers) : Number(offset)
  return Math.max(position, 0) + length < end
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
