/** Appends to streams of one bucket, of which the server stores all or none. */

import { FRAMES_TYPE } from "../frames.js"
import type { Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { append, elementOf, type StreamAppend } from "./append.js"
import type { Producer } from "./producer.js"
import { type Appended, framedBody, type Result, toAppended } from "./shared-append.js"

type AtomicRequest = Pick<Request, "signal" | "retryForMs" | "onRetry">

/**
 * With a `key`, the other appends have no producer: a server can store an append with a new
 * producer beside a repeated one. Without it, each append has a temporary producer, so that the
 * retry of a stored request repeats all of them, and succeeds.
 */
export async function appendAtomically<T>(
  appends: StreamAppend<T>[],
  request: AtomicRequest,
  key?: Producer,
): Promise<Appended[]> {
  const { endpoint, messages, expectOffset, attrs } = appends[0] as StreamAppend<T>
  // The stream's own URL would ignore the attributes.
  if (appends.length === 1 && !attrs) {
    return [await append(endpoint, messages, { expectOffset, ...request }, key)]
  }
  if (key) return send(appends, request, [key])
  const takeProducers = (taken: Producer[]): Promise<Appended[]> => {
    const stream = appends[taken.length]?.endpoint.path.name
    if (stream === undefined) return send(appends, request, taken)
    return endpoint.connection.producers.use(stream, (next) => takeProducers([...taken, next]))
  }
  return takeProducers([])
}

async function send<T>(
  appends: StreamAppend<T>[],
  request: AtomicRequest,
  producers: Producer[],
): Promise<Appended[]> {
  const { connection, path } = (appends[0] as StreamAppend<T>).endpoint
  const startedAt = performance.now()
  const attempt = (isRetry: boolean) => {
    const hasAge = isRetry && producers[0]?.isTemporary
    const post = {
      method: "POST",
      headers: { "content-type": FRAMES_TYPE },
      signal: request.signal,
      retryForMs: request.retryForMs,
      // The age of a retry includes its wait for a connection or a token.
      get body() {
        const ageMs = hasAge ? Math.ceil(performance.now() - startedAt) : undefined
        const elements = appends.map((each, index) => ({
          ...elementOf(each, producers[index], ageMs),
          attrs: each.attrs,
        }))
        return framedBody({ appends: elements, atomic: true }, appends)
      },
    }
    return connection.attempt(`/-/append${path.scope}`, post, readJson<{ results: Result[] }>)
  }
  const { results } = await connection.retry(request, attempt)
  return appends.map((_, index) => toAppended(results[index]))
}
