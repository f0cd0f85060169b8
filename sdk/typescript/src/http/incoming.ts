/** A successful response, and the ways to read its body. */

import { parseJson } from "../codec.js"
import { ForeignResponse, unreachable } from "../errors.js"
import { type Bytes, concat } from "../frames.js"

export interface Incoming {
  status: number
  headers: Headers
  chunks: AsyncGenerator<Uint8Array, void>
  /** Closes the response, even if `chunks` has not been started. */
  cancel: () => void
  /** The response itself, if its body is not a stream. */
  buffered?: Response
  /** The body, if the check of its form has read it. */
  whole?: { bytes: Bytes; json?: unknown }
  isRedirected?: boolean
  /** The token with which the request was sent. */
  token?: string | null
}

/** Reads the body, and keeps it for the caller. */
export async function keepBody(incoming: Incoming): Promise<Bytes> {
  incoming.whole ??= { bytes: (await readAll(incoming)).body }
  return incoming.whole.bytes
}

export async function readAll({ headers, chunks, whole }: Incoming) {
  if (whole) return { headers, body: whole.bytes }
  const parts = []
  for await (const chunk of chunks) parts.push(chunk)
  return { headers, body: concat(parts) }
}

export async function readJson<T>(incoming: Incoming): Promise<T> {
  if (incoming.whole?.json) return incoming.whole.json as T
  const { headers, body } = await readAll(incoming)
  if (!headers.get("content-type")?.includes("json")) throw new ForeignResponse("is not JSON")
  return parseComplete(body)
}

export function parseComplete<T>(body: Uint8Array): T {
  try {
    return parseJson(body)
  } catch (cause) {
    // Without keep-alive, a response that breaks off can look complete.
    throw unreachable(cause)
  }
}
