/** Requests that wait for news: SSE, long-polls, and the polls of a hidden tab. */

import { ForeignResponse, hasCode, isTimeout, unreachable } from "../errors.js"
import { eventParser } from "../event-parser.js"
import { sleep, throwIfAborted } from "../signals.js"
import type { Connection, Consumer, Request } from "./connection.js"
import { holdConnection } from "./hidden-tabs.js"
import { type Incoming, readJson } from "./incoming.js"
import { Backoff } from "./retry.js"
import { Suspensions } from "./suspensions.js"

/** The server sends the first event at once, so a longer wait means a proxy that buffers. */
const FIRST_EVENT_MS = 5000
/** For a client's first response: a `fetch` that does not stream would never resolve. */
const FIRST_RESPONSE_MS = 1000
/** A response that ends sooner is opened again only after a delay. */
const SHORT_RESPONSE_MS = 1000
/** Chromium runs the timers of a hidden tab once a second, so a whole second would become two. */
const HIDDEN_TAB_POLL_MS = 900

/** The header `Prefer` of a long-poll, which has to end well before the client's timeout. */
export const waitPreference = ({ timeoutMs }: Connection): string =>
  `wait=${Math.ceil(timeoutMs / 2000)}`

export class LiveRequests {
  readonly #connection: Connection
  readonly #withoutEvents = new Suspensions()
  /** When a hidden tab has last polled. */
  #polledAt = 0

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Long-polls. A hidden tab polls instead if it may not keep a connection. */
  async poll<R>(path: string, base: Request, consume: Consumer<R>): Promise<R> {
    const request = { ...base, isReconnect: true }
    const connection = this.#connection
    const held = await this.#hold(request)
    const plain = { ...request, signal: held.signal }
    const waiting = {
      ...plain,
      query: { ...request.query, live: "long-poll" },
      headers: { ...request.headers, prefer: waitPreference(connection) },
    }
    try {
      // A retry does not wait for messages, so that the caller sees at once that it succeeded.
      return await connection.retry(plain, (isRetry) =>
        connection.attempt(path, isRetry ? plain : waiting, consume),
      )
    } catch (error) {
      if (!held.signal.aborted) throw error
    } finally {
      held.abort()
    }
    const elapsedMs = (performance.now() - this.#polledAt) % HIDDEN_TAB_POLL_MS
    await sleep(HIDDEN_TAB_POLL_MS - elapsedMs, request.signal)
    this.#polledAt = performance.now()
    return connection.open(path, request, consume)
  }

  /**
   * Yields the answers of a route that has both SSE and long-poll, without end. The first one comes
   * at once. `current` returns the request that continues behind the last answer.
   */
  async *answers<T>(path: string, current: () => Request): AsyncGenerator<T, void> {
    const backoff = new Backoff()
    for (let isPolling = false, isReconnect = false; ; isReconnect = true) {
      const request: Request = { isReconnect, ...current() }
      const canStream = this.#connection.hasStreamingFetch !== false
      const held = canStream && !this.#withoutEvents.has(path) && (await this.#hold(request))
      if (!held || held.signal.aborted) {
        yield await (isPolling
          ? this.poll(path, request, readJson<T>)
          : this.#connection.open(path, request, readJson<T>))
        isPolling = true
        continue
      }
      const start = performance.now()
      yield* this.#events<T>(path, request, held)
      isPolling = false
      if (performance.now() - start > SHORT_RESPONSE_MS) backoff.reset()
      else await sleep(backoff.next(), request.signal)
    }
  }

  #hold({ signal }: Request): Promise<AbortController> {
    return holdConnection(new URL(this.#connection.url).origin, signal)
  }

  /** Ends with its response, or when SSE is not possible. */
  async *#events<T>(
    path: string,
    request: Request,
    held: AbortController,
  ): AsyncGenerator<T, void> {
    const streaming: Request = {
      ...request,
      query: { ...request.query, live: "sse" },
      signal: held.signal,
      firstChunkMs: this.#connection.hasStreamingFetch ? FIRST_EVENT_MS : FIRST_RESPONSE_MS,
      onRetry: (error) => {
        if (!isTimeout(error)) return request.onRetry?.(error)
        this.#withoutEvents.add(path)
        held.abort()
      },
    }
    try {
      const { first, rest } = await this.#connection.open(path, streaming, firstEvent<T>)
      yield first
      yield* rest
    } catch (error) {
      throwIfAborted(request.signal)
      if (!held.signal.aborted && !hasCode(error, "UNREACHABLE")) throw error
    } finally {
      held.abort()
    }
  }
}

async function firstEvent<T>({ headers, chunks, cancel }: Incoming) {
  if (!headers.get("content-type")?.startsWith("text/event-stream")) {
    cancel()
    throw new ForeignResponse("is not an event stream")
  }
  const rest = parseEvents<T>(chunks)
  const first = await rest.next()
  if (first.done) throw unreachable("the response ended before its first event")
  return { first: first.value, rest }
}

async function* parseEvents<T>(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<T, void> {
  const eventsIn = eventParser()
  for await (const chunk of chunks) {
    for (const { data } of eventsIn(chunk)) yield JSON.parse(data)
  }
}
