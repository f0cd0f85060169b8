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
  if (appends.length === 1) {
    const sendElement = async (element: () => object, retriedUntil: number) => {
      const [result] = await post(appends, request, retriedUntil, () => [element()])
      return toAppended(result)
    }
    const summary = attrs && { attrs, sendElement }
    return [await append(endpoint, messages, { expectOffset, ...summary, ...request }, key)]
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
  const { connection } = (appends[0] as StreamAppend<T>).endpoint
  const startedAt = performance.now()
  const retriedUntil = connection.endOfRetries(request)
  const attempt = (isRetry: boolean) =>
    post(appends, request, retriedUntil, () => {
      const hasAge = isRetry && producers[0]?.isTemporary
      const ageMs = hasAge ? Math.ceil(performance.now() - startedAt) : undefined
      return appends.map((each, index) => elementOf(each, producers[index], ageMs))
    })
  const results = await connection.retry(request, attempt)
  return appends.map((_, index) => toAppended(results[index]))
}

/** One attempt. The `elements` are made last, since the age of a retry includes its waits. */
async function post<T>(
  appends: StreamAppend<T>[],
  { signal, retryForMs }: AtomicRequest,
  retriedUntil: number,
  elements: () => object[],
): Promise<Result[]> {
  const { connection, path } = (appends[0] as StreamAppend<T>).endpoint
  const request = {
    method: "POST",
    headers: { "content-type": FRAMES_TYPE },
    signal,
    retryForMs,
    isRepeatable: true,
    get body() {
      return framedBody({ appends: elements(), atomic: true }, appends)
    },
  }
  const consume = readJson<{ results: Result[] }>
  const route = `/-/append${path.scope}`
  return (await connection.attempt(route, request, consume, retriedUntil)).results
}
