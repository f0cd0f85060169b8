/** The request that creates a stream. */

import { asciiJson } from "../codec.js"
import { type Endpoint, nextOffset } from "../endpoint.js"
import { hasCode } from "../errors.js"
import { STREAM_TTL_HEADER } from "../headers.js"
import type { CallOptions } from "../http/connection.js"
import { type Incoming, readAll } from "../http/incoming.js"
import { jsonArray } from "../json-array.js"
import { incarnationOf } from "../pin.js"
import type { Position } from "../read/positions.js"

/** The options of `stream.create`. */
export interface CreateOptions extends CallOptions {
  /** The stream's attributes, as a JSON object. */
  attrs?: object
  /** The stream expires after so many seconds without a read or a write. */
  ttlSeconds?: number
  /** For example `max-age=7d, max-bytes=1GiB`. */
  retentionRule?: string
  /** With false, a new stream does not get its bucket's rule. An existing one keeps its rule. */
  inheritRule?: boolean
  /** Accepts any existing stream, even a closed one, and leaves it as it is. */
  ifMissing?: boolean
}

export async function create<T>(endpoint: Endpoint<T>, options: CreateOptions): Promise<void> {
  const { connection, path, codec, pin } = endpoint
  const { retentionRule, inheritRule = true, ifMissing, signal } = options
  const headers = { "content-type": codec.contentType, ...configuration(options) }
  const put = (more = {}) =>
    connection.send(path.encoded, { method: "PUT", pin, headers: { ...headers, ...more }, signal })
  const declinesRule = !inheritRule && retentionRule === undefined
  try {
    await put(declinesRule ? { "stream-retention": "none" } : {})
  } catch (error) {
    if (!hasCode(error, "STREAM_EXISTS")) throw error
    if (ifMissing) return
    if (!declinesRule) throw error
    // Compares the configuration without the rule, and never creates.
    await put({ "if-match": "*" })
  }
}

/**
 * Creates a JSON stream of a new name with its first message, and without its bucket's rule. Returns
 * the position after the message. If the server refuses the message, it creates nothing.
 */
export async function createWith<T>(
  { connection, path, codec }: Endpoint<T>,
  message: T,
  ttlSeconds?: number,
): Promise<Position> {
  const settings = configuration({ ttlSeconds, retentionRule: "none" })
  const headers = { "content-type": codec.contentType, ...settings }
  const body = jsonArray([codec.encode(message)])
  const consume = async (incoming: Incoming) => {
    const { headers } = await readAll(incoming)
    return { offset: nextOffset(headers), incarnation: incarnationOf(headers) }
  }
  return connection.open(path.encoded, { method: "PUT", headers, body }, consume)
}

export function configuration({ attrs, ttlSeconds, retentionRule }: CreateOptions) {
  return {
    "stream-attrs": attrs && asciiJson(attrs),
    "stream-retention": retentionRule,
    [STREAM_TTL_HEADER]: ttlSeconds,
  }
}
