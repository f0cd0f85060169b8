import { STREAM_OFFSET_HEADER } from "@durable-streams/client"
import type { Codec } from "./codec.js"
import { ForeignResponse } from "./errors.js"
import type { StreamPath } from "./path.js"
import { Pin } from "./pin.js"
import type { Session } from "./session.js"

/** What requests to one stream need. */
export interface Endpoint<T> {
  connection: Session
  path: StreamPath
  codec: Codec<T>
  /** Without it, a request goes to the stream that has the name at that time. */
  pin?: Pin
}

/** The endpoint for one operation with several requests. */
export function pinned<T>(endpoint: Endpoint<T>): Endpoint<T> {
  return { ...endpoint, pin: endpoint.pin ?? new Pin() }
}

export function nextOffset(headers: Headers): string {
  const offset = headers.get(STREAM_OFFSET_HEADER)
  if (!offset) throw new ForeignResponse(`has no ${STREAM_OFFSET_HEADER}`)
  return offset
}
