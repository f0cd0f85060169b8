import { Bucket } from "./bucket.js"
import type { ClientOptions, Request } from "./http/connection.js"
import type { Token } from "./http/credential.js"
import { toResponse } from "./http/exchange.js"
import { Keys } from "./keys.js"
import { Session } from "./session.js"
import { Stream, type StreamOptions } from "./stream.js"
import { Subscription } from "./subscriptions/subscription.js"
import type { Wake } from "./subscriptions/wake.js"
import { WebhookVerifier } from "./subscriptions/webhook.js"

export type RequestOptions = Pick<
  Request,
  "method" | "query" | "headers" | "body" | "signal" | "retryForMs"
>

/** A client for one server. Create it once and share it. */
export class Headwater {
  readonly keys: Keys
  readonly #connection: Session
  readonly #webhooks: WebhookVerifier

  constructor(url: string | URL, token?: Token | null, options: ClientOptions = {}) {
    this.#connection = new Session(url, token, options)
    this.keys = new Keys(this.#connection)
    this.#webhooks = new WebhookVerifier(this.#connection)
  }

  bucket(id: string): Bucket {
    return new Bucket(this.#connection, id)
  }

  /** `path` is not percent-encoded: `/demo/a`, `/ds/demo/a` or `/v1/stream/any/depth`. */
  stream<T = unknown>(path: string, options: StreamOptions = {}): Stream<T> {
    return new Stream(this.#connection, path, options)
  }

  /** A subscription to streams below `/v1/stream`. For those of a bucket, see `Bucket`. */
  subscription(id: string): Subscription {
    return new Subscription(this.#connection, "", id)
  }

  /**
   * Call it when a user signs out. The next request calls the token function again, and live reads
   * reconnect with its result.
   */
  forgetToken(): void {
    this.#connection.forgetToken()
  }

  /**
   * Returns the wake of a webhook, given its exact body and its header `Webhook-Signature`.
   * Throws `INVALID_SIGNATURE` unless the server has signed it within five minutes.
   */
  verifyWebhook(body: string | Uint8Array, signature?: string | null): Promise<Wake> {
    return this.#webhooks.verify(body, signature ?? "")
  }

  /**
   * Sends any request of the HTTP interface with this client's credential, and throws
   * `HeadwaterError` unless it succeeds. `path` is percent-encoded. By default, only GET and HEAD
   * are retried.
   */
  request(path: string, options: RequestOptions = {}): Promise<Response> {
    if (!/^\/[^?#]*$/.test(path)) throw new TypeError("expected a path like /-/me, without a query")
    const isRead = /^(GET|HEAD)$/i.test(options.method ?? "GET")
    const request = { retryForMs: isRead ? undefined : 0, ...options, isRaw: true }
    return this.#connection.open(path, request, async (incoming) => toResponse(incoming))
  }
}
