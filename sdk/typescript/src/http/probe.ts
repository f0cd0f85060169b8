/**
 * Tells a success that a proxy has rewritten from that of a catch-all. A probe is a request to the
 * same URL that changes nothing: the server refuses it, and a catch-all answers as before.
 */

import { STREAM_OFFSET_HEADER, STREAM_UP_TO_DATE_HEADER } from "@durable-streams/client"
import { parseJson, utf8 } from "../codec.js"
import { childController, sleep, unlessAborted } from "../signals.js"
import { changesSettings, contradicts, type Form, isReceiptLikeRead } from "./forms.js"
import { type Fetch, type Init, Redirects } from "./redirects.js"
import { MAX_RETRY_AFTER_MS } from "./retry.js"

/** Web frameworks also call an empty body or `OK` HTML. */
const MIN_PAGE_BYTES = 3
/** A refusal of the server has this text within its first `BODY_BYTES`. */
const PROBLEM_TYPE = /urn:headwater:error:(\w*)/
const BODY_BYTES = 1024
/** A busy gateway sends these, whatever is behind it. */
const INCONCLUSIVE = [408, 429, 503, 504]
/** Without `Retry-After`, they wait 1, 2, 4 and 8 s. */
const MAX_RETRIES = 4
/** The server refuses `Producer-Id` alone, also if a route has given the probe a body. */
const HEADER_OF_WRITE = /^(content|if|stream|producer(?!-id))-/
const ZERO_OFFSET = /^[0_]{20,}$/
/** The JSON of acknowledgements, subscriptions, buckets and limits, which few callers need. */
const OPTIONAL_RESULTS = ["next_wake", "lease_ttl_ms", "bucket_id"]
/** The server refuses a probe with the method of these writes. A snapshot can have any body. */
const HAS_METHOD_PROBE = /^(PUT|PATCH) (stream$|stream\/attrs$|subscription$|\/-\/limits\/)/
/** The PUT of an existing stream ignores its body, but not its TTL. */
const INVALID_HEADERS = { "content-type": "application/json", "stream-ttl": "," }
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

interface Answer {
  status: number
  /** A route can hide the status of a refusal, and still pass on its content type or body. */
  isProblem: boolean
}

/** Whether a success that lacks its form still stands for the server's. */
export async function isRewritten(
  response: Response,
  readBody: () => Promise<Uint8Array>,
  sent: Sent,
): Promise<boolean> {
  const isRead = isOfRead(sent.init)
  if (!hasProbe(sent.form, isRead) || isPage(response)) return false
  if (!isRead && isHiddenRefusal(response, await readBody())) return false
  return isFromMock(response, isRead) || probesConfirm(response, sent)
}

/** Whether a success that has its form is the answer to a read, which a route has sent instead. */
export async function hasArrivedAsRead(
  response: Response,
  result: unknown,
  sent: Sent,
): Promise<boolean> {
  if (!canBeOfRead(response, result, sent) || isFromMock(response, false)) return false
  return !(await probesConfirm(response, sent))
}

function canBeOfRead(response: Response, result: unknown, sent: Sent): boolean {
  const { route, init, form } = sent
  if (isReceiptLikeRead(route, response)) {
    // A route that drops `Producer-Seq` sends that too, but without the offset of an empty stream.
    const isEmpty = ZERO_OFFSET.test(response.headers.get(STREAM_OFFSET_HEADER) ?? "")
    return form === "receipt" && (isEmpty || sent.strictWrites === true)
  }
  // `Redirects` has checked the method after a redirect.
  if (response.status !== 200 || response.redirected || !changesSettings(route)) return false
  try {
    return init.body !== undefined && contradicts(parseJson(init.body), result)
  } catch {
    return true
  }
}

async function probesConfirm(response: Response, sent: Sent): Promise<boolean> {
  const isRead = isOfRead(sent.init)
  const hasProblemType = isProblem(response)
  const isEmpty = response.status === 204
  const methodAfterWrite = isEmpty ? "HEAD" : "POST"
  const answer = await (isRead
    ? ask("GET", invalid(sent), sent)
    : ask(methodAfterWrite, sent.url, sent))
  if (!answer) return false
  if (answer.status >= 400 || (answer.isProblem && !hasProblemType)) return true
  if (isEmpty !== (answer.status === 204)) return true
  if (isRead || hasProblemType || sent.strictWrites) return false
  // A read gets no other status.
  if (response.status === 200 && !(await keepsMethod(sent, response.redirected))) return false
  // A route that hides the refusals of writes can still store them.
  if (!hasWarned) console.warn(WARNING)
  hasWarned = true
  return true
}

