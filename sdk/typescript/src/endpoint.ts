import { STREAM_OFFSET_HEADER } from "@durable-streams/client"
import type { Codec } from "./codec.js"
import type { Connection } from "./connection.js"
import type { StreamPath } from "./path.js"

/** What requests to one stream need. */
export interface Endpoint<T> {
  connection: Connection
  path: StreamPath
  codec: Codec<T>
}

export function nextOffset(headers: Headers): string {
  const offset = headers.get(STREAM_OFFSET_HEADER)
  if (!offset) throw new Error(`the response has no ${STREAM_OFFSET_HEADER}: check the URL`)
  return offset
}
