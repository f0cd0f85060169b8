/** What tables and panels say about one stream of a subscription. */

import { ackedOffset, type CursorName } from "../../api/cursors"
import { streamPath } from "../../api/paths"
import type { LinkedStream } from "../../api/types"
import { bytes, count, dateTime, number } from "../../format"
import { Link } from "../../router"
import { Name } from "../../ui/text"

export interface LinkProps {
  name: CursorName
  link: LinkedStream
}

/** A stream with pending messages opens at the first of them. */
export function StreamAtCursor({ name: { stream, subscription }, link }: LinkProps) {
  const [unit, position] =
    link.acked_record == null ? ["offset", ackedOffset(link)] : ["record", link.acked_record]
  const query = new URLSearchParams({ [unit]: String(position), subscription })
  return (
    <Link to={streamPath(stream) + (link.has_pending ? `?${query}` : "")}>
      <Name text={stream.id} />
    </Link>
  )
}

export function cursorText(link: LinkedStream): string {
  if (!link.has_pending) return "the end"
  return link.acked_record == null
    ? `byte ${number(ackedOffset(link))}`
    : `#${number(link.acked_record)}`
}

/** Without a pending message, a stream can only fail at its alarm. */
export const obstacleText = (link: LinkedStream): string =>
  link.has_pending ? cursorText(link) : "its alarm"

export const alarmText = ({ alarm_at_ms }: LinkedStream): string =>
  alarm_at_ms ? dateTime(alarm_at_ms) : "none"

/** The server has no count while its storage is slow. */
export function backlogText(link: LinkedStream): string {
  if (!link.has_pending) return "nothing"
  if (link.pending_messages == null) return bytes(Number(link.tail_offset) - ackedOffset(link))
  return count(link.pending_messages, "message")
}
