import { bytes } from "../../format"
import { block } from "../stream/content"
import { type Message, PREVIEW_BYTES, type Source } from "../stream/source"

/** The beginning of one message. */
export function MessagePreview({ message, source }: { message: Message; source: Source }) {
  const shown = message.bytes.subarray(0, PREVIEW_BYTES)
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it */}
      <pre class="preview" tabIndex={0}>
        {block(shown, source.format, source.charset)}
      </pre>
      {shown.length < message.length &&
        `The first ${bytes(shown.length)} of ${bytes(message.length)}`}
    </>
  )
}
