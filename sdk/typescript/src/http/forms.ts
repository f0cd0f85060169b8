/** The form of each route's success, which tells the server's response from a foreign one. */

import { parseJson } from "../codec.js"
import type { Bytes } from "../frames.js"
import { isObject } from "../kinds.js"
import { type Form, streamFormOf } from "./routes.js"

export { type Form, isWrite, routeOf } from "./routes.js"

const UNUSED_DESTINATION: Record<string, string> = {
  webhook: "wake_stream",
  "pull-wake": "webhook",
}

/** The first match counts, after those of `routes.ts`. Python and Rust have the same routes. */
const FORMS: [RegExp, Form][] = [
  [/^POST subscription\/(seek|streams)$/, "no result"],
  [/^POST subscription\/release$/, { members: ["results"], or: "no result" }],
  [/^POST subscription\/claim$/, { members: ["wake_id", "wakes"] }],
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

export function formOf(route: string): Form {
  const form =
    streamFormOf(route) ?? FORMS.find(([pattern]) => pattern.test(route))?.[1] ?? "not a page"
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
