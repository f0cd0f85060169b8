/** The route of a request, and the forms of the routes that each page needs. See `forms.ts`. */

import type { Bytes } from "../frames.js"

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

const STREAM_FORMS: [RegExp, Form][] = [
  [/^(PUT|POST) stream$/, "no result"],
  [/^(GET|HEAD) stream(\/bootstrap|\/snapshot(\/.+)?)?$/, "content"],
  [/^POST \/-\/append(\/|$)/, { members: ["results"] }],
  [/^POST stream\/append-batch$/, { members: ["0"], or: 204 }],
  [/^(POST \/-\/read|GET \/-\/changes)(\/|$)/, { members: ["streams"], or: "content" }],
  [/^DELETE (stream|bucket|subscription|\/-\/(keys|limits)\/)/, "no result"],
  [/^PUT (stream\/(attrs|snapshot|retention)|\/-\/retention-rule\/)/, "no result"],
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

export function streamFormOf(route: string): Form | undefined {
  return STREAM_FORMS.find(([pattern]) => pattern.test(route))?.[1]
}

export const isWrite = (route: string): boolean => !/^(GET |HEAD |POST \/-\/read(\/|$))/.test(route)
