/** One HTTP request and its response, with a timeout on every wait for the network. */

import { STREAM_OFFSET_HEADER } from "@durable-streams/client"
import { parseJson } from "../codec.js"
import { ForeignResponse, refusal, unreachable } from "../errors.js"
import { concat } from "../frames.js"
import { type Pin, replaced } from "../pin.js"
import { mayBeBackend } from "../runtime.js"
import { errorCodeIn, isPage, isProblem, warnOfLostWrites } from "./foreign.js"
import { type Form, headFits, isAnsweredLikeGet, needsNoJson, showsNoEffect } from "./forms.js"
import { isExempt, probeConfirms, type Sent } from "./probe.js"
import { type Init, Redirects } from "./redirects.js"
import { Transfer, type TransferOptions } from "./transfer.js"

/** `fetch` reports no upload progress, so a body lengthens the timeout at this rate. */
const SLOWEST_UPLOAD_BYTES_PER_MS = 16

const MAX_SNAPSHOT_ATTEMPTS = 20

export interface Incoming {
  status: number
  headers: Headers
  chunks: AsyncGenerator<Uint8Array, void>
  /** Closes the response, even if `chunks` has not been started. */
  cancel: () => void
  /** The response itself, if its body is not a stream. */
  buffered?: Response
  /** The body, if the check of its form has read it. */
  whole?: { bytes: Uint8Array; json?: unknown }
  isRedirected?: boolean
  /** The token with which the request was sent. */
  token?: string | null
}

interface Call extends Sent {
  route: string
  form: Form
  /** The application gets the response as it is. */
  isRaw?: boolean
  strictWrites?: boolean
}

interface ExchangeOptions extends Omit<Call, "url" | "init">, TransferOptions {
  pin?: Pin
}

export async function exchange(url: URL, init: Init, options: ExchangeOptions): Promise<Incoming> {
  const { fetch, pin, onBody } = options
  const transfer = new Transfer(init.signal, options)
  const { cancel, timed } = transfer

  const uncached: Init = { cache: cacheMode(init.method), ...init, signal: transfer.signal }
  const redirects = new Redirects(fetch, url, uncached)
  const send = () => redirects.send()
  const uploadMs = (init.body?.length ?? 0) / SLOWEST_UPLOAD_BYTES_PER_MS

  async function refusalOf(response: Response) {
    const { status, headers, statusText } = response
    const problem =
      isProblem(response) && init.method !== "HEAD" ? await timed(response.json()) : {}
    redirects.requireOwnRefusal(response, problem.code)
    return refusal(status, problem.code ?? `HTTP_${status}`, problem.detail ?? statusText, headers)
  }

  try {
    const response = await timed(withCurrentSnapshot(url, send), uploadMs)
    const { status, headers, body } = response
    const isStreamed = typeof body?.getReader === "function"
    if (body !== null) onBody(isStreamed)
    if (pin && !pin.accept(response, init.method)) throw replaced()
    if (!response.ok) throw await refusalOf(response)
    if (isAnsweredLikeGet(options.route)) await timed(redirects.requireKeptMethod(response))
    if (options.form === "no content") redirects.requireOwnSuccess(response)
    const common = { status, headers, cancel, isRedirected: response.redirected }
    const incoming: Incoming =
      body && isStreamed
        ? { chunks: transfer.chunks(body.getReader(), headers), ...common }
        : { chunks: transfer.wholeBody(response), buffered: response, ...common }
    // The end of the body ends `transfer`.
    await judge(response, incoming, { url, init: { ...uncached, signal: init.signal }, ...options })
    return incoming
  } catch (error) {
    cancel()
    throw redirects.explain(error)
  }
}

/**
 * With its cache, a browser makes a second reader of the same URL wait for the first, and Next.js
 * caches even a POST. A browser caches no write, but `no-store` makes it repeat each preflight.
 */
function cacheMode(method = "GET"): RequestCache {
  return /^(GET|HEAD)$/i.test(method) || mayBeBackend() ? "no-store" : "default"
}

