/** A reader of text can start inside a character, and then fetches its beginning. */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { ignore } from "../errors.js"
import { type Bytes, concat } from "../frames.js"
import type { Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { isTemporary } from "../http/retry.js"
import { throwIfAborted } from "../signals.js"
import type { Batch } from "./batch.js"
import { CharacterJoiner, MAX_PARTIAL_BYTES } from "./characters.js"

type ReadFrom = (offset: string) => AsyncIterable<Batch<Bytes>>

export function joinerOf(endpoint: Endpoint<Bytes>, base: Request, readFrom: ReadFrom) {
  return new CharacterJoiner((position) => bytesBefore(endpoint, position, base, readFrom))
}

/** The last few bytes before `end`. None if they are discarded, or if a proxy hides them. */
async function bytesBefore(
  endpoint: Endpoint<Bytes>,
  end: number,
  base: Request,
  readFrom: ReadFrom,
): Promise<Bytes> {
  const { connection, path, pin } = endpoint
  const query = { offset: Math.max(end - MAX_PARTIAL_BYTES, 0) }
  const request = { ...base, query, pin, isOptional: true }
  try {
    const boundary = await connection
      .open(`${path.resources}/boundary`, request, readJson<{ offset: number }>)
      .catch(ignore("OFFSET_TRIMMED"))
    const offset = boundary ? formatOffset(boundary.offset) : "oldest"
    let bytes = new Uint8Array()
    for await (const batch of readFrom(offset)) {
      bytes = concat([bytes.subarray(-MAX_PARTIAL_BYTES), ...batch.messages])
      const excess = Number(batch.offset) - end
      if (excess >= 0) return bytes.subarray(0, Math.max(bytes.length - excess, 0))
    }
  } catch (error) {
    throwIfAborted(base.signal)
    if (isTemporary(error)) throw error
  }
  return new Uint8Array()
}
