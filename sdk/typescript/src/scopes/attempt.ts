/** One attempt to store a user's current scopes: read the tail, load the list, append there. */

import { BYTES_CODEC } from "../codec.js"
import { addNote, Conflict, hasCode, hasStatus, STREAM_ENDED } from "../errors.js"
import { read } from "../read/reader.js"
import { throwIfAborted, unlessAborted } from "../signals.js"
import type { Stream } from "../stream.js"
import { append } from "../write/append.js"
import { removesAccess } from "./grants.js"
import { encodeList, grantsIn, type List } from "./list.js"

export type Outcome =
  | { kind: "stored"; flaw?: Error }
  /** Another writer has changed or deleted the stream, so the list may be out of date. */
  | { kind: "overtaken"; error: unknown }

/** Throws if no list was stored, and another attempt would not help. */
export async function attempt(
  byName: Stream,
  load: () => unknown,
  signal: AbortSignal,
): Promise<Outcome> {
  const { name } = byName.endpoint.path
  const bucket = name.slice(0, name.indexOf("/"))
  // The tail comes first, so that a slower writer cannot store an older list.
  const tail = await tailOf(byName, signal)
  if ("kind" in tail) return tail
  throwIfAborted(signal)
  const list = encodeList(await unlessAborted(Promise.resolve(load()), signal), bucket)
  const stream = byName.withIncarnation(tail.incarnation)
  const condition = { expectOffset: tail.offset, signal }
  try {
    await append(stream.endpoint, [list.message], condition).catch(async (error) => {
      if (hasStatus(error, 507) && (await deleteIfRemoving(stream, list, bucket, condition))) {
        addNote(error, "the scope stream was deleted, so the user has no shares")
      }
      throw error
    })
    return { kind: "stored", flaw: list.flaw }
  } catch (error) {
    const isOvertaken = error instanceof Conflict || hasCode(error, ...STREAM_ENDED)
    if (!isOvertaken) throw error
    return { kind: "overtaken", error }
  }
}

/** Creates a missing stream. */
async function tailOf(stream: Stream, signal: AbortSignal) {
  for (let isCreated = false; ; isCreated = true) {
    try {
      return await stream.head({ signal })
    } catch (error) {
      if (!hasStatus(error, 404, 410)) throw error
      if (isCreated) return { kind: "overtaken", error } as const
    }
    await stream.create({ retentionRule: "max-messages=1", ifMissing: true, signal })
  }
}

/** A lack of room must not block a removal. Without the stream, the user has no shares. */
async function deleteIfRemoving(
  stream: Stream,
  list: List,
  bucket: string,
  condition: { expectOffset: string; signal: AbortSignal },
): Promise<boolean> {
  const endpoint = { ...stream.endpoint, codec: BYTES_CODEC }
  const { value: stored } = await read(endpoint, { last: 1, signal: condition.signal }).next()
  if (stored?.offset !== condition.expectOffset) {
    throw new Conflict(409, "OFFSET_MISMATCH", "another writer has stored a list")
  }
  const granted = grantsIn(stored.messages[0], bucket)
  const isRemoving = removesAccess(granted, list.grants)
  if (isRemoving) await stream.delete(condition)
  return isRemoving
}
