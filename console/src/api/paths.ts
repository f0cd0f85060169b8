/** The paths of the server. All are percent-encoded, and safe between a shell's single quotes. */

/** The bucket of the streams under `/v1/stream`. */
export const NO_BUCKET = ""

export const BASE_PATH = "/v1/stream"

export interface StreamName {
  bucket: string
  id: string
}

export const encode = (segment: string): string =>
  encodeURIComponent(segment).replaceAll("'", "%27")

export const bucketPath = (bucket: string): string => (bucket ? `/${encode(bucket)}` : BASE_PATH)

export const listingPath = (bucket: string): string =>
  bucket ? `${bucketPath(bucket)}/streams` : "/-/streams"

export const usagePath = (bucket: string): string => `/-/usage/${encode(bucket)}`

export const limitsPath = (bucket: string): string => `/-/limits/${encode(bucket)}`

export const streamPath = ({ bucket, id }: StreamName): string =>
  `${bucketPath(bucket)}/${bucket ? encode(id) : id.split("/").map(encode).join("/")}`

export const resourcePath = (name: StreamName, resource: string): string =>
  `${streamPath(name)}${name.bucket ? "" : "/~"}/${resource}`

export const subscriptionsPath = (bucket: string): string =>
  bucket ? `/-/subscriptions/${encode(bucket)}` : `${BASE_PATH}/__ds/subscriptions`

export const subscriptionPath = (bucket: string, id: string): string =>
  `${subscriptionsPath(bucket)}/${encode(id)}`

/** Browsers resolve the segments `.` and `..`, so such a path would name something else. */
export const hasDotSegment = (path: string): boolean => /\/\.\.?(\/|\?|$)/.test(path)

export function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

/** Parses the path of a bucket or a stream. For a bucket, `id` is empty. */
export function parsePath(path: string): StreamName {
  const [, bucket = "", id = ""] = /^\/(?:ds\/)?(v1\/stream|[^/]*)(?:\/(.*))?$/s.exec(path) ?? []
  return { bucket: bucket === "v1/stream" ? NO_BUCKET : decode(bucket), id: decode(id) }
}

export const bucketLabel = (bucket: string): string => bucket || BASE_PATH

export const offsetText = (offset: number): string => String(offset).padStart(20, "0")
