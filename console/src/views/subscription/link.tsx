/** What tables and panels say about one stream of a subscription. */

import { ackedOffset, type CursorName } from "../../api/cursors"
import { streamPath } from "../../api/paths"
import { hasExpired, stallOf } from "../../api/stalls"
import type { LinkedStream, SubscriptionEntry } from "../../api/types"
import { bytes, clamp, count, dateTime, duration, number } from "../../format"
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

/** Why the first pending message of a stream, or else its alarm, may be good. */
export function doubtText(link: LinkedStream): string {
  const [stall, noun] = [stallOf(link), link.has_pending ? "message" : "alarm"]
  const obstacle = link.has_pending ? `the message at ${cursorText(link)}` : "the alarm"
  const good = `${obstacle} may be good`
  if (!stall) return `No attempt has failed there, so ${good}.`
  if (stall === "delayed") return `The handler has only asked for a delay, so ${good}.`
  if (stall === "stuck")
    return `This ${noun} has failed alone. It may be good all the same, if the handler or a service that it calls is at fault.`
  if (hasExpired(link))
    return `A worker that crashes or loses its connection fails all its streams, so ${good}. Check the worker’s log.`
  if (stall === "failing") return `No error is known for this ${noun}, so ${good}.`
  return link.has_pending
    ? `Any message of that batch can be the cause, so ${good}. The next attempts find out which one fails.`
    : `One failure can pass, so ${good}.`
}

/** For how long the alarm of a stream has been due. The browser's clock can differ from the pool's. */
export const lateMs = ({ alarm_at_ms }: LinkedStream, pool: SubscriptionEntry): number =>
  alarm_at_ms ? clamp(Date.now() - alarm_at_ms, 0, pool.alarm_late_ms ?? 0) : 0

export function alarmText(link: LinkedStream, pool: SubscriptionEntry) {
  if (!link.alarm_at_ms) return "none"
  const [at, late] = [dateTime(link.alarm_at_ms), lateMs(link, pool)]
  return late > 0 ? [<b class="error">{duration(late)} late</b>, `, due ${at}`] : at
}

/** The server has no count while its storage is slow. */
export function backlogText(link: LinkedStream): string {
  if (!link.has_pending) return "nothing"
  if (link.pending_messages == null) return bytes(Number(link.tail_offset) - ackedOffset(link))
  return count(link.pending_messages, "message")
}
