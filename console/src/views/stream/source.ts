/** Reads messages of one incarnation of a stream, in bounded pages. */

import { type RequestOptions, Unframer } from "headwater-client"
import { offsetText, resourcePath, type StreamName, streamPath } from "../../api/paths"
import { hasCode, LONG_POLL_SECONDS, request } from "../../api/session"
import type { Boundary, StreamInfo } from "../../api/types"
import { beginsInsideCharacter, Charset, contains, PARTIAL_BYTES_MAX } from "./charset"
import { type Format, formatOf } from "./content"
import { Extent } from "./extent"
import { type Matches, matcher } from "./matches"

/** A page ends with the message that exceeds this. */
const PAGE_BYTES = 1 << 20

/** How much of a JSON message stays in memory. */
export const PREVIEW_BYTES = 2000

/** Other messages can be whole logs. This much of their beginning stays, and of their end. */
const TEXT_BYTES = 128_000

/** The number of bytes that is taken for one message, where messages have no numbers. */
const BYTES_OF_MESSAGE = 64

const RECORDS = "application/vnd.durable-stream-records+ndjson"
const FRAMES = "application/vnd.headwater.frames"
const RECORD_HEAD = /^\{"record":(\d+)(?:,"time_ms":(\d+))?,"value":/
const LINE_FEED = 10

const decoder = new TextDecoder()

export type Bytes = Uint8Array<ArrayBuffer>

export interface Message {
  position: number
  /** The position of the next message. */
  end: number
  timeMs?: number
  length: number
  /** All of it, or its beginning. */
  bytes: Bytes
  /** In a text, the last bytes before it, which can begin its first character. */
  before?: Bytes
  /** The end of a long message that is not JSON. */
  ending?: Bytes
  /** Where it contains the filter. */
  matches?: Matches
}

export interface PageOptions {
  /** The most messages that are looked at. */
  count: number
  /** Only messages that contain this text are returned, in any case. */
  filter?: string
  waits?: boolean
  isWhole?: boolean
  signal?: AbortSignal
}

export interface Page {
  messages: Message[]
  /** The position after the last message that was looked at. */
  end: number
  isAtTail: boolean
  isClosed: boolean
}

/** A redaction changes only the revision, which follows a dot in the incarnation. */
export const withoutRevision = (incarnation: string): string => incarnation.replace(/\..*/, "")

export class Source {
  readonly isJson: boolean
  readonly charset: Charset
  readonly incarnation: string
  /** How its messages are shown by default. */
  readonly format: Format
  readonly #isUtf8Text: boolean
  /** The end of the last page, where the tail reads on. */
  #last?: { end: number; before?: Bytes }

  constructor(
    readonly name: StreamName,
    info: StreamInfo,
  ) {
    this.isJson = info.next_record !== null
    this.charset = new Charset(info.content_type)
    this.incarnation = info.incarnation
    this.format = this.isJson ? "json" : formatOf(info.content_type) === "hex" ? "hex" : "text"
    this.#isUtf8Text = formatOf(info.content_type) === "text" && this.charset.isUtf8
  }

  /** A request that fails if another stream has got the name. */
  request(resource: string, options: RequestOptions = {}): Promise<Response> {
    const path = resource ? resourcePath(this.name, resource) : streamPath(this.name)
    return request(path, {
      ...options,
      query: { ...options.query, incarnation: this.incarnation },
    })
  }

  async info(signal?: AbortSignal): Promise<StreamInfo> {
    return (await this.request("info", { signal })).json()
  }

  async extent(signal: AbortSignal): Promise<Extent> {
    return new Extent(await this.info(signal))
  }

  /** The message that has the byte at `offset`. */
  async boundary(offset: number, signal?: AbortSignal): Promise<Boundary> {
    return (await this.request("boundary", { query: { offset }, signal })).json()
  }

  /** The start of the message at `position`. */
  async align(position: number, signal?: AbortSignal): Promise<number> {
    return this.isJson ? position : (await this.boundary(position, signal)).offset
  }

  /** The number of positions that about `count` messages take. */
  span(count: number): number {
    return this.isJson ? count : count * BYTES_OF_MESSAGE
  }

  /** The first record at or after a time. */
  async recordSince(timeMs: number, signal?: AbortSignal): Promise<number> {
    // The server would take a small number for seconds, and refuse it.
    const since = new Date(timeMs).toISOString()
    const headers = await this.#headersOf({ since, max_records: 1 }, signal)
    return Number(headers.get("stream-record-start"))
  }

  async offsetAfter({ position, end }: Message): Promise<string | null> {
    if (!this.isJson) return offsetText(end)
    return (await this.#headersOf(this.query(position, 1))).get("stream-next-offset")
  }

  async #headersOf(query: RequestOptions["query"], signal?: AbortSignal): Promise<Headers> {
    const { headers, body } = await this.request("", { query, signal })
    await body?.cancel()
    return headers
  }

  /** The query of a read from `position`. Unless it is JSON, only `Accept` makes that a page. */
  query(position: number, count?: number): Record<string, string | number | undefined> {
    return this.isJson ? { record: position, max_records: count } : { offset: offsetText(position) }
  }

  async page(start: number, options: PageOptions): Promise<Page> {
    const { count, filter, waits, isWhole, signal } = options
    const query = { ...this.query(start, count), times: this.isJson, live: waits && "long-poll" }
    const headers = { accept: this.isJson ? RECORDS : FRAMES, prefer: `wait=${LONG_POLL_SECONDS}` }
    const response = await this.request("", { query, headers, signal })
    const messages: Message[] = []
    const matchesIn = filter ? matcher(filter) : undefined
    let [end, seen, seenBytes] = [start, 0, 0]
    let before: Bytes | undefined
    for await (const message of this.isJson ? records(response) : frames(response, start)) {
      const { bytes, length } = message
      if (seen === 0 && this.#isUtf8Text && beginsInsideCharacter(bytes)) {
        before = await this.#bytesBefore(start, signal)
      }
      const text = filter ? this.charset.decodePart(bytes, before) : ""
      if (!filter || contains(text, filter)) {
        const kept = this.#kept(bytes, isWhole)
        messages.push({ ...message, ...kept, before, matches: matchesIn?.(text) })
      }
      if (!this.isJson) before = lastBytes(before, bytes)
      ;[end, seen, seenBytes] = [message.end, seen + 1, seenBytes + length]
      if (seen >= count || seenBytes >= PAGE_BYTES) break
    }
    if (seen > 0) this.#last = { end, before }
    const next = response.headers.get(this.isJson ? "stream-record-next" : "stream-next-offset")
    const isAtTail = end >= Number(next) && response.headers.has("stream-up-to-date")
    return { messages, end, isAtTail, isClosed: isAtTail && response.headers.has("stream-closed") }
  }

  /** The last few bytes before `end`, as far as they are not discarded. */
  async #bytesBefore(end: number, signal?: AbortSignal): Promise<Bytes | undefined> {
    if (this.#last?.end === end) return this.#last.before
    let before: Bytes | undefined
    try {
      let position = await this.align(Math.max(end - PARTIAL_BYTES_MAX, 0), signal)
      // Each message has a byte, and each page has a message.
      for (let pages = 0; pages < PARTIAL_BYTES_MAX && position < end; pages++) {
        const options = { query: this.query(position), headers: { accept: FRAMES }, signal }
        for await (const message of frames(await this.request("", options), position)) {
          before = lastBytes(before, message.bytes)
          position = message.end
          if (position >= end) break
        }
      }
    } catch (error) {
      if (!hasCode(error, "OFFSET_TRIMMED")) throw error
    }
    return before
  }

  #kept(bytes: Bytes, isWhole?: boolean): Pick<Message, "bytes" | "ending"> {
    if (this.isJson && !isWhole) return { bytes: bytes.slice(0, PREVIEW_BYTES) }
    if (isWhole || bytes.length <= 2 * TEXT_BYTES) return { bytes: bytes.slice() }
    return { bytes: bytes.slice(0, TEXT_BYTES), ending: bytes.slice(-TEXT_BYTES) }
  }

  async whole({ position }: Message): Promise<Bytes> {
    const [message] = (await this.page(position, { count: 1, isWhole: true })).messages
    return message?.bytes ?? new Uint8Array()
  }
}

