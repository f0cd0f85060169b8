import { Bucket } from "./bucket.js"
import { type ClientOptions, Connection, type Token } from "./connection.js"
import { Stream, type StreamOptions } from "./stream.js"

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
}
