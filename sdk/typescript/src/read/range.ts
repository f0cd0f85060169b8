/** Reads the messages of a JSON stream that come before a record. */

import { formatOffset } from "../codec.js"
import { type Endpoint, nextOffset, pinned } from "../endpoint.js"
import { ForeignResponse, HeadwaterError } from "../errors.js"
import { FRAMES_TYPE } from "../frames.js"
import { STREAM_CLOSED_HEADER, STREAM_UP_TO_DATE_HEADER } from "../headers.js"
import type { Fields, Request } from "../http/connection.js"
import { incarnationOf } from "../pin.js"
import type { Batch, ReadOptions } from "./batch.js"
import { RECORDS_TYPE, readPage } from "./page.js"
import { recordIn } from "./records.js"
import { type Gap, gapBetween, retainedOffset } from "./retention.js"

type Numbered<T> = Batch<T> & { record: number }

const endOf = <T>({ record, messages }: Numbered<T>) => record + messages.length

/** Yields at least one batch, as each read does. */
export async function* readBefore<T>(
  endpoint: Endpoint<T>,
  before: number,
  options: ReadOptions,
  base: Request,
): AsyncGenerator<Batch<T>, void> {
  const { last, record, offset, since, bootstrap } = options
  const hasOneStart = (last == null) !== (record == null)
  if (!hasOneStart || offset != null || since != null || bootstrap) {
    throw new TypeError("before needs either last or record, and no other start")
  }
  const reader = new RangeReader(pinned(endpoint, options.incarnation), options, base)
  const end = wholeNumber("before", before)
  yield* last == null
    ? reader.from(wholeNumber("record", record), end)
    : reader.last(wholeNumber("last", last), end)
}

/** Also accepts `Infinity`, and returns a number that the server can parse. */
export function wholeNumber(name: string, value: unknown): number {
  const number = typeof value === "number" ? Math.min(value, Number.MAX_SAFE_INTEGER) : Number.NaN
  if (Number.isInteger(number) && number >= 0) return number
  throw new TypeError(`${name} must be a whole number, 0 or more`)
}

class RangeReader<T> {
  readonly #endpoint: Endpoint<T>
  readonly #options: ReadOptions
  readonly #base: Request

  constructor(endpoint: Endpoint<T>, options: ReadOptions, base: Request) {
    this.#endpoint = endpoint
    this.#options = options
    this.#base = base
  }

  /** The records from `start` to `end`, or to the tail. */
  async *from(start: number, end: number) {
    const first = await this.#pageOrGap(start, end)
    yield first
    yield* this.#rest(first, end)
  }

  /** The `count` records before `end` or the tail, as far as they are kept. */
  async *last(count: number, end: number): AsyncGenerator<Batch<T>, void> {
    const start = Math.max(end - count, 0)
    let first: Numbered<T>
    try {
      first = await this.#keptPage(start, end)
    } catch (error) {
      const tail = requiredRecord(headersOf(error, "RECORD_OUT_OF_RANGE"), "next")
      if (tail >= end) throw error
      return yield* this.last(count, tail)
    }
    if (endOf(first) >= end) return yield first

    // The page is full, or the stream ends before `end`. Then the range begins earlier.
    const tail = first.upToDate ? endOf(first) : (await this.#tail()).batch.record
    const realEnd = Math.min(end, tail)
    const realStart = Math.max(realEnd - count, 0)
    const mayHaveEarlier = realStart < start && first.record === start
    const earlier = mayHaveEarlier ? await this.#keptPage(realStart, start) : undefined
    if (earlier?.messages.length) {
      yield earlier
      yield* this.#rest(earlier, start)
      // An empty page would only repeat the position.
      if (first.messages.length === 0) return
    }
    yield first
    yield* this.#rest(first, realEnd)
  }

  /** The pages between `batch` and `end`. */
  async *#rest(batch: Numbered<T>, end: number) {
    while (endOf(batch) < end && !batch.upToDate) {
      batch = await this.#pageOrGap(endOf(batch), end, batch.offset)
      yield batch
    }
  }

  /** `offset` is the offset of the record `start`, if the reader knows it. */
  async #pageOrGap(start: number, end: number, offset?: string): Promise<Numbered<T>> {
    if (!this.#options.skipGaps) return this.#page(start, end)
    let gap: Gap | undefined
    const batch = await this.#keptPage(start, end, (retained) => {
      gap = gapBetween(offset, retained)
    })
    return { ...batch, ...(gap && { gap }) }
  }

  /** Begins with the oldest kept record if `start` is discarded. */
  async #keptPage(start: number, end: number, onSkip?: (retained: number) => void) {
    for (;;) {
      try {
        return await this.#page(start, end)
      } catch (error) {
        const headers = headersOf(error, "OFFSET_TRIMMED")
        const oldest = requiredRecord(headers, "first")
        if (oldest <= start) throw error
        start = oldest
        onSkip?.(retainedOffset(headers))
      }
    }
  }

  /** The first page of a range. The server can return fewer messages than it is asked for. */
  async #page(start: number, end: number): Promise<Numbered<T>> {
    if (start >= end) return this.#emptyAt(end)
    const { batch } = await this.#request({ record: start, max_records: end - start })
    if (batch.record !== start || endOf(batch) > end) {
      throw new ForeignResponse("has other records than the requested ones")
    }
    // A route can drop the header, and only the end of a stream gives no progress.
    return { ...batch, upToDate: batch.upToDate || batch.messages.length === 0 }
  }

  /** The server returns no page of 0 records, so the offset comes from a neighbour. */
  async #emptyAt(record: number): Promise<Numbered<T>> {
    const { batch: tail, headers } = await this.#tail()
    const oldest = requiredRecord(headers, "first")
    if (Math.max(record, oldest) >= tail.record) return tail
    const empty = { ...tail, upToDate: false, closed: false }
    if (record <= oldest) {
      return { ...empty, record: oldest, offset: formatOffset(retainedOffset(headers)) }
    }
    const previous = await this.#keptPage(record - 1, record)
    return { ...empty, record: endOf(previous), offset: previous.offset }
  }

  #tail() {
    return this.#request({ tail_records: 0 })
  }

  async #request(query: Fields): Promise<{ batch: Numbered<T>; headers: Headers }> {
    const { connection, path, codec, pin } = this.#endpoint
    const { times, onPage } = this.#options
    const accept = times ? RECORDS_TYPE : FRAMES_TYPE
    const request = { ...this.#base, headers: { accept }, query: { ...query, times }, pin }
    const { headers, ...content } = await connection.open(path.encoded, request, (incoming) =>
      readPage(incoming, codec, request, query),
    )
    onPage?.(headers)
    const batch = {
      ...content,
      record: requiredRecord(headers, "start"),
      offset: nextOffset(headers),
      incarnation: incarnationOf(headers),
      upToDate: headers.has(STREAM_UP_TO_DATE_HEADER),
      closed: headers.has(STREAM_CLOSED_HEADER),
    }
    return { batch, headers }
  }
}

/** The headers of a refusal with this code. Throws any other error again. */
function headersOf(error: unknown, code: string): Headers {
  if (error instanceof HeadwaterError && error.code === code) return new Headers(error.headers)
  throw error
}

function requiredRecord(headers: Headers, which: "first" | "start" | "next"): number {
  const record = recordIn(headers, which)
  if (record === undefined) throw new ForeignResponse(`has no stream-record-${which}`)
  return record
}
