/** Messages as rows that open, or as one text. */

import { useMemo, useState } from "preact/hooks"
import { streamPath } from "../../api/paths"
import { bytes, count, messageTime } from "../../format"
import { CONSOLE } from "../../router"
import { CopyButton, download } from "../../ui/clipboard"
import { ActionButton } from "../../ui/controls"
import { PARTIAL_BYTES_MAX } from "./charset"
import { block, type Format, line, markedText } from "./content"
import type { StreamProps } from "./context"
import type { Extent } from "./extent"
import { ForkDialog } from "./forks"
import type { Matches } from "./matches"
import type { Gap, Row } from "./reader"
import { type Bytes, concat, type Message, PREVIEW_BYTES, type Source } from "./source"

/** A longer message can only be downloaded. */
const SHOWN_BYTES_MAX = 2 << 20

type Props = Pick<StreamProps, "extent" | "source" | "reader">

/** Whether the rows are one binary message. Closed, it would be one short line in an empty pane. */
export const isDocument = (source: Source, format: Format, rows: Row[]): boolean =>
  !source.isJson && format === "hex" && rows.length === 1

/** A message that was discarded after it was read stays, since somebody may be looking at it. */
const isDiscarded = ({ end }: Row, { first }: Extent) => end <= first

export const Rows = ({ rows, format, ...props }: Props & { rows: Row[]; format: Format }) => (
  <>
    {rows.map((row) =>
      "gap" in row ? (
        <GapRow key={`gap ${row.position}`} gap={row} {...props} />
      ) : (
        <MessageRow
          key={row.position}
          message={row}
          format={format}
          beginsOpen={isDocument(props.source, format, rows)}
          {...props}
        />
      ),
    )}
  </>
)

/** Adjacent messages are joined, since one can end inside a character or a word. */
export function JoinedText({
  rows,
  ...props
}: Props & Pick<StreamProps, "info"> & { rows: Row[] }) {
  const discarded = rows.filter((row) => isDiscarded(row, props.extent))
  return (
    <>
      {discarded.length > 0 && (
        <div class="discarded">
          <TextParts rows={discarded} {...props} />
          <p class="more">The text above is discarded.</p>
        </div>
      )}
      <TextParts rows={rows.slice(discarded.length)} {...props} />
    </>
  )
}

function TextParts({ rows, ...props }: Props & Pick<StreamProps, "info"> & { rows: Row[] }) {
  const parts: (Row | Message[])[] = []
  for (const row of rows) {
    const last = parts.at(-1)
    if ("gap" in row || row.bytes.length < row.length) parts.push(row)
    else if (Array.isArray(last)) last.push(row)
    else parts.push([row])
  }
  return (
    <>
      {parts.map((part) =>
        Array.isArray(part) ? (
          <pre key={part[0]?.position} class="flow">
            {markedText(textOf(part, props))}
          </pre>
        ) : "gap" in part ? (
          <GapRow key={`gap ${part.position}`} gap={part} {...props} />
        ) : (
          <LongText key={`long ${part.position}`} message={part} source={props.source} />
        ),
      )}
    </>
  )
}

function textOf(messages: Message[], { source, info }: Pick<StreamProps, "source" | "info">) {
  const joined = concat(messages.map((message) => message.bytes))
  const isLast = info.status === "Closed" && messages.at(-1)?.end === info.tail_offset
  return source.charset.decodePart(joined, messages[0]?.before, isLast)
}

/** The beginning and the end of a long message. */
function LongText({ message, source }: Pick<Props, "source"> & { message: Message }) {
  const [whole, setWhole] = useState<Bytes>()
  const { bytes: beginning, ending = new Uint8Array(), length } = message
  return useMemo(() => {
    const text = (bytes: Bytes, before = message.before) => (
      <pre class="flow">{markedText(source.charset.decodePart(bytes, before))}</pre>
    )
    // The cut before the ending can be inside a character.
    const cut = source.charset.isUtf8 ? PARTIAL_BYTES_MAX : 0
    if (whole) return text(whole)
    return (
      <>
        {text(beginning)}
        <div class="more row left-out">
          <b>{bytes(length - beginning.length - ending.length)} of this message are left out</b>
          <WholeActions message={message} source={source} onShow={setWhole} />
        </div>
        {text(ending.subarray(cut), ending.subarray(0, cut))}
      </>
    )
  }, [message, whole])
}

