/** The form of each route's success, which tells the server's response from a foreign one. */

import { parseJson } from "../codec.js"
import type { Bytes } from "../frames.js"
import { isObject } from "../kinds.js"

export type Form =
  /** A write that needs only the confirmation that `foreign.ts` describes. */
  | "no result"
  /** Messages or a snapshot, which can have any content type. */
  | "content"
  | "not a page"
  | "any"
  | JsonForm

/** JSON with one of these members. `or` is another form or status that the route can have. */
export type JsonForm = {
  members?: string[]
  or?: "no result" | "content" | 202 | 204
  /** Whether a result cannot follow from the write with this body. */
  contradicts?: (body: Bytes, result: unknown) => boolean
}

/** The beginnings of paths that have names in them. The first match counts. */
const RESOURCES: [RegExp, string][] = [
  [/^\/(-\/subscriptions\/[^/]+|v1\/stream\/__ds\/subscriptions)\/[^/]+/, "subscription"],
  [/^\/(-\/subscriptions\/[^/]+|v1\/stream\/__ds\/subscriptions)$/, "subscriptions"],
  [/^\/v1\/stream\/(?!__ds\/).+?(\/~(?=\/)|$)/, "stream"],
  [/^(\/ds)?\/[^/]{4,}(?=(\/streams)?$)/, "bucket"],
  [/^(\/ds)?\/[^/]{4,}\/[^/]+/, "stream"],
]

const UNUSED_DESTINATION: Record<string, string> = {
  webhook: "wake_stream",
  "pull-wake": "webhook",
}

/** The first match counts. Python and Rust have the same routes. */
const FORMS: [RegExp, Form][] = [
  [/^(PUT|POST) stream$/, "no result"],
  [/^(GET|HEAD) stream(\/bootstrap|\/snapshot(\/.+)?)?$/, "content"],
  [/^POST \/-\/append(\/|$)/, { members: ["results"] }],
  [/^POST stream\/append-batch$/, { members: ["0"], or: 204 }],
  [/^(POST \/-\/read|GET \/-\/changes)(\/|$)/, { members: ["streams"], or: "content" }],
  [/^DELETE (stream|bucket|subscription|\/-\/(keys|limits)\/)/, "no result"],
  [/^PUT (stream\/(attrs|snapshot|retention)|\/-\/retention-rule\/)/, "no result"],
  [/^PATCH stream\/attrs$/, "no result"],
  [/^POST subscription\/(seek|streams)$/, "no result"],
  [/^POST subscription\/release$/, { members: ["results"], or: "no result" }],
  [/^POST subscription\/claim$/, { members: ["wake_id", "wakes"] }],
  [/^POST \/-\/pools\//, { members: ["wakes"] }],
  [/^POST subscription\/ack$/, { members: ["next_wake", "results"], or: "no result" }],
  [/^POST subscription\/callback$/, { members: ["next_wake"], or: "no result" }],
  [
    /^(GET|PUT|PATCH) subscription$/,
    { members: ["lease_ttl_ms", "wake_stream", "streams"], or: "no result" },
  ],
  [/^GET subscriptions$/, { members: ["subscriptions"] }],
  [/^GET stream\/attrs$/, {}],
  [/^GET stream\/info$/, { members: ["tail_offset"] }],
  [/^PUT bucket$/, { members: ["bucket_id"], or: "no result" }],
  [/^GET (bucket|\/-)\/streams$/, { members: ["streams"] }],
  [/^GET \/-\/buckets$/, { members: ["buckets"] }],
  [/^(GET|PUT|PATCH) \/-\/limits\//, { members: ["bucket_id"], or: "no result" }],
  [/^(GET \/-\/keys|POST \/-\/webhook-keys)$/, { members: ["keys"] }],
  [/^POST \/-\/keys$/, { members: ["key_id", "token"] }],
  [/^POST \/-\/links$/, { members: ["url", "token", "expires_at_ms"] }],
  [/^POST \/-\/purge$/, { members: ["requested_at_ms"], or: 202 }],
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

/** A request without its names, such as `PUT stream/attrs`. */
export function routeOf(method: string, path: string): string {
  const resource = RESOURCES.find(([pattern]) => pattern.test(path))
  return `${method.toUpperCase()} ${resource ? path.replace(...resource) : path}`
}

/** The part of a path that addresses a stream, without a resource such as `/attrs`. */
export function streamPathIn(path: string): string | undefined {
  const [pattern, resource] = RESOURCES.find(([pattern]) => pattern.test(path)) ?? []
  return resource === "stream" ? pattern?.exec(path)?.[0].replace(/\/~$/, "") : undefined
}

export const isWrite = (route: string): boolean => !/^(GET |HEAD |POST \/-\/read(\/|$))/.test(route)

export const isStreamRead = (route: string): boolean => /^(GET|HEAD) stream/.test(route)

export function formOf(route: string): Form {
  const form = FORMS.find(([pattern]) => pattern.test(route))?.[1] ?? "not a page"
  // The result of such a write repeats the values of its JSON.
  const changesSettings = /^(PUT|PATCH) (subscription$|\/-\/limits\/)/.test(route)
  if (!changesSettings || typeof form !== "object") return form
  return { ...form, contradicts: (body, result) => contradicts(route, body, result) }
}

/** Whether the result of a subscription or of limits has another value than the write has set. */
function contradicts(route: string, body: Bytes, result: unknown): boolean {
  let sent: Record<string, unknown>
  try {
    sent = Object(parseJson(body))
  } catch {
    // The server refuses a body that is not JSON.
    return true
  }
  const ignored = ["bucket_id", "defaults", UNUSED_DESTINATION[String(sent.type)]]
  const isSet = ([name, value]: [string, unknown]) =>
    !ignored.includes(name) && !(route.endsWith("subscription") && (value ?? "") === "")
  return differs(Object.fromEntries(Object.entries(sent).filter(isSet)), result)
}

/** A result has lists in another form, and names without slashes at their ends. */
function differs(sent: unknown, got: unknown): boolean {
  if (got === undefined || Array.isArray(sent)) return false
  if (isObject(sent) && isObject(got)) {
    return Object.entries(sent).some(([name, value]) => differs(value, Reflect.get(got, name)))
  }
  const trimmed = (value: unknown) => String(value).replace(/^\/+|\/+$/g, "")
  return trimmed(sent) !== trimmed(got)
}
