import { Bucket } from "./bucket.js"
import type { CallOptions, ClientOptions, RequestOptions } from "./http/connection.js"
import type { Token } from "./http/credential.js"
import { toResponse } from "./http/to-response.js"
import { Keys } from "./keys.js"
import { Session } from "./session.js"
import { unlessAborted } from "./signals.js"
import { Stream, type StreamOptions } from "./stream.js"
import { Pools } from "./subscriptions/pools.js"
import { Subscription } from "./subscriptions/subscription.js"
import type { Wake } from "./subscriptions/wake.js"
import { WebhookVerifier } from "./subscriptions/webhook.js"

export type { RequestOptions }

/**
 * A client for one server. Create it once and share it. In a backend, a token function can return
 * the token of the current user, and each call then acts for its own caller.
 *
 * @example
 * ```ts
 * import { Headwater } from "headwater-client"
 *
 * const client = new Headwater("http://127.0.0.1:4437")
 * const notes = await client.bucket("demo").stream<{ text: string }>("notes").create()
 * await notes.append([{ text: "hello" }])
 * ```
 */
export class Headwater {
  /** Creates, lists and revokes API keys. */
  readonly keys: Keys
  readonly #connection: Session
  #webhooks?: WebhookVerifier

  /**
   * Sends no request. In a browser, `url` can be relative, such as `/hw`. A server without `--auth`
   * needs no `token`.
   */
  constructor(url: string | URL, token?: Token | null, options: ClientOptions = {}) {
    this.#connection = new Session(url, token, options)
    this.keys = new Keys(this.#connection)
  }

  /** Returns a handle for a bucket, without a request. */
  bucket(id: string): Bucket {
    return new Bucket(this.#connection, id)
  }

  /**
   * Returns a handle for a stream, without a request. `path` is not percent-encoded: `/demo/a`,
   * `/ds/demo/a` or `/v1/stream/any/depth`.
   */
  stream<T = unknown>(path: string, options: StreamOptions = {}): Stream<T> {
    return new Stream(this.#connection, path, options)
  }

  /** A subscription to streams below `/v1/stream`. For those of a bucket, see `Bucket`. */
  subscription(id: string): Subscription {
    return new Subscription(this.#connection, "", id)
  }

  /** The pools that have this name, in all buckets, so that one worker can serve them. */
  pools(name: string): Pools {
    return new Pools(this.#connection, name)
  }

  /**
   * Call it when a user signs out. The next request calls the token function again, and live reads
   * reconnect with its result. With `useStreamState`, also call `discardUnsent`.
   */
  forgetToken(): void {
    this.#connection.forgetToken()
    this.#connection.unsent?.onForgetToken()
    this.#connection.edited?.clear()
  }

  /** The number of events from `useStreamState` that wait for a response, on all streams. */
  get unsent(): number {
    return this.#connection.unsent?.events ?? 0
  }

  /**
   * Takes back the events that `unsent` counts, and rejects their calls with `UNSENT`. Call it when
   * a user signs out, so that none is sent as the next user. A request that has left may be stored.
   * Like `forgetToken`, it also drops the states that the client keeps of edited streams.
   */
  discardUnsent(): void {
    this.#connection.unsent?.discard()
    this.#connection.edited?.clear()
  }

  /**
   * Returns the wake of a webhook, given its exact body and its header `Webhook-Signature`.
   * Throws `INVALID_SIGNATURE` unless the server has signed it within five minutes, and a
   * `TypeError` for a body that is parsed already.
   */
  async verifyWebhook(
    body: string | Uint8Array | ArrayBuffer,
    signature?: string | null,
    { signal }: CallOptions = {},
  ): Promise<Wake> {
    this.#webhooks ??= new WebhookVerifier(this.#connection)
    return unlessAborted(this.#webhooks.verify(body, signature ?? ""), signal)
  }

  /**
   * Sends any request of the HTTP interface with this client's credential, and throws
   * `HeadwaterError` unless it succeeds. `path` is percent-encoded. By default, only GET and HEAD
   * are retried.
   *
   * @example
   * ```ts
   * const { scopes } = await (await headwater.request("/-/me")).json()
   * ```
   */
  request(path: string, options: RequestOptions = {}): Promise<Response> {
    if (!/^\/[^?#]*$/.test(path)) throw new TypeError("expected a path like /-/me, without a query")
    const isRead = /^(GET|HEAD)$/i.test(options.method ?? "GET")
    const request = { retryForMs: isRead ? undefined : 0, ...options, isRaw: true }
    return this.#connection.open(path, request, async (incoming) => toResponse(incoming))
  }
}