/** A route or a browser that follows a redirect can have turned the write into a read. */
async function keepsMethod(sent: Sent, isRedirected: boolean): Promise<boolean> {
  const post = await ask("POST", invalid(sent), sent)
  if (!post) return false
  // The server refuses that query only in a read. The route itself may not know that path.
  if (!isRefused(post) || (post.status === 404 && !post.isProblem)) return true
  // After a 301, `fetch` changes only a POST. The first probe was a read, so the resource exists.
  const [method = ""] = sent.route.split(" ")
  if (!HAS_METHOD_PROBE.test(sent.route)) return method === "PUT" && !isRedirected
  const answer = await ask(method, sent.url, sent)
  return answer !== undefined && isRefused(answer)
}

const isRefused = ({ status, isProblem }: Answer) => status >= 400 || isProblem

/** The receipt of a stream can have the content type of refusals, but has no body. */
function isHiddenRefusal(response: Response, body: Uint8Array): boolean {
  const isReceipt = body.length === 0 && response.headers.has(STREAM_OFFSET_HEADER)
  return isProblem(response, body) && !isReceipt
}

function isProblem({ headers }: Response, body?: Uint8Array): boolean {
  if (headers.get("content-type")?.includes("problem+json")) return true
  return errorCodeIn(body) !== undefined
}

/** The code of the server's refusal, also if a route has wrapped that in its own JSON. */
export function errorCodeIn(body?: Uint8Array): string | undefined {
  return PROBLEM_TYPE.exec(String.fromCharCode(...(body?.subarray(0, BODY_BYTES) ?? [])))?.[1]
}

const isOfRead = ({ method = "GET" }: Init) => /^(GET|HEAD)$/i.test(method)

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
  if (headers.has(STREAM_OFFSET_HEADER)) return isContent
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

/** A URL of the same resource that the server refuses, also in a read. */
function invalid({ url, route }: Sent): URL {
  const target = new URL(url.href)
  // These routes ignore the query.
  if (/ (\/-\/|subscription)/.test(route)) target.pathname += "/hw-probe"
  for (const name of ["offset", "incarnation", "bytes"]) target.searchParams.set(name, ",")
  return target
}

/** Sends a probe, with retries. Returns nothing if it gets neither a success nor a refusal. */
async function ask(method: string, url: URL, sent: Sent): Promise<Answer | undefined> {
  for (let retries = 0; ; retries++) {
    const answer = await probe(method, url, sent).catch(() => undefined)
    if (answer && !INCONCLUSIVE.includes(answer.status)) {
      return answer.status >= 300 && answer.status < 400 ? undefined : answer
    }
    if (retries === MAX_RETRIES) return undefined
    const asked = Number.parseInt(answer?.headers.get("retry-after") ?? "", 10)
    const seconds = asked >= 0 ? asked : 2 ** retries
    await sleep(Math.min(1000 * seconds, MAX_RETRY_AFTER_MS), sent.init.signal ?? undefined)
  }
}

async function probe(method: string, url: URL, { fetch, init, timeoutMs }: Sent) {
  const hasBody = method === "PUT" || method === "PATCH"
  const headers = new Headers(hasBody ? INVALID_HEADERS : {})
  new Headers(init.headers).forEach((value, name) => {
    if (!HEADER_OF_WRITE.test(name)) headers.set(name, value)
  })
  const controller = childController(init.signal)
  const { signal } = controller
  const request = { ...init, method, headers, signal, body: hasBody ? utf8("?") : undefined }
  const timer = setTimeout(() => controller.abort(), timeoutMs)
  try {
    const answer = await unlessAborted(new Redirects(fetch, url, request).send(), signal)
    // The body of a read can be any content, so the probe's cannot be compared with it.
    const start = isOfRead(init) ? undefined : await unlessAborted(firstChunk(answer), signal)
    return { status: answer.status, headers: answer.headers, isProblem: isProblem(answer, start) }
  } finally {
    clearTimeout(timer)
    controller.abort()
  }
}

async function firstChunk(response: Response): Promise<Uint8Array | undefined> {
  if (!response.body?.getReader) return new Uint8Array(await response.arrayBuffer())
  return (await response.body.getReader().read()).value
}
