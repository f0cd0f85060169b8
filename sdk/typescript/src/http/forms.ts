/** The form of each route's success, which tells the server's response from a foreign one. */

import { STREAM_OFFSET_HEADER, STREAM_UP_TO_DATE_HEADER } from "@durable-streams/client"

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
  /** JSON with this member. `or` is another form that the route can have. */
  | { member?: string; or?: Form }

/** The first match counts. sdk/python has the same table. */
const FORMS: [RegExp, Form][] = [
  [/^(PUT|POST) stream$/, "receipt"],
  [/^(GET|HEAD) stream(\/bootstrap|\/snapshot(\/.+)?)?$/, "content"],
  [/^POST \/-\/append(\/|$)/, { member: "results" }],
  [/^POST stream\/append-batch$/, { member: "0", or: "no content" }],
  [/^(POST \/-\/read|GET \/-\/changes)(\/|$)/, { member: "streams", or: "content" }],
  [/^DELETE (stream|bucket|subscription|\/-\/(keys|limits)\/)/, "no content"],
  [/^PUT (stream\/(attrs|snapshot|retention)|\/-\/retention-rule\/)/, "no content"],
  [/^POST subscription\/(seek|streams|release)$/, "no content"],
  [/^POST subscription\/claim$/, { member: "wake_id" }],
  [/^POST subscription\/(ack|callback)$/, { member: "next_wake" }],
  [/^(GET|PUT|PATCH) subscription$/, { member: "lease_ttl_ms" }],
  [/^GET subscriptions$/, { member: "subscriptions" }],
  [/^GET stream\/attrs$/, {}],
  [/^GET stream\/info$/, { member: "tail_offset" }],
  [/^PUT bucket$/, { member: "bucket_id", or: "new bucket" }],
  [/^GET (bucket|\/-)\/streams$/, { member: "streams" }],
  [/^GET \/-\/buckets$/, { member: "buckets" }],
  [/^(GET|PUT|PATCH) \/-\/limits\//, { member: "bucket_id" }],
  [/^(GET \/-\/keys|POST \/-\/webhook-keys)$/, { member: "keys" }],
  [/^POST \/-\/keys$/, { member: "key_id" }],
  [/^POST \/-\/links$/, { member: "expires_at_ms" }],
  [/^POST \/-\/purge$/, { member: "requested_at_ms", or: "accepted" }],
  [/^GET \/-\/purge$/, { member: "requested" }],
  [/^GET \/-\/me$/, { member: "scopes" }],
  [/^GET \/-\/stats$/, { member: "started_at_ms" }],
  [/^GET \/-\/refusals$/, { member: "refusals" }],
  [/^GET \/-\/audit-log$/, { member: "records" }],
  [/^GET \/-\/usage\//, { member: "stored_bytes" }],
  [/^GET \/-\/(top|purge\/forks)$/, { member: "streams" }],
  [/^GET stream\/forks$/, { member: "forks" }],
  [/^GET stream\/producers$/, { member: "producers" }],
  [/^GET stream\/boundary$/, { member: "offset" }],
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
export function changesSettings(route: string): boolean {
  return /^(PUT|PATCH) (subscription$|\/-\/limits\/)/.test(route)
}

/** The server answers a POST with 200 only for a producer. A read has an offset too. */
export function isReceiptLikeRead(route: string, { status, headers }: Response): boolean {
  return route === "POST stream" && status === 200 && !headers.has("producer-seq")
}

/** Whether a result has another value than the write has set. Lists have another form there. */
export function contradicts(sent: unknown, result: unknown): boolean {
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
      return type.includes("json") && !type.includes("problem+json")
  }
}
