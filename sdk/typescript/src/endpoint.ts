import type { Codec } from "./codec.js"
import { ForeignResponse } from "./errors.js"
import { STREAM_OFFSET_HEADER } from "./headers.js"
import { nameStream } from "./http/stream-errors.js"
import type { StreamPath } from "./path.js"
import { Pin, replaced } from "./pin.js"
import type { Session } from "./session.js"

/** What requests to one stream need. */
export interface Endpoint<T> {
  connection: Session
  path: StreamPath
  codec: Codec<T>
  /** Without a pin, a request goes to the stream that has the name at that time. */
  pin?: Pin
}

/** The endpoint for one operation with several requests. Its caller may expect `incarnation`. */
export function pinned<T>(endpoint: Endpoint<T>, incarnation?: string | null): Endpoint<T> {
  const pin = endpoint.pin ?? new Pin()
  if (incarnation && !pin.matches(incarnation)) throw nameStream(replaced(), endpoint.path.name)
  return { ...endpoint, pin }
}

export function nextOffset(headers: Headers): string {
  const offset = headers.get(STREAM_OFFSET_HEADER)
  if (!offset) throw new ForeignResponse(`has no ${STREAM_OFFSET_HEADER}`)
  return offset
}
