/**
 * Tells a success that a proxy has rewritten from that of a catch-all. A probe is a request to the
 * same URL that changes nothing: the server refuses it, and a catch-all answers as before.
 */

import { STREAM_OFFSET_HEADER, STREAM_UP_TO_DATE_HEADER } from "@durable-streams/client"
import { childController, sleep, unlessAborted } from "../signals.js"
import type { Form } from "./forms.js"
import { type Fetch, type Init, Redirects } from "./redirects.js"
import { MAX_RETRY_AFTER_MS } from "./retry.js"

/** Web frameworks also call an empty body or `OK` HTML. */
const MIN_PAGE_BYTES = 3
/** A busy gateway sends these, whatever is behind it. */
const INCONCLUSIVE = [408, 429, 503, 504]
/** Without `Retry-After`, they wait 1, 2, 4 and 8 s. */
const MAX_RETRIES = 4
const HEADER_OF_WRITE = /^(content|if|stream|producer)-/
/** The JSON of acknowledgements, subscriptions, buckets and limits, which few callers need. */
const OPTIONAL_RESULTS = ["next_wake", "lease_ttl_ms", "bucket_id"]
const WARNING =
  "headwater: writes may be lost, because something in front of the server also answers invalid " +
  "writes with a success"

let hasWarned = false

export interface Sent {
  fetch: Fetch
  url: URL
  route: string
  init: Init
  form: Form
  timeoutMs: number
  strictWrites?: boolean
}

/** Whether a success that lacks its form still stands for the server's. */
export async function isRewritten(response: Response, sent: Sent): Promise<boolean> {
  const isRead = /^(GET|HEAD)$/i.test(sent.init.method ?? "GET")
  if (!hasProbe(sent.form, isRead) || isPage(response)) return false
  if (isFromMock(response, isRead)) return true
  const isEmpty = response.status === 204
  const methodAfterWrite = isEmpty ? "HEAD" : "POST"
  const answer = await probeWithRetries(isRead ? "GET" : methodAfterWrite, sent)
  if (isRefused(answer, response)) return true
  if (!answer?.ok) return false
  if (isEmpty !== (answer.status === 204)) return true
  if (isRead || isProblem(response) || sent.strictWrites) return false
  // A browser can have turned the write into a read.
  if (response.redirected) return false
  // A route that hides the refusals of writes can still store them. Unlike a catch-all, it refuses
  // this read.
  if (!isRefused(await probeWithRetries("GET", sent), response)) return false
  if (!hasWarned) console.warn(WARNING)
  hasWarned = true
  return true
}

/** A route can hide the status of a refusal, and still pass on its content type. */
function isRefused(answer: Response | undefined, success: Response): boolean {
  if (!answer) return false
  return answer.ok ? isProblem(answer) && !isProblem(success) : answer.status >= 400
}

function isProblem({ headers }: Response): boolean {
  return headers.get("content-type")?.includes("problem+json") ?? false
}

/** Other routes can act on an empty POST. */
function hasProbe(form: Form, isRead: boolean): boolean {
  if (typeof form === "object") return !isRead && OPTIONAL_RESULTS.includes(form.member ?? "")
  return ["content", "receipt", "no content"].includes(form)
}

/** A web page, or a page of messages in answer to a write. */
export function isPage({ status, headers }: Pick<Response, "status" | "headers">): boolean {
  if (status !== 200) return false
  if (headers.has(STREAM_UP_TO_DATE_HEADER)) return true
  // The server sends this policy only with stored content.
  const isContent = headers.get("content-security-policy") === "sandbox"
  if (isContent && headers.has(STREAM_OFFSET_HEADER)) return true
  const isHtml = /^text\/html/.test(headers.get("content-type") ?? "")
  return isHtml && Number(headers.get("content-length") ?? Infinity) >= MIN_PAGE_BYTES
}

/** The application has made it, and would answer a probe in the same way. */
function isFromMock({ url, headers }: Response, isRead: boolean): boolean {
  if (url || headers.has("date") || headers.has("etag")) return false
  if (!isRead && !headers.has("content-length")) return true
  const type = headers.get("content-type")
  return !type || type.startsWith("text/plain") || headers.has(STREAM_OFFSET_HEADER)
}

async function probeWithRetries(method: string, sent: Sent): Promise<Response | undefined> {
  for (let retries = 0; ; retries++) {
    const answer = await probe(method, sent).catch(() => undefined)
    if (answer && !INCONCLUSIVE.includes(answer.status)) return answer
    if (retries === MAX_RETRIES) return undefined
    const asked = Number.parseInt(answer?.headers.get("retry-after") ?? "", 10)
    const seconds = asked >= 0 ? asked : 2 ** retries
    await sleep(Math.min(1000 * seconds, MAX_RETRY_AFTER_MS), sent.init.signal ?? undefined)
  }
}

async function probe(method: string, sent: Sent): Promise<Response> {
  const { fetch, url, route, init, timeoutMs } = sent
  const target = new URL(url.href)
  if (method === "GET") {
    // These routes ignore the query.
    if (/ (\/-\/|subscription)/.test(route)) target.pathname += "/hw-probe"
    for (const name of ["offset", "incarnation", "bytes"]) target.searchParams.set(name, ",")
  }
  const headers = new Headers()
  new Headers(init.headers).forEach((value, name) => {
    if (!HEADER_OF_WRITE.test(name)) headers.set(name, value)
  })
  const controller = childController(init.signal)
  const { signal } = controller
  const request = { ...init, method, headers, signal, body: undefined }
  const timer = setTimeout(() => controller.abort(), timeoutMs)
  try {
    return await unlessAborted(new Redirects(fetch, target, request).send(), signal)
  } finally {
    clearTimeout(timer)
    controller.abort()
  }
}
