/** The first messages of a claim's streams: those of its response, or of one `POST /-/read`. */

import { type GroupReader, groups, type Member, receive } from "../projection/group.js"
import type { Entry } from "../read/entry.js"
import { type Pending, pageBytes } from "./batches.js"
import type { Context } from "./context.js"
import type { Cursor } from "./wake.js"

/** The cursors are of one bucket, and keep their order. A stream without a `first` batch reads by itself. */
export function withFirstBatches(
  context: Context,
  reader: GroupReader | undefined,
  cursors: Cursor[],
  entries: Entry[] = [],
): Pending[] {
  const { codec, stop } = context
  const received = new Map(entries.map((entry) => [entry.stream, entry]))
  const unread: (Member<unknown> & { pending: Pending })[] = []
  const streams = cursors.map((cursor) => {
    const { id, offset, tail, incarnation, gap } = cursor
    const content_type = codec.contentType
    const entry = { stream_id: id, tail_offset: Number(tail), incarnation, content_type }
    const pending: Pending = { cursor, first: undefined }
    const member = { pending, entry, start: { offset }, batch: undefined }
    // A backlog would exceed its batch, and be read again.
    const readsAlone = gap || Number(tail) - Number(offset) > pageBytes(context)
    if (received.has(id)) receive(member, received.get(id))
    else if (cursor.isPending && !readsAlone) unread.push(member)
    pending.first = member.batch
    return pending
  })
  if (!reader) return streams
  for (const group of groups(unread)) {
    const read = reader.read(group, stop)
    for (const member of group) member.pending.first = read.then(() => member.batch)
  }
  return streams
}
