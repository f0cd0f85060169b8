/** A cursor as it was read once. It moves only if it is still where the user has seen it. */

import { type CursorName, cursorPath, fetchLink } from "../../api/cursors"
import { offsetText, resourcePath } from "../../api/paths"
import { hasCode, request, sendJson } from "../../api/session"
import type { LinkedStream, StreamInfo } from "../../api/types"
import { Extent } from "../stream/extent"
import { pendingRange } from "../stream/pending"
import { type Message, Source } from "../stream/source"

const MOVED =
  "The cursor has moved meanwhile, so nothing was changed. Try again, or pause the subscription first."
const ALARM_CHANGED = "The alarm has changed meanwhile, so it was not cleared."
const TOO_OLD = "The console moves a cursor only once the owner runs version 0.14.0 or later."

export class Cursor {
  private constructor(
    readonly name: CursorName,
    readonly link: LinkedStream,
    readonly source: Source,
    readonly extent: Extent,
    /** The position of the first pending message, and the position after the last one. */
    readonly position: number,
    readonly tail: number,
  ) {}

  static async read(name: CursorName): Promise<Cursor> {
    const info: StreamInfo = await (await request(resourcePath(name.stream, "info"))).json()
    const link = await fetchLink(name)
    if (!link) throw new Error("The subscription no longer links this stream.")
    const source = new Source(name.stream, info)
    return new Cursor(name, link, source, new Extent(info), ...(await pendingRange(source, link)))
  }

  async firstPending(): Promise<Message | undefined> {
    if (this.position >= this.tail) return undefined
    return (await this.source.page(this.position, { count: 1 })).messages[0]
  }

  async clearAlarm(): Promise<void> {
    // A worker that handles the alarm moves no cursor, so the seek would not notice it.
    const present = await fetchLink(this.name)
    if (present?.alarm_at_ms !== this.link.alarm_at_ms) throw new Error(ALARM_CHANGED)
    await this.moveTo(this.position, { alarm_at_ms: 0 })
  }

  async moveTo(position: number, alarm: { alarm_at_ms?: number } = {}): Promise<void> {
    const { name, link, source } = this
    // During an upgrade, the owner can still be a version that ignores `expected_offset`.
    if (link.has_pending && link.pending_messages === undefined) throw new Error(TOO_OLD)
    const cursor = {
      stream: name.stream.id,
      incarnation: source.incarnation,
      expected_offset: link.acked_offset,
      ...(source.isJson ? { record: position } : { offset: offsetText(position) }),
      ...alarm,
    }
    try {
      await sendJson("POST", `${cursorPath(name)}/seek`, { cursors: [cursor] })
    } catch (error) {
      throw hasCode(error, "OFFSET_MISMATCH") ? new Error(MOVED) : error
    }
  }
}
