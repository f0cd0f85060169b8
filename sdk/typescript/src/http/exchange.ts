/** One HTTP request and its response, with a timeout on every wait for the network. */

import { refusal } from "../errors.js"
import { type Pin, replaced } from "../pin.js"
import { mayBeBackend } from "../runtime.js"
import { type Call, isProblem, requireOwnSuccess } from "./foreign.js"
import type { Incoming } from "./incoming.js"
import { type Fetch, type Init, Redirects, type Route } from "./redirects.js"
import type { ShortWait } from "./short-wait.js"
import { nameStream, refusedStream } from "./stream-errors.js"
import { Transfer, type TransferOptions } from "./transfer.js"

/** `fetch` reports no upload progress, so a body lengthens the timeout at this rate. */
const SLOWEST_UPLOAD_BYTES_PER_MS = 16

const MAX_SNAPSHOT_ATTEMPTS = 20

interface ExchangeOptions extends Call, TransferOptions {
  fetch: Fetch
  token: Incoming["token"]
  pin?: Pin
  appendRoute?: Route
  /** The path below the server's URL, if the package has built it. */
  ownPath?: string
  /** Is set if the request is safe to repeat, and its call is retried long enough. */
  shortWait?: ShortWait
  retriedUntil: number
}

export async function exchange(url: URL, init: Init, options: ExchangeOptions): Promise<Incoming> {
  const { fetch, token, pin, onBody, shortWait, retriedUntil } = options
  const transfer = new Transfer(init.signal, options)
  const { cancel, timed } = transfer

  const uncached: Init = { cache: cacheMode(init.method), ...init, signal: transfer.signal }
  const redirects = new Redirects(fetch, url, uncached, options.appendRoute)
  const send = () => redirects.send()
  const uploadMs = (init.body?.length ?? 0) / SLOWEST_UPLOAD_BYTES_PER_MS
  let refusedPath = options.ownPath
  let refusedId: string | undefined

  async function refusalOf(response: Response) {
    const { status, headers, statusText } = response
    const problem =
      isProblem(response) && init.method !== "HEAD" ? await timed(response.json()) : {}
    refusedId = problem.stream
    // These refusals are about the source, and not about the fork that the path names.
    if (refusedPath && `${problem.code}`.startsWith("FORK_")) {
      refusedPath = new Headers(init.headers).get("stream-forked-from") ?? refusedPath
    }
    redirects.requireOwnRefusal(response, problem.code)
    const code = problem.code ?? `HTTP_${status}`
    const error = refusal(status, code, problem.detail ?? statusText, headers)
    if (problem.redacted) error.redacted = true
    return error
  }

  try {
    const sent = withCurrentSnapshot(url, send)
    const limited = shortWait?.for(sent, transfer, uploadMs, retriedUntil) ?? timed(sent, uploadMs)
    const response = await limited
    const { status, headers, body } = response
    const isStreamed = typeof body?.getReader === "function"
    if (body !== null) onBody(isStreamed)
    // If the request has named its incarnation, the stream is the right one.
    if (pin && headers.has("stream-beyond-tail") && !url.searchParams.has("incarnation")) {
      throw replaced("the offset is beyond the end of the stream")
    }
    if (pin && !pin.accept(response, init.method)) throw replaced()
    if (!response.ok) throw await refusalOf(response)
    redirects.requireKeptMethod(response, options)
    const common = { status, headers, cancel, token, isRedirected: response.redirected }
    const incoming: Incoming =
      body && isStreamed
        ? { chunks: transfer.chunks(body.getReader(), headers), ...common }
        : { chunks: transfer.wholeBody(response), buffered: response, ...common }
    await requireOwnSuccess(incoming, options)
    return incoming
  } catch (error) {
    cancel()
    throw redirects.explain(nameStream(error, refusedPath && refusedStream(refusedPath, refusedId)))
  }
}

/**
 * With its cache, a browser makes a second reader of the same URL wait for the first, and Next.js
 * caches even a POST. A browser caches no write, but `no-store` makes it repeat each preflight.
 */
function cacheMode(method = "GET"): RequestCache {
  return /^(GET|HEAD)$/i.test(method) || mayBeBackend() ? "no-store" : "default"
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
