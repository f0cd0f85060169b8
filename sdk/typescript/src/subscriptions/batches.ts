/** Reads one stream of a wake in pages, and cuts them into the batches of a handler. */

import { BYTES_CODEC, formatOffset } from "../codec.js"
import { type Endpoint, nextOffset } from "../endpoint.js"
import { hasCode, unreachable } from "../errors.js"
import { type Bytes, eachMessage, FRAMES_TYPE, PREFIX_BYTES } from "../frames.js"
import { STREAM_CLOSED_HEADER, STREAM_UP_TO_DATE_HEADER } from "../headers.js"
import type { Request } from "../http/connection.js"
import { type Incoming, readAll } from "../http/incoming.js"
import { incarnationOf, Pin } from "../pin.js"
import { type CharacterJoiner, isContinuation } from "../read/characters.js"
import { decodeFrames, requireType } from "../read/page.js"
import { type Batch, batches } from "../read/reader.js"
import { recordIn } from "../read/records.js"
import { type Gap, gapBetween, retainedOffset } from "../read/retention.js"
import { joinerOf } from "../read/text.js"
import { type Context, endpointOf, unlimitedRetries } from "./context.js"
import type { HeldWake } from "./held-wake.js"
import type { Cursor } from "./wake.js"

/** A page has room for a whole batch of messages of this size. */
const PAGE_BYTES_PER_MESSAGE = 4 << 10

type First = Batch<unknown> | undefined

/** A stream of a wake. `first` has its first messages, if a shared request returns them. */
export type Pending = { cursor: Cursor; first?: First | Promise<First> }

/** Its messages stay encoded until their batch is due, since a turn can end before the page. */
interface Page {
  headers: Headers
  frames: Bytes
  /** Where each message's frame begins, and where the last one ends. */
  bounds: number[]
  /** The number of messages that batches have taken. */
  taken: number
  /** The offset of the first message that no batch has taken. */
  position: number
  upToDate: boolean
}

export const pageBytes = ({ maxBatch }: Context): number =>
  Math.min(PAGE_BYTES_PER_MESSAGE * maxBatch, Number.MAX_SAFE_INTEGER)

export class Batches {
  /** Later messages come with the next wake, so that a busy stream does not starve the others. */
  isAtEnd: boolean
  readonly #context: Context
  readonly #wake: HeldWake
  readonly #cursor: Cursor
  #first: Pending["first"]
  #offset: string
  #hasSeenClose = false
  #gap?: Gap
  #page?: Page
  #endpoint?: Endpoint<Bytes>
  #joiner?: CharacterJoiner

  constructor(context: Context, wake: HeldWake, { cursor, first }: Pending) {
    this.#context = context
    this.#wake = wake
    this.#cursor = cursor
    this.#first = first
    this.#offset = cursor.offset
    this.#gap = cursor.gap
    // An alarm can wake a stream without messages.
    this.isAtEnd = !cursor.isPending
  }

