/** The streams of one claim share their first read, `POST /-/read`. */

import { type GroupReader, groups, type Member } from "../projection/group.js"
import type { Context } from "./context.js"
import type { Pending } from "./turn.js"
import type { Cursor } from "./wake.js"

/** Keeps the order of the cursors. A stream without a `first` batch reads by itself. */
export function withFirstBatches(
  { codec, stop }: Context,
  reader: GroupReader,
  cursors: Cursor[],
): Pending[] {
  const members = cursors.map((cursor): Member<unknown> & { cursor: Cursor } => {
    const { id, offset, tail, incarnation, gap } = cursor
    const content_type = codec.contentType
    const entry = { stream_id: id, tail_offset: Number(tail), incarnation, content_type }
    return { cursor, entry, start: gap ? undefined : { offset } }
  })
  return [...groups(members)].flatMap((group) => {
    const read = reader.read(group, stop)
    return group.map((member) => ({ cursor: member.cursor, first: read.then(() => member.batch) }))
  })
}
