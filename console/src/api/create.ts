import type { RequestOptions } from "headwater-client"
import { hasCode, request } from "./session"

/** Creates a stream or a fork. A plain `PUT` would also succeed if a like one has the name. */
export async function createStream(path: string, headers: RequestOptions["headers"]) {
  try {
    await request(path, { method: "PUT", headers: { ...headers, "if-none-match": "*" } })
  } catch (error) {
    const exists = hasCode(error, "PRECONDITION_FAILED") || hasCode(error, "STREAM_EXISTS")
    throw exists ? new Error("A stream with this name exists already.") : error
  }
}
