/** Messages as rows that open, or as one text. */

import { useMemo, useState } from "preact/hooks"
import { streamPath } from "../../api/paths"
import { bytes, messageTime } from "../../format"
import { CONSOLE } from "../../router"
import { CopyButton, download } from "../../ui/clipboard"
import { ActionButton } from "../../ui/controls"
import { block, type Format, line } from "./content"
import type { StreamProps } from "./context"
import { ForkDialog } from "./forks"
import type { Gap, Row } from "./reader"
import { type Bytes, concat, type Message } from "./source"

/** A longer message can only be downloaded. */
const SHOWN_BYTES_MAX = 2 << 20

type Props = Pick<StreamProps, "extent" | "source" | "reader">

export const Rows = ({ rows, format, ...props }: Props & { rows: Row[]; format: Format }) => (
  <>
    {rows.map((row) =>
      "gap" in row ? (
        <GapRow key={`gap ${row.position}`} gap={row} {...props} />
      ) : (
        <MessageRow key={row.position} message={row} format={format} {...props} />
      ),
    )}
  </>
)

/** Adjacent messages are joined, since one can end inside a character or a word. */
export function JoinedText({ rows, ...props }: Props & { rows: Row[] }) {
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
            {block(concat(part.map((message) => message.bytes)), "text")}
          </pre>
        ) : (
          <Rows key={`row ${part.position}`} rows={[part]} format="text" {...props} />
        ),
      )}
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

function MessageRow(props: MessageProps) {
  const { message, format, extent, reader } = props
  const [isOpen, setOpen] = useState(false)
  const summary = useMemo(
    () => (
      <summary>
        <span class="at">{extent.label(message.position)}</span>
        <span class={`content ${format}`}>{line(message.bytes, format)}</span>
        <span class="at wide">{message.timeMs && messageTime(message.timeMs)}</span>
        <span class="size">{bytes(message.length)}</span>
      </summary>
    ),
    [message, format],
  )
  function toggle(event: Event) {
    const { open } = event.currentTarget as HTMLDetailsElement
    setOpen(open)
    // New rows would push the message out of view.
    if (open && reader.state.value.mode === "following") reader.pause()
  }
  return (
    <details onToggle={toggle}>
      {summary}
      {isOpen && <Opened {...props} />}
    </details>
  )
}

function Opened({ message, format, source }: MessageProps) {
  const [shown, setShown] = useState<Bytes>(message.bytes)
  const isCut = shown.length < message.length
  const query = `?${source.isJson ? "record" : "offset"}=${message.position}`
  const save = async () =>
    download(await source.whole(message), `${source.name.id}-${message.position}`)
  const content = useMemo(() => block(shown, format), [shown, format])
  return (
    <>
      <pre class={format}>{content}</pre>
      <div class="actions row">
        {isCut && <b>{`The first ${bytes(shown.length)} of ${bytes(message.length)}`}</b>}
        {isCut && message.length <= SHOWN_BYTES_MAX && (
          <ActionButton action={async () => setShown(await source.whole(message))}>
            Show all
          </ActionButton>
        )}
        <ActionButton class="plain" action={save}>
          Download
        </ActionButton>
        <ForkDialog source={source} message={message} />
        <CopyButton
          class="plain"
          label="Copy link"
          text={CONSOLE + streamPath(source.name) + query}
        />
      </div>
    </>
  )
}
