/** The form of each route's success, which tells the server's response from a foreign one. */

import { STREAM_OFFSET_HEADER, STREAM_UP_TO_DATE_HEADER } from "@durable-streams/client"
import { parseJson } from "../codec.js"

export type Form =
  /** The status 202. */
  | "accepted"
  /** The status 204. */
  | "no content"
  /** An offset without messages, for a write to a stream. */
  | "receipt"
  /** Ursula's bare 201, or a receipt: the official servers have no buckets, and create a stream. */
  | "new bucket"
  /** Messages or a snapshot, which can have any content type. */
  | "content"
  | "not a page"
  | "any"
  /** JSON with one of these members. `or` is another form that the route can have. */
  | { members?: string[]; or?: Form }

const ZERO_OFFSET = /^[0_]{20,}$/
/** The writes whose JSON no method needs. */
const OPTIONAL_RESULT =
  /^((PUT|PATCH) (bucket$|subscription$|\/-\/limits\/)|POST subscription\/(ack|callback)$)/

/** The first match counts. sdk/python has the same routes. */
const FORMS: [RegExp, Form][] = [
  [/^(PUT|POST) stream$/, "receipt"],
  [/^(GET|HEAD) stream(\/bootstrap|\/snapshot(\/.+)?)?$/, "content"],
  [/^POST \/-\/append(\/|$)/, { members: ["results"] }],
  [/^POST stream\/append-batch$/, { members: ["0"], or: "no content" }],
  [/^(POST \/-\/read|GET \/-\/changes)(\/|$)/, { members: ["streams"], or: "content" }],
  [/^DELETE (stream|bucket|subscription|\/-\/(keys|limits)\/)/, "no content"],
  [/^PUT (stream\/(attrs|snapshot|retention)|\/-\/retention-rule\/)/, "no content"],
  [/^POST subscription\/(seek|streams|release)$/, "no content"],
  [/^POST subscription\/claim$/, { members: ["wake_id", "streams"] }],
  [/^POST subscription\/(ack|callback)$/, { members: ["next_wake"] }],
  [/^(GET|PUT|PATCH) subscription$/, { members: ["lease_ttl_ms", "wake_stream", "streams"] }],
  [/^GET subscriptions$/, { members: ["subscriptions"] }],
  [/^GET stream\/attrs$/, {}],
  [/^GET stream\/info$/, { members: ["tail_offset"] }],
  [/^PUT bucket$/, { members: ["bucket_id"], or: "new bucket" }],
  [/^GET (bucket|\/-)\/streams$/, { members: ["streams"] }],
  [/^GET \/-\/buckets$/, { members: ["buckets"] }],
  [/^(GET|PUT|PATCH) \/-\/limits\//, { members: ["bucket_id"] }],
  [/^(GET \/-\/keys|POST \/-\/webhook-keys)$/, { members: ["keys"] }],
  [/^POST \/-\/keys$/, { members: ["key_id", "token"] }],
  [/^POST \/-\/links$/, { members: ["url", "token", "expires_at_ms"] }],
  [/^POST \/-\/purge$/, { members: ["requested_at_ms"], or: "accepted" }],
  [/^GET \/-\/purge$/, { members: ["requested"] }],
  [/^GET \/-\/me$/, { members: ["scopes"] }],
  [/^GET \/-\/stats$/, { members: ["started_at_ms"] }],
  [/^GET \/-\/refusals$/, { members: ["refusals"] }],
  [/^GET \/-\/audit-log$/, { members: ["records"] }],
  [/^GET \/-\/usage\//, { members: ["stored_bytes"] }],
  [/^GET \/-\/(top|purge\/forks)$/, { members: ["streams"] }],
  [/^GET stream\/forks$/, { members: ["forks"] }],
  [/^GET stream\/producers$/, { members: ["producers"] }],
  [/^GET stream\/boundary$/, { members: ["offset"] }],
  [/^(GET|HEAD) \/($|-\/(console|app)(\/|$))/, "any"],
]

/** The beginnings of paths that have names in them. The first match counts. */
const RESOURCES: [RegExp, string][] = [
  [/^\/(-\/subscriptions\/[^/]+|v1\/stream\/__ds\/subscriptions)\/[^/]+/, "subscription"],
  [/^\/(-\/subscriptions\/[^/]+|v1\/stream\/__ds\/subscriptions)$/, "subscriptions"],
  [/^\/v1\/stream\/(?!__ds\/).+?(\/~(?=\/)|$)/, "stream"],
  [/^(\/ds)?\/[^/]{4,}(?=(\/streams)?$)/, "bucket"],
  [/^(\/ds)?\/[^/]{4,}\/[^/]+/, "stream"],
]

/** A request without its names, such as `PUT stream/attrs`. */
export function routeOf(method: string, path: string): string {
  const resource = RESOURCES.find(([pattern]) => pattern.test(path))
  return `${method.toUpperCase()} ${resource ? path.replace(...resource) : path}`
}

export function formOf(route: string): Form {
  return FORMS.find(([pattern]) => pattern.test(route))?.[1] ?? "not a page"
}

/** Whether the server answers a GET of the same URL in the same form as this write. */
export function isAnsweredLikeGet(route: string): boolean {
  return changesSettings(route) || /^POST \/-\/(split|purge)$/.test(route)
}

/** Whether the result of this write repeats the values of its JSON. */
function changesSettings(route: string): boolean {
  return /^(PUT|PATCH) (subscription$|\/-\/limits\/)/.test(route)
}

/** Whether a write is of use without JSON. Other routes could also act on a probe. */
export function needsNoJson(route: string, form: Form): boolean {
  return form === "receipt" || form === "no content" || OPTIONAL_RESULT.test(route)
}

/** Whether a success has the form of a write, but suggests that `sent` has had no effect. */
export function showsNoEffect(
  route: string,
  sent: Uint8Array | undefined,
  { status, headers, redirected }: Response,
  result: unknown,
  isStrict = false,
): boolean {
  if (status !== 200 || headers.has("producer-seq")) return false
  if (route === "POST stream") {
    return isStrict || ZERO_OFFSET.test(headers.get(STREAM_OFFSET_HEADER) ?? "")
  }
  // `Redirects` has checked the method after a redirect.
  if (redirected || !sent || !changesSettings(route)) return false
  try {
    return contradicts(parseJson(sent), result)
  } catch {
    return true
  }
}

/** Whether a result has another value than the write has set. Lists have another form there. */
function contradicts(sent: unknown, result: unknown): boolean {
  if (result === undefined || Array.isArray(sent)) return false
  if (!isObject(sent) || !isObject(result)) return sent !== result
  return Object.entries(sent).some(([name, value]) => contradicts(value, result[name]))
}

const isObject = (value: unknown): value is Record<string, unknown> => Object(value) === value

/** Whether a success has the form, as far as its status and headers show. */
export function headFits(
  form: Form,
  { status, headers }: Pick<Response, "status" | "headers">,
): boolean {
  const type = headers.get("content-type") ?? ""
  const hasOffset = headers.has(STREAM_OFFSET_HEADER)
  const isUpToDate = headers.has(STREAM_UP_TO_DATE_HEADER)
  switch (form) {
    case "accepted":
      return status === 202
    case "no content":
      return status === 204
    case "new bucket":
      return (status === 201 && !type) || headFits("receipt", { status, headers })
    case "receipt":
      if ((status === 200 && isUpToDate) || type.includes("problem+json")) return false
      // The official server's answer to a duplicate has no offset.
      return hasOffset || headers.has("producer-seq")
    case "content":
      return hasOffset || isUpToDate || type.startsWith("text/event-stream")
    case "not a page":
      return hasOffset || !type.startsWith("text/html")
    case "any":
      return true
    default:
      return !type.startsWith("text/html") && !type.includes("problem+json")
  }
}
