/** One HTTP request and its response, with a timeout on every wait for the network. */

import { parseJson } from "../codec.js"
import { ForeignResponse, refusal, Timeout, unreachable } from "../errors.js"
import { type Bytes, concat } from "../frames.js"
import { type Pin, replaced } from "../pin.js"
import { childController, onAbort, unlessAborted } from "../signals.js"

/** `fetch` reports no upload progress, so a body lengthens the timeout at this rate. */
const SLOWEST_UPLOAD_BYTES_PER_MS = 16

const MAX_SNAPSHOT_ATTEMPTS = 20

export interface Incoming {
  status: number
  headers: Headers
  chunks: AsyncGenerator<Uint8Array, void>
  /** Closes the response, also if `chunks` has not been started. */
  cancel: () => void
  /** The response itself, if its body is not a stream. */
  buffered?: Response
  /** The token with which the request was sent. */
  token?: string | null
}

interface ExchangeOptions {
  fetch: (url: URL, init: RequestInit) => Promise<Response>
  timeoutMs: number
  firstChunkMs?: number
  pin?: Pin
  /** Called if the response shows whether `fetch` streams bodies. */
  onBody: (isStreamed: boolean) => void
  /** Has a function that breaks the connection, for as long as that is open. */
  openRequests?: Set<() => void>
}

export async function exchange(
  url: URL,
  init: RequestInit & { body?: Bytes },
  { fetch, timeoutMs, firstChunkMs = timeoutMs, pin, onBody, openRequests }: ExchangeOptions,
): Promise<Incoming> {
  const controller = childController(init.signal)
  const cancel = () => controller.abort()
  openRequests?.add(cancel)
  onAbort(controller.signal, () => openRequests?.delete(cancel))
  let limitMs = Math.min(firstChunkMs, timeoutMs)

  async function timed<T>(step: Promise<T>, extraMs = 0): Promise<T> {
    const timer = setTimeout(() => controller.abort(new Timeout()), limitMs + extraMs)
    try {
      return await unlessAborted(step, controller.signal)
    } catch (cause) {
      controller.abort()
      throw unreachable(cause)
    } finally {
      clearTimeout(timer)
    }
  }

  async function* chunks(reader: ReadableStreamDefaultReader<Uint8Array>) {
    try {
      for (;;) {
        const { done, value } = await timed(reader.read())
        if (done) return
        limitMs = timeoutMs
        yield value
      }
    } finally {
      controller.abort()
    }
  }

  async function* wholeBody(response: Response) {
    try {
      const bytes = new Uint8Array(await timed(response.arrayBuffer()))
      if (bytes.length === 0) return
      onBody(false)
      yield bytes
    } finally {
      controller.abort()
    }
  }

  // With their cache, browsers make a second reader of the same URL wait for the first.
  const send = async () => fetch(url, { ...init, cache: "no-store", signal: controller.signal })
  const uploadMs = (init.body?.length ?? 0) / SLOWEST_UPLOAD_BYTES_PER_MS
  const response = await timed(withCurrentSnapshot(url, send), uploadMs)
  const { status, headers, body } = response
  const isStreamed = typeof body?.getReader === "function"
  if (body !== null) onBody(isStreamed)
  if (pin && !pin.accept(response, init.method)) {
    controller.abort()
    throw replaced()
  }
  if (response.ok) {
    return body && isStreamed
      ? { status, headers, chunks: chunks(body.getReader()), cancel }
      : { status, headers, chunks: wholeBody(response), cancel, buffered: response }
  }
  const hasProblem = init.method !== "HEAD" && headers.get("content-type")?.includes("problem+json")
  const problem = hasProblem ? await timed(response.json()) : {}
  controller.abort()
  const detail = problem.detail ?? response.statusText
  throw refusal(status, problem.code ?? `HTTP_${status}`, detail, headers)
}

/** Asks again if a publish has replaced the snapshot to which the server has just redirected. */
async function withCurrentSnapshot(url: URL, send: () => Promise<Response>): Promise<Response> {
  for (let attempt = 1; ; attempt++) {
    const response = await send()
    const isReplaced =
      response.status === 404 &&
      url.pathname.endsWith("/snapshot") &&
      /\/snapshot\/\d+(\?|$)/.test(response.url)
    if (!isReplaced || attempt === MAX_SNAPSHOT_ATTEMPTS) return response
    await response.arrayBuffer()
  }
}

/** The rest of a response, whose body is read on demand. */
export function toResponse({ status, headers, chunks, cancel, buffered }: Incoming): Response {
  if (buffered) {
    // Without a `body` it is complete, so this only removes the listener from the caller's signal.
    if (!buffered.body) cancel()
    return buffered
  }
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next()
      if (done) controller.close()
      else controller.enqueue(value)
    },
    cancel,
  })
  return new Response(status === 204 ? null : body, { status, headers })
}

export async function readAll({ headers, chunks }: Incoming) {
  const parts = []
  for await (const chunk of chunks) parts.push(chunk)
  return { headers, body: concat(parts) }
}

export async function readJson<T>(incoming: Incoming): Promise<T> {
  const { headers, body } = await readAll(incoming)
  if (!headers.get("content-type")?.includes("json")) throw new ForeignResponse("is not JSON")
  try {
    return parseJson(body)
  } catch (cause) {
    // Without keep-alive, a response that breaks off can look complete.
    throw unreachable(cause)
  }
}