interface WholeProps extends Pick<Props, "source"> {
  message: Message
  /** Missing if all of the message is shown. */
  onShow?: (whole: Bytes) => void
}

function WholeActions({ message, source, onShow }: WholeProps) {
  const save = async () =>
    download(await source.whole(message), `${source.name.id}-${message.position}`)
  return (
    <>
      {onShow && message.length <= SHOWN_BYTES_MAX && (
        <ActionButton action={async () => onShow(await source.whole(message))}>
          Show all
        </ActionButton>
      )}
      <ActionButton class="plain" action={save}>
        Download
      </ActionButton>
    </>
  )
}

const GapRow = ({ gap: { position, end, gap }, extent, reader }: Props & { gap: Gap }) => (
  <div class="gap">
    <span class="at">⋮</span>
    <span>
      {extent.amount(end - position)} {gap === "too fast" ? "left out to keep up. " : "discarded."}
      {gap === "too fast" && (
        <button type="button" class="plain" onClick={() => reader.read(position)}>
          Read them
        </button>
      )}
    </span>
  </div>
)

type MessageProps = Props & { message: Message; format: Format }

function MessageRow({ beginsOpen, ...props }: MessageProps & { beginsOpen: boolean }) {
  const { message, format, extent, source, reader } = props
  const [isOpen, setOpen] = useState(beginsOpen)
  const { matches } = message
  const isGone = isDiscarded(message, extent)
  const summary = useMemo(
    () => (
      <summary>
        <span class="at">{extent.label(message.position)}</span>
        <span class={`content ${matches ? "lines" : format}`}>
          {matches ? (
            <MatchingLines {...matches} />
          ) : (
            line(message.bytes, format, source.charset, message.before)
          )}
        </span>
        <span class="at time">{message.timeMs && messageTime(message.timeMs)}</span>
        <span class="size">{isGone ? "discarded" : bytes(message.length)}</span>
      </summary>
    ),
    [message, format, isGone],
  )
  function toggle(event: Event) {
    const { open } = event.currentTarget as HTMLDetailsElement
    setOpen(open)
    // New rows would push the message out of view.
    if (open && !isOpen && reader.state.value.mode === "following") reader.pause()
  }
  return (
    <details class={isGone ? "discarded" : undefined} open={isOpen} onToggle={toggle}>
      {summary}
      {isOpen && <Opened {...props} />}
    </details>
  )
}

const MatchingLines = ({ shown, omitted }: Matches) => (
  <>
    {shown.map(({ before, found, after }, index) => (
      <span key={index}>
        {index > 0 && "\n"}
        {markedText(before)}
        <mark>{markedText(found)}</mark>
        {markedText(after)}
      </span>
    ))}
    {omitted > 0 && `\nand ${count(omitted, "more line")}`}
  </>
)

function Opened({ message, format, extent, source }: MessageProps) {
  const [shown, setShown] = useState<Bytes>(() => message.bytes.subarray(0, PREVIEW_BYTES))
  const isCut = shown.length < message.length
  const query = `?${source.isJson ? "record" : "offset"}=${message.position}`
  const content = useMemo(
    () =>
      format === "text"
        ? markedText(source.charset.decodePart(shown, message.before))
        : block(shown, format, source.charset),
    [shown, format],
  )
  return (
    <>
      {format !== "hex" && <pre class={format}>{content}</pre>}
      <div class="actions row">
        {isCut && <b>{`The first ${bytes(shown.length)} of ${bytes(message.length)}`}</b>}
        {!isDiscarded(message, extent) && (
          <>
            <WholeActions message={message} source={source} onShow={isCut ? setShown : undefined} />
            <ForkDialog source={source} message={message} />
            <CopyButton
              class="plain"
              label="Copy link"
              text={CONSOLE + streamPath(source.name) + query}
            />
          </>
        )}
      </div>
      {/* A dump has many lines, so the actions come first. */}
      {format === "hex" && <pre class="hex">{content}</pre>}
    </>
  )
}