  /** A batch without messages, after the last one. */
  empty(wasClosed: boolean): Batch<unknown> {
    const { incarnation } = this.#cursor
    const closed = wasClosed || this.#hasSeenClose
    return { messages: [], offset: this.#offset, incarnation, upToDate: true, closed }
  }

  /** The next `size` messages, or fewer at the end of a page. */
  async next(size: number): Promise<Batch<unknown>> {
    const shared = this.#first && (await this.#first)
    this.#first = undefined
    // A shared read has no lengths, so it cannot be cut.
    const fits = shared && shared.messages.length <= size
    const batch = fits ? shared : await this.#cut(this.#page ?? (await this.#read()), size)
    if (this.#gap) batch.gap = this.#gap
    this.#gap = undefined
    this.#offset = batch.offset
    this.#hasSeenClose = batch.closed
    const hasTail = batch.upToDate || Number(batch.offset) >= Number(this.#cursor.tail)
    this.isAtEnd = hasTail && !this.#page
    return batch
  }

  async #cut(page: Page, size: number): Promise<Batch<unknown>> {
    const { codec } = this.#context
    const { headers, bounds, taken } = page
    const count = bounds.length - 1
    const limit = Math.min(taken + size, count)
    const end = codec.isText ? characterBoundary(page, limit) : limit
    const frames = page.frames.subarray(bounds[taken], bounds[end])
    const { messages, length } = decodeFrames(frames, codec.isText ? BYTES_CODEC : codec, headers)
    page.taken = end
    page.position += length
    const isLast = end === count
    this.#page = isLast ? undefined : page
    const nextRecord = recordIn(headers, "next")
    const batch: Batch<unknown> = {
      messages,
      ...(nextRecord !== undefined && { record: nextRecord - count + taken }),
      offset: isLast ? nextOffset(headers) : formatOffset(page.position),
      incarnation: incarnationOf(headers),
      upToDate: isLast && page.upToDate,
      closed: isLast && headers.has(STREAM_CLOSED_HEADER),
    }
    if (codec.isText) batch.messages = await this.#decodeText(batch as Batch<Bytes>)
    return batch
  }

  #decodeText(batch: Batch<Bytes>): Promise<string[]> {
    const [stream, request] = [this.#stream, this.#request]
    this.#joiner ??= joinerOf(stream, request, (offset) => batches(stream, { offset }, request))
    return this.#joiner.decode(batch)
  }

  async #read(): Promise<Page> {
    try {
      return await this.#readFrom(this.#offset)
    } catch (error) {
      if (!hasCode(error, "OFFSET_TRIMMED")) throw error
    }
    const page = await this.#readFrom("oldest")
    const gap = gapBetween(this.#gap?.from ?? this.#offset, retainedOffset(page.headers))
    this.#gap = gap ?? this.#gap
    return page
  }

  #readFrom(offset: string): Promise<Page> {
    const { connection, path, pin } = this.#stream
    const query = { offset, max_bytes: pageBytes(this.#context) }
    const request = { ...this.#request, headers: { accept: FRAMES_TYPE }, query, pin }
    return connection.open(path.encoded, request, (incoming) => toPage(incoming, offset))
  }

  get #stream(): Endpoint<Bytes> {
    const { id, incarnation } = this.#cursor
    this.#endpoint ??= { ...endpointOf(this.#context, id, BYTES_CODEC), pin: new Pin(incarnation) }
    return this.#endpoint
  }

  get #request(): Request {
    return { ...unlimitedRetries(this.#context), signal: this.#wake.signal }
  }
}

async function toPage(incoming: Incoming, offset: string): Promise<Page> {
  const { headers, body: frames } = await readAll(incoming)
  if (frames.length > 0) requireType(incoming, FRAMES_TYPE)
  const bounds = [0]
  const framedBytes = eachMessage(frames, (_, end) => bounds.push(end))
  // Offsets count no prefixes, but one separator behind each message of a JSON stream.
  const excess = PREFIX_BYTES - Number(recordIn(headers, "next") !== undefined)
  const end = nextOffset(headers)
  const position = Number(end) - (framedBytes - excess * (bounds.length - 1))
  // Without keep-alive, a cut response can look complete.
  const wanted = offset === "oldest" ? retainedOffset(headers) : Math.max(Number(offset), 0)
  if (position > wanted) throw unreachable("the response ended inside a page")
  // A route can drop that header, and only the end of a stream gives no progress.
  const upToDate = headers.has(STREAM_UP_TO_DATE_HEADER) || end === offset
  return { headers, frames, bounds, taken: 0, position, upToDate }
}

/**
 * The last message up to `limit` that begins with a whole character, or else the first one after
 * it. A rule can discard all before the cursor, so the next worker could not complete a character.
 */
function characterBoundary({ frames, bounds, taken }: Page, limit: number): number {
  const isInside = (index: number) => isContinuation(frames[Number(bounds[index]) + PREFIX_BYTES])
  let end = limit
  while (end > taken && isInside(end)) end--
  if (end > taken) return end
  for (end = limit; isInside(end); ) end++
  return end
}
