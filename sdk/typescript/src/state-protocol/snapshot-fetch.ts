/** Turns the reads of an official client into bootstraps, where these are shorter or needed. */

import { Codec, JSON_TYPE } from "../codec.js"
import { type Bootstrap, loadBootstrap } from "./bootstrap.js"
import { DeliveredRows } from "./delivered-rows.js"
import { parseArray, RESET } from "./events.js"
import { readBatches, SSE_TYPE, type SseBatch, writeBatches } from "./sse.js"

/** The rows of further streams are forgotten, first those that were read longest ago. */
const MAX_STREAMS = 1000
const BEGINNING = "-1"
const NEXT_OFFSET_HEADER = "stream-next-offset"
/** These headers describe the body that the server has sent, not the one that the client gets. */
const BODY_HEADERS = ["content-encoding", "content-length", "transfer-encoding"]
const NO_ROWS =
  "history is discarded, and the bootstrap has no snapshot of stateProtocolRows: " +
  "the snapshot is of another state or a placeholder, or a proxy does not pass on the bootstrap"

type Streams = Map<string, DeliveredRows>

/**
 * Returns a `fetch` with which StreamDB and the official client start from the snapshot of
 * `stateProtocolRows`. A reader whose next messages are discarded gets a `delete` event for each
 * of its rows, and then the snapshot. If it began at an offset of its own, it gets the control
 * event `reset` instead of the deletes. A reader that reconnects to a re-created stream also
 * starts again, unless it shares the returned function with another reader of that stream.
 *
 * Any other snapshot is refused: the reader gets the whole history, or 410 if that is discarded.
 * The events of a bootstrap lack `headers.offset`, so Electric's agents cannot use this function.
 *
 * @example
 * ```ts
 * import { DurableStream } from "@durable-streams/client"
 * import { snapshotFetch } from "headwater-client/durable-streams"
 *
 * const url = "http://127.0.0.1:4437/v1/stream/todos"
 * const todos = new DurableStream({ url, fetch: snapshotFetch() })
 * console.log(await (await todos.stream({ live: false })).json())
 * ```
 */
export function snapshotFetch(): typeof fetch {
  const streams: Streams = new Map()
  return async (input, init) => {
    const isRequest = typeof input === "object" && "url" in input
    const options = isRequest ? { ...optionsOf(input), ...init } : { ...init }
    const url = new URL(isRequest ? input.url : input, globalThis.location?.href)
    const isGet = (options.method ?? "GET").toUpperCase() === "GET"
    if (!isGet || !url.searchParams.has("offset")) return fetch(input, init)
    return new Read(streams, url, options).send()
  }
}

function optionsOf({ method, headers, credentials, signal }: Request): RequestInit {
  return { method, headers, credentials, signal }
}

/** One read of the client. */
class Read {
  readonly #streams: Streams
  readonly #url: URL
  readonly #init: RequestInit
  readonly #stream: string
  readonly #offset: string | null

  constructor(streams: Streams, url: URL, init: RequestInit) {
    this.#streams = streams
    this.#url = url
    this.#init = init
    this.#stream = url.origin + url.pathname
    this.#offset = url.searchParams.get("offset")
  }

