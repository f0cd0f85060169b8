/** The streams of one claim share their first read, `POST /-/read`. */

import { type GroupReader, groups, type Member } from "../projection/group.js"
import { type Pending, pageBytes } from "./batches.js"
import type { Context } from "./context.js"
import type { Cursor } from "./wake.js"

/** Keeps the order of the cursors. A stream without a `first` batch reads by itself. */
export function withFirstBatches(
  context: Context,
  reader: GroupReader,
  cursors: Cursor[],
): Pending[] {
  const { codec, stop } = context
  const members = cursors.map((cursor): Member<unknown> & { cursor: Cursor } => {
    const { id, offset, tail, incarnation, gap } = cursor
    const content_type = codec.contentType
    const entry = { stream_id: id, tail_offset: Number(tail), incarnation, content_type }
    // A backlog would exceed its batch, and be read again.
    const readsAlone = gap || Number(tail) - Number(offset) > pageBytes(context)
    return { cursor, entry, start: readsAlone ? undefined : { offset } }
  })
  return [...groups(members)].flatMap((group) => {
    const read = reader.read(group, stop)
    return group.map((member) => ({ cursor: member.cursor, first: read.then(() => member.batch) }))
  })
}
