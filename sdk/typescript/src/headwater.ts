import { Bucket } from "./bucket.js"
import { type ClientOptions, Connection, type Request, type Token } from "./connection.js"
import { toResponse } from "./exchange.js"
import { Stream, type StreamOptions } from "./stream.js"

export type RequestOptions = Pick<
  Request,
  "method" | "query" | "headers" | "body" | "signal" | "retryForMs"
>

/** A client for one server. Create it once and share it. */
export class Headwater {
  readonly #connection: Connection

  constructor(url: string | URL, token?: Token | null, options: ClientOptions = {}) {
    this.#connection = new Connection(url, token, options)
  }

  bucket(id: string): Bucket {
    return new Bucket(this.#connection, id)
  }

  /** `path` is not percent-encoded: `/demo/a`, `/ds/demo/a` or `/v1/stream/any/depth`. */
  stream<T = unknown>(path: string, options: StreamOptions = {}): Stream<T> {
    return new Stream(this.#connection, path, options)
  }

  /**
   * Sends any request of the HTTP interface with this client's credential, and throws
   * `HeadwaterError` unless it succeeds. `path` is percent-encoded. By default, only GET and HEAD
   * are retried.
   */
  request(path: string, options: RequestOptions = {}): Promise<Response> {
    if (!/^\/[^?#]*$/.test(path)) throw new TypeError("expected a path like /-/me, without a query")
    const isRead = /^(GET|HEAD)$/i.test(options.method ?? "GET")
    const request = { retryForMs: isRead ? undefined : 0, ...options }
    return this.#connection.open(path, request, async (incoming) => toResponse(incoming))
  }
}