/** The chunks of a body. Its connection is closed if the caller stops early. */
async function* chunks({ body }: Response): AsyncGenerator<Bytes> {
  const reader = body?.getReader()
  try {
    for (let next = await reader?.read(); next?.value; next = await reader?.read()) yield next.value
  } finally {
    reader?.cancel().catch(() => {})
  }
}

async function* frames(response: Response, position: number): AsyncGenerator<Message> {
  const unframer = new Unframer()
  for await (const chunk of chunks(response)) {
    for (const bytes of unframer.push(chunk)) {
      yield { position, end: position + bytes.length, length: bytes.length, bytes }
      position += bytes.length
    }
  }
}

/** The values stay bytes, since `JSON.parse` would round long numbers. */
async function* records(response: Response): AsyncGenerator<Message> {
  let parts: Bytes[] = []
  for await (let chunk of chunks(response)) {
    for (let at = chunk.indexOf(LINE_FEED); at >= 0; at = chunk.indexOf(LINE_FEED)) {
      const line = concat([...parts, chunk.subarray(0, at)])
      ;[parts, chunk] = [[], chunk.subarray(at + 1)]
      const [head, record, time] = RECORD_HEAD.exec(decoder.decode(line.subarray(0, 80))) ?? []
      if (!head) throw new Error("The server has sent a line that is not a record.")
      const [position, bytes] = [Number(record), line.subarray(head.length, -1)]
      const timeMs = time ? Number(time) : undefined
      yield { position, end: position + 1, timeMs, length: bytes.length, bytes }
    }
    parts.push(chunk)
  }
}

function lastBytes(earlier: Bytes = new Uint8Array(), later: Bytes): Bytes {
  return concat([earlier, later.subarray(-PARTIAL_BYTES_MAX)]).slice(-PARTIAL_BYTES_MAX)
}

export function concat(parts: Bytes[]): Bytes {
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0))
  let at = 0
  for (const part of parts) {
    joined.set(part, at)
    at += part.length
  }
  return joined
}