  async send(): Promise<Response> {
    const first = this.#offset === BEGINNING ? await this.#bootstrap() : undefined
    if (first) return first
    const response = await fetch(this.#urlWithIncarnation(), this.#init)
    if (![409, 410].includes(response.status)) return this.#relay(response)
    const problem = await response.text()
    if (problem.includes("STREAM_REPLACED")) {
      return (await this.#bootstrap(true)) ?? withBody(response, problem)
    }
    if (!problem.includes("OFFSET_TRIMMED")) return withBody(response, problem)
    const explained = JSON.stringify({ status: 410, code: "OFFSET_TRIMMED", detail: NO_ROWS })
    return (await this.#bootstrap(true)) ?? withBody(response, explained)
  }

  /** Without the incarnation, the server would apply the old offset to a re-created stream. */
  #urlWithIncarnation(): string {
    const rows = this.#streams.get(this.#stream)
    const continues = rows?.nextRead === this.#readAt(this.#offset)
    if (!continues || !rows.incarnation) return this.#url.href
    const url = new URL(this.#url)
    url.searchParams.set("incarnation", rows.incarnation)
    return url.href
  }

  /** Includes the other parameters, since an application's proxy can select the stream by them. */
  #readAt(offset: string | null): string {
    const parameters = new URLSearchParams(this.#url.search)
    for (const name of ["offset", "live", "cursor"]) parameters.delete(name)
    return `${offset}?${parameters}`
  }

  async #bootstrap(isNeeded = false): Promise<Response | undefined> {
    const loaded = await loadBootstrap(this.#url, this.#init, isNeeded)
    return loaded && "messages" in loaded ? this.#respondWith(loaded) : loaded
  }

  #respondWith({ headers, messages }: Bootstrap): Response {
    const clearing = this.#eventsToClear().map((event) => JSON.stringify(event))
    const page = `[${clearing.concat(messages).join(",")}]`
    const offset = headers.get(NEXT_OFFSET_HEADER) ?? ""
    this.#record([page], offset, headers, true)
    if (this.#url.searchParams.get("live") !== "sse") {
      return withBody({ status: 200, headers }, page, JSON_TYPE)
    }
    // The client then reconnects at the new offset.
    const streamClosed = headers.has("stream-closed")
    const control = { streamNextOffset: offset, upToDate: true, streamClosed }
    const events = writeBatches([{ data: [page], control }].values(), this.#init.signal)
    return withBody({ status: 200, headers }, events, SSE_TYPE)
  }

  #eventsToClear(): unknown[] {
    if (this.#offset === BEGINNING) return []
    return this.#streams.get(this.#stream)?.eventsToClear(Number(this.#offset)) ?? [RESET]
  }

  async #relay(response: Response): Promise<Response> {
    const { status, headers, body } = response
    const type = headers.get("content-type") ?? ""
    const isFirst = this.#offset === BEGINNING
    if (status === 200 && type.startsWith(SSE_TYPE) && body) {
      const record = ({ data, control }: SseBatch): void =>
        this.#record(data, control.streamNextOffset, headers, isFirst)
      return withBody(response, writeBatches(readBatches(body), this.#init.signal, record))
    }
    if (status !== 200 || !new Codec(type).isJson) return response
    // The client retries if `fetch` fails, but not if the body breaks later.
    const page = await response.text()
    this.#record([page], headers.get(NEXT_OFFSET_HEADER) ?? "", headers, isFirst)
    return withBody(response, page)
  }

  /** With `hasAllRows`, the reader has no rows but those that this function has given it. */
  #record(pages: string[], offset: string, headers: Headers, hasAllRows: boolean): void {
    const incarnation = headers.get("stream-incarnation")
    let rows = this.#streams.get(this.#stream)
    if (hasAllRows && rows?.incarnation !== incarnation) {
      rows = new DeliveredRows(incarnation, Number(offset))
    }
    if (!rows) return
    for (const page of pages) rows.add(parseArray(page) ?? [], Number(offset))
    if (rows.incarnation === incarnation) rows.nextRead = this.#readAt(offset)
    this.#streams.delete(this.#stream)
    this.#streams.set(this.#stream, rows)
    const [oldest] = this.#streams.keys()
    if (oldest && this.#streams.size > MAX_STREAMS) this.#streams.delete(oldest)
  }
}

function withBody(
  original: Pick<Response, "status" | "headers">,
  body: string | ReadableStream<Uint8Array>,
  contentType?: string,
): Response {
  const headers = new Headers(original.headers)
  for (const name of BODY_HEADERS) headers.delete(name)
  if (contentType) headers.set("content-type", contentType)
  return new Response(body, { status: original.status, headers })
}
