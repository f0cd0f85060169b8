/** Tells the server's success from a foreign one, by the response alone. */

import { ForeignResponse } from "../errors.js"
import type { Bytes } from "../frames.js"
import { PRODUCER_SEQ_HEADER, STREAM_OFFSET_HEADER, STREAM_UP_TO_DATE_HEADER } from "../headers.js"
import { incarnationOf } from "../pin.js"
import { type Form, isWrite, type JsonForm } from "./forms.js"
import { type Incoming, keepBody, parseComplete } from "./incoming.js"

/** Web frameworks also call an empty body or `OK` HTML. */
const MIN_PAGE_BYTES = 3
/** A refusal of the server has this text within its first `BODY_BYTES`. */
const PROBLEM_TYPE = /urn:headwater:error:(\w*)/
const BODY_BYTES = 1024
const ZERO_OFFSET = /^[0_]{20,}$/
export const ANSWER_TO_GET = "is that to a GET, not to the write"

/** What a response has to fit. */
export interface Call {
  route: string
  form: Form
  /** The application gets the response as it is. */
  isRaw?: boolean
  hasProducer?: boolean
  body?: Bytes
}

/** Throws unless a success can be the server's. */
export async function requireOwnSuccess(incoming: Incoming, call: Call): Promise<void> {
  const fault = await (isWrite(call.route) ? faultOfWrite : faultOfRead)(incoming, call)
  if (!fault) return
  // A cancellation or a broken connection takes precedence.
  const { value } = await incoming.chunks.next()
  const code = errorCodeIn(incoming.whole?.bytes ?? (value || undefined))
  throw new ForeignResponse(code ? `hides the server's refusal ${code}` : fault, incoming.status)
}

async function faultOfWrite(incoming: Incoming, call: Call): Promise<string | undefined> {
  const { status, headers } = incoming
  const { route, form } = call
  if (form === "any") return undefined
  if (status === 200 && headers.has(STREAM_UP_TO_DATE_HEADER)) return ANSWER_TO_GET
  const body = await keepBody(incoming)
  if (typeof form === "object" && body.length > 0 && !(await jsonMismatch(form, incoming))) {
    const { json } = incoming.whole ?? {}
    if (PROBLEM_TYPE.test(Object(json).type)) return describe(incoming)
    return call.body && form.contradicts?.(call.body, json) ? ANSWER_TO_GET : undefined
  }
  const isOfStream = headers.has(STREAM_OFFSET_HEADER) || incarnationOf(headers) !== undefined
  // A stream can have the content type of refusals.
  const isRefusal = body.length > 0 ? isProblem(incoming, body) : isProblem(incoming) && !isOfStream
  if (isRefusal) return describe(incoming)
  if (form === "not a page") return isPage(incoming) ? describe(incoming) : undefined
  if (typeof form === "object" && form.or !== "no result") {
    return status === form.or ? undefined : describe(incoming)
  }
  if (!isOfStream) {
    return [201, 204].includes(status) && body.length === 0 ? undefined : describe(incoming)
  }
  if (route !== "POST stream" || status !== 200) return undefined
  if (call.hasProducer && !headers.has(PRODUCER_SEQ_HEADER)) return `has no ${PRODUCER_SEQ_HEADER}`
  const isStillEmpty =
    call.body?.length && ZERO_OFFSET.test(headers.get(STREAM_OFFSET_HEADER) ?? "")
  return isStillEmpty ? ANSWER_TO_GET : undefined
}

async function faultOfRead(incoming: Incoming, call: Call): Promise<string | undefined> {
  const { route, form, isRaw } = call
  const mismatch = await readMismatch(form, incoming)
  if (!mismatch) return undefined
  // `head` checks its offset itself.
  const needsForm = !isRaw && !route.startsWith("HEAD ")
  if (needsForm || isPage(incoming)) return mismatch
  const body =
    form === "content" && !hasType(incoming, "json") ? undefined : await keepBody(incoming)
  return isProblem(incoming, body) ? mismatch : undefined
}

/** How the success of a read differs from the server's, if it does. Content stays unread. */
async function readMismatch(form: Form, incoming: Incoming): Promise<string | undefined> {
  const { headers } = incoming
  const hasOffset = headers.has(STREAM_OFFSET_HEADER)
  const isContent =
    hasOffset || headers.has(STREAM_UP_TO_DATE_HEADER) || hasType(incoming, "text/event-stream")
  if (typeof form === "object") {
    return form.or === "content" && isContent ? undefined : jsonMismatch(form, incoming)
  }
  if (form === "not a page") {
    return hasOffset || !hasType(incoming, "text/html") ? undefined : describe(incoming)
  }
  return form === "any" || isContent ? undefined : describe(incoming)
}

async function jsonMismatch({ members }: JsonForm, incoming: Incoming) {
  if (hasType(incoming, "text/html") || isProblem(incoming)) return describe(incoming)
  const bytes = await keepBody(incoming)
  try {
    incoming.whole = { bytes, json: parseComplete(bytes) }
  } catch (error) {
    if (hasType(incoming, "json")) throw error
    return describe(incoming)
  }
  const { json } = incoming.whole
  const fits = members?.some((member) => member in Object(json)) ?? !Array.isArray(json)
  return fits ? undefined : "has other JSON than this route"
}

type Head = Pick<Response, "status" | "headers">

const hasType = ({ headers }: Head, type: string): boolean =>
  Boolean(headers.get("content-type")?.includes(type))

const describe = ({ status, headers }: Head): string =>
  `is a ${status} with ${headers.get("content-type") ?? "no content type"}`

function isPage(head: Head): boolean {
  const { status, headers } = head
  const isHtml = status === 200 && hasType(head, "text/html") && !headers.has(STREAM_OFFSET_HEADER)
  return isHtml && Number(headers.get("content-length") ?? Infinity) >= MIN_PAGE_BYTES
}

/** A route can hide the status of a refusal, and still pass on its content type or body. */
export function isProblem(head: Head, body?: Uint8Array): boolean {
  return hasType(head, "problem+json") || errorCodeIn(body) !== undefined
}

/** The code of the server's refusal, even if a route has wrapped that in its own JSON. */
function errorCodeIn(body?: Uint8Array): string | undefined {
  return PROBLEM_TYPE.exec(String.fromCharCode(...(body?.subarray(0, BODY_BYTES) ?? [])))?.[1]
}
