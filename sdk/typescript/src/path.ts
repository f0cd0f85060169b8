const BASE_SURFACE = /^\/?v1\/stream(\/.+)$/s
const BUCKET_SURFACES = /^\/?(?:ds\/)?([^/]{4,}\/[^/]+)$/

/** The forms of a stream's path. */
export interface StreamPath {
  /** Percent-encoded, for URLs. */
  encoded: string
  /** What comes before `/bootstrap`, `/snapshot` and the other resources. */
  resources: string
  /** The name in signed links, which is the same on root and `/ds`. */
  name: string
  /** What follows `/-/read` and `/-/append`: `/demo`, or nothing for `/v1/stream`. */
  scope: string
  /** The name in the bodies of these requests. */
  id: string
}

/** Refuses a value such as `undefined`, whose text would be one name for all such callers. */
export function textOfName(name: unknown, meaning = "a name"): string {
  if (typeof name === "string") return name
  const text = String(name)
  const isNumber = Number.isFinite(name) || typeof name === "bigint"
  if (isNumber || (typeof name === "object" && name && !text.startsWith("[object "))) return text
  throw new TypeError(`${meaning} must be a string, not ${text}`)
}

/** Refuses names that would make a URL address another resource. */
export function encodeSegment(given: string): string {
  const name = textOfName(given)
  if (/^\.{0,2}$|^~$|\//.test(name)) throw new TypeError(`invalid name ${JSON.stringify(name)}`)
  return encodeURIComponent(name)
}

export function parsePath(path: string): StreamPath {
  const name = (BASE_SURFACE.exec(path) ?? BUCKET_SURFACES.exec(path))?.[1]
  if (!name) throw new TypeError(`${JSON.stringify(path)} is not the path of a stream`)
  const encoded = `/${path.replace(/^\//, "").split("/").map(encodeSegment).join("/")}`
  const bucket = name.slice(0, name.indexOf("/"))
  const scope = bucket && `/${encodeSegment(bucket)}`
  const id = name.slice(bucket.length + 1)
  return { encoded, resources: bucket ? encoded : `${encoded}/~`, name, scope, id }
}
