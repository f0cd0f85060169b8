/** The dialogs that change a cursor. They outlast the row or the panel that has opened them. */

import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { type CursorName, cursorPath, STREAMS_MAX } from "../../api/cursors"
import { resourcePath } from "../../api/paths"
import { usePolled } from "../../api/polling"
import { isRefusal, isTemporary, request } from "../../api/session"
import { isFailing, stallOf } from "../../api/stalls"
import type { LinkedStream, StreamInfo, Subscription } from "../../api/types"
import { count, dateTime, number, parsePosition } from "../../format"
import { type Fields, OpenDialog, type Question, TextField } from "../../ui/controls"
import { Name } from "../../ui/text"
import { amountBetween, pendingAmount } from "../stream/pending"
import type { Source } from "../stream/source"
import { Cursor } from "./cursor"
import { doubtText } from "./link"
import { MessagePreview } from "./message-preview"

const STATE_ADVICE =
  "A handler that works from the stream’s state still reads a skipped message. If its fold throws, change the fold instead."

export type OpenSeek = (kind: "replay" | "skip" | "clear", name: CursorName) => void

/** Returns the open dialog, if there is one, and the function that opens one. */
export function useSeekDialog() {
  const [opened, setOpened] = useState<Parameters<OpenSeek>>()
  const open: OpenSeek = (...wanted) => setOpened(wanted)
  const Shown = { replay: Replay, skip: Skip, clear: ClearAlarm }[opened?.[0] ?? "replay"]
  return [opened && <Shown name={opened[1]} onClose={() => setOpened(undefined)} />, open] as const
}

interface Props {
  name: CursorName
  onClose: () => void
}

const Skip = ({ name, onClose }: Props) => (
  <OpenDialog
    title={["Skip a message of ", <Name text={name.stream.id} />, "?"]}
    confirm="Show the first pending message"
    isDangerous
    reviewsAtOnce
    review={() => reviewSkip(name)}
    onClose={onClose}
  />
)

async function reviewSkip(name: CursorName): Promise<Question> {
  const [cursor, others] = await Promise.all([Cursor.read(name), otherFailures(name, "message")])
  const { link, extent, source } = cursor
  const message = await cursor.firstPending()
  if (!message) throw new Error("This stream has no pending message any more.")
  const at = extent.label(message.position)
  const isStuck = stallOf(link) === "stuck"
  return {
    sentences: [
      `This skips 1 message, at ${at}. The workers never get it, but it stays in the stream.`,
      <Redactable source={source}>
        <MessagePreview message={message} source={source} />
        {lastFailure(link)}
      </Redactable>,
      isStuck ? doubtText(link) : <b class="error">{doubtText(link)}</b>,
      others,
      STATE_ADVICE,
    ],
    confirm: isStuck ? "Skip this message" : "Skip it anyway",
    action: () => cursor.moveTo(message.end),
  }
}

const ClearAlarm = ({ name, onClose }: Props) => (
  <OpenDialog
    title={["Clear the alarm of ", <Name text={name.stream.id} />, "?"]}
    confirm="Show the alarm"
    isDangerous
    reviewsAtOnce
    review={() => reviewAlarm(name)}
    onClose={onClose}
  />
)

async function reviewAlarm(name: CursorName): Promise<Question> {
  const [cursor, others] = await Promise.all([Cursor.read(name), otherFailures(name, "alarm")])
  const { link, source } = cursor
  if (!link.alarm_at_ms || link.has_pending || !isFailing(link)) {
    throw new Error("This stream no longer fails at its alarm.")
  }
  return {
    sentences: [
      `This clears the alarm of ${dateTime(link.alarm_at_ms)}. The workers never get it.`,
      <Redactable source={source}>{lastFailure(link)}</Redactable>,
      doubtText(link),
      others,
    ],
    confirm: "Clear this alarm",
    action: () => cursor.clearAlarm(),
  }
}

/** What a stream can fail at. */
type Obstacle = "message" | "alarm"

const lastFailure = ({ last_error }: LinkedStream) =>
  last_error && (
    <p>
      The last error of the stream: <Name text={last_error} />
    </p>
  )

/** Shows what can quote a stream, until that is redacted or deleted. */
function Redactable({ source, children }: { source: Source; children: ComponentChildren }) {
  const { data, error } = usePolled<StreamInfo>(resourcePath(source.name, "info"), {
    everyMs: 1000,
  })
  const isGone = isRefusal(error) && !isTemporary(error)
  const isOutdated = data ? data.incarnation !== source.incarnation : isGone
  return <>{isOutdated ? "The stream was redacted or deleted meanwhile." : children}</>
}

async function otherFailures(name: CursorName, obstacle: Obstacle): Promise<string> {
  const query = { active: "true", limit: STREAMS_MAX }
  const active: Subscription = await (await request(cursorPath(name), { query })).json()
  const others = active.streams.filter((it) => isFailing(it) && it.path !== name.stream.id).length
  if (others === 0)
    return active.has_more ? "Other streams may fail too." : "No other stream fails."
  const amount = (active.has_more ? "At least " : "") + count(others, "other stream")
  const advice = `If they have one cause, such as an outage, this ${obstacle} is probably good.`
  return `${amount} ${others === 1 ? "fails" : "fail"} too. ${advice}`
}

const Replay = ({ name, onClose }: Props) => (
  <OpenDialog
    title={["Replay ", <Name text={name.stream.id} />, "?"]}
    confirm="Move the cursor"
    isDangerous
    review={(field: Fields) => reviewReplay(name, field("position").trim().toLowerCase())}
    onClose={onClose}
  >
    <p>The consumer continues from there. The next step says how many messages that affects.</p>
    <TextField
      label="From"
      name="position"
      initial="oldest"
      hint="oldest, now, or a message number such as #40. A stream that is not JSON takes a byte position."
    />
  </OpenDialog>
)

async function reviewReplay(name: CursorName, wanted: string): Promise<Question> {
  const cursor = await Cursor.read(name)
  const { source, extent, link, position } = cursor
  const target = await positionOf(wanted, cursor)
  const action = () => cursor.moveTo(target)
  const ending = "Its current attempt ends."
  if (target === position) {
    const effect = `The cursor is already at ${extent.label(target)}, so no message is skipped or repeated.`
    return { sentences: [effect, ending], confirm: "End the attempt", action }
  }
  const move = `The cursor moves from ${extent.label(position)} to ${extent.label(target)}. ${ending}`
  if (target > position) {
    const effect = `The consumer never gets ${await pendingAmount(source, link, target)}.`
    return { sentences: [effect, move], confirm: "Skip them", action }
  }
  const effect = `The consumer gets ${await amountBetween(source, target, position)} again.`
  return { sentences: [effect, move], confirm: "Replay them", action }
}

async function positionOf(text: string, { source, extent, tail }: Cursor): Promise<number> {
  const position = text === "oldest" ? extent.first : text === "now" ? tail : parsePosition(text)
  if (position === undefined) throw new Error("Enter oldest, now, or a number.")
  if (position < extent.first || position > tail) {
    throw new Error(`The cursor can move from ${extent.label(extent.first)} to ${number(tail)}.`)
  }
  const start = await source.align(position)
  if (start === position) return position
  const inside = `${extent.label(position)} is inside the message at ${extent.label(start)}`
  throw new Error(`This stream has no message numbers, and ${inside}.`)
}