/** Throws if a success is foreign, and warns if it leaves a write in doubt (docs/clients.md). */
async function judge(response: Response, incoming: Incoming, call: Call): Promise<void> {
  const { route, form, init } = call
  let mismatch = await findMismatch(form, incoming, needsNoJson(route, form))
  if (
    !mismatch &&
    showsNoEffect(route, init.body, response, incoming.whole?.json, call.strictWrites)
  ) {
    mismatch = "is that to a GET, not to the write"
  }
  if (!mismatch) return
  if (isPage(response) || lacksResult(call)) throw await foreign(mismatch, incoming)
  const body = form === "content" && !isJson(incoming) ? undefined : await keepBody(incoming)
  if (isProblem(response, body)) {
    // A new stream can have the content type of refusals.
    if (route === "PUT stream" && !body?.length && response.headers.has(STREAM_OFFSET_HEADER))
      return
    throw await foreign(mismatch, incoming)
  }
  if (/^(GET|HEAD) /.test(route)) return
  if (!call.strictWrites || isExempt(response)) warnOfLostWrites()
  else if (!(await probeConfirms(response, call))) throw await foreign(mismatch, incoming)
}

/** Whether a call needs the form. Those that return an offset check that themselves. */
function lacksResult({ route, form, isRaw, strictWrites }: Call): boolean {
  if (form === "content") return !isRaw && !route.startsWith("HEAD ")
  return !needsNoJson(route, form) && (!isRaw || strictWrites === true)
}

const isJson = ({ headers }: Incoming) => headers.get("content-type")?.includes("json")

/** How a success differs from the server's, if it does. Content stays unread. */
export async function findMismatch(
  form: Form,
  incoming: Incoming,
  canBeEmpty: boolean,
): Promise<string | undefined> {
  const { status, headers } = incoming
  if (typeof form === "object" && form.or && headFits(form.or, incoming)) {
    return findMismatch(form.or, incoming, canBeEmpty)
  }
  const otherHead = `is a ${status} with ${headers.get("content-type") ?? "no content type"}`
  if (!headFits(form, incoming)) return otherHead
  if (form === "receipt" && status === 200) {
    const bytes = await keepBody(incoming)
    return bytes.length === 0 ? undefined : "has content, like that to a read"
  }
  if (typeof form !== "object") return undefined
  const bytes = await keepBody(incoming)
  try {
    incoming.whole = { bytes, json: parseComplete(bytes) }
  } catch (error) {
    if (!isJson(incoming) || (canBeEmpty && bytes.length === 0)) return otherHead
    throw error
  }
  const { json } = incoming.whole
  const fits = form.members?.some((member) => member in Object(json)) ?? !Array.isArray(json)
  return fits ? undefined : "has other JSON than this route"
}

async function foreign(mismatch: string, { status, chunks, whole }: Incoming) {
  // A cancellation or a broken connection takes precedence.
  const { value } = await chunks.next()
  const code = errorCodeIn(whole?.bytes ?? (value || undefined))
  return new ForeignResponse(code ? `hides the server's refusal ${code}` : mismatch, status)
}

/** Reads the body, and keeps it for the caller. */
async function keepBody(incoming: Incoming): Promise<Uint8Array> {
  incoming.whole ??= { bytes: (await readAll(incoming)).body }
  return incoming.whole.bytes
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
export function toResponse({
  status,
  headers,
  chunks,
  cancel,
  buffered,
  whole,
}: Incoming): Response {
  // React Native's `Response` does not decode bytes as UTF-8.
  if (whole) {
    const text = status === 204 ? null : new TextDecoder().decode(whole.bytes)
    return new Response(text, { status, headers })
  }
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

export async function readAll({ headers, chunks, whole }: Incoming) {
  const parts = whole ? [whole.bytes] : []
  for await (const chunk of chunks) parts.push(chunk)
  return { headers, body: concat(parts) }
}

export async function readJson<T>(incoming: Incoming): Promise<T> {
  if (incoming.whole?.json) return incoming.whole.json as T
  const { headers, body } = await readAll(incoming)
  if (!headers.get("content-type")?.includes("json")) throw new ForeignResponse("is not JSON")
  return parseComplete(body)
}

function parseComplete<T>(body: Uint8Array): T {
  try {
    return parseJson(body)
  } catch (cause) {
    // Without keep-alive, a response that breaks off can look complete.
    throw unreachable(cause)
  }
}
