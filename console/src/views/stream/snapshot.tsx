/** The snapshot of a stream: view, download, publish, and discard what it covers. */

import { offsetText, resourcePath } from "../../api/paths"
import { usePolled } from "../../api/polling"
import { bytes, parsePosition } from "../../format"
import { download } from "../../ui/clipboard"
import { ActionButton, Dialog, type Fields, questionIfAny, TextField } from "../../ui/controls"
import { Panel } from "../../ui/layout"
import { ErrorText } from "../../ui/text"
import { Charset } from "./charset"
import { block, formatOf, parsesAsJson } from "./content"
import type { StreamProps } from "./context"
import { unprocessedBefore } from "./pending"

const PREVIEW_BYTES = 16_000

const NONE = "None. With one, newcomers need not read everything from the start."
const PLACEHOLDER = "None. A rule has discarded messages, so newcomers get an empty placeholder."

const resourceOf = (offset: number) => `snapshot/${offsetText(offset)}`

export function SnapshotPanel(props: StreamProps) {
  const { info, extent, source, reader, may } = props
  const [{ snapshot }, at] = [info, extent.snapshot]
  async function save(offset: number) {
    const body = await (await source.request(resourceOf(offset))).blob()
    download(body, `${source.name.id}.snapshot`)
  }
  return (
    <Panel title="Snapshot">
      <div class="stack">
        {snapshot && at !== undefined ? (
          <>
            <p>
              At {extent.label(at)}, {bytes(snapshot.bytes)}. Newcomers start from it.
            </p>
            <div class="row">
              <button type="button" onClick={() => reader.read(at, true)}>
                View
              </button>
              <ActionButton action={() => save(snapshot.offset)}>Download</ActionButton>
            </div>
            {at > extent.first && may("snapshot") && <Discard {...props} />}
          </>
        ) : (
          <p class="soft">{snapshot ? PLACEHOLDER : NONE}</p>
        )}
        {may("publish") && <Publish {...props} />}
      </div>
    </Panel>
  )
}

/** The beginning of the snapshot, above the messages that follow it. */
export function SnapshotRow({ info: { snapshot }, source }: StreamProps) {
  const path = !!snapshot?.bytes && resourcePath(source.name, resourceOf(snapshot.offset))
  const { data, error } = usePolled(path, {
    headers: { range: `bytes=0-${PREVIEW_BYTES - 1}` },
    everyMs: 30_000,
    parse: async (response) => new Uint8Array(await response.arrayBuffer()),
  })
  if (!snapshot) return null
  const isCut = snapshot.bytes > PREVIEW_BYTES
  // Many programs publish JSON without naming its type.
  const format = data && parsesAsJson(data, isCut) ? "json" : formatOf(snapshot.content_type)
  const cut = isCut ? `the first ${bytes(PREVIEW_BYTES)} of ` : ""
  return (
    <div class="snapshot">
      <p class="more">
        <b>Snapshot</b>, {cut + bytes(snapshot.bytes)}
      </p>
      <ErrorText error={error} />
      <pre class={`flow ${format}`}>
        {data && block(data, format, new Charset(snapshot.content_type))}
      </pre>
    </div>
  )
}

function Discard({ info, extent, source }: StreamProps) {
  const amount = extent.amount((extent.snapshot ?? 0) - extent.first)
  const resource = `retention/${offsetText(info.snapshot?.offset ?? 0)}`
  return (
    <Dialog
      opener={`Discard the ${amount} that it covers…`}
      class="plain"
      title={`Discard ${amount}?`}
      confirm="Discard them"
      isDangerous
      reviewsAtOnce
      review={async () => questionIfAny(await unprocessedBefore(source, extent.snapshot))}
      action={() => source.request(resource, { method: "PUT" })}
    >
      <p>Newcomers start from the snapshot. Nobody can read these messages one by one any more.</p>
    </Dialog>
  )
}

function Publish({ info, extent, source }: StreamProps) {
  async function publish(field: Fields) {
    const file = field.data.get("file") as File
    const body = new Uint8Array(await file.arrayBuffer())
    const headers = { "content-type": field("type") || file.type || "application/octet-stream" }
    const position = parsePosition(field("position"))
    if (position === undefined) throw new Error("The position must be a whole number.")
    const query = extent.isJson ? { record: position } : {}
    const resource = extent.isJson ? "snapshot" : resourceOf(position)
    await source.request(resource, { method: "PUT", query, headers, body })
  }
  async function review() {
    const { snapshot, retention_rule: rule } = await source.info()
    if (!snapshot || snapshot.placeholder) return undefined
    const at = extent.label(snapshot.record ?? snapshot.offset)
    const sentences = [`This discards the snapshot at ${at}, which has ${bytes(snapshot.bytes)}.`]
    if (rule) sentences.push(`The rule ${rule} can then discard all that the new one covers.`)
    return { sentences, confirm: "Replace the snapshot" }
  }
  const label = `It covers everything before this ${extent.isJson ? "message number" : "byte"}`
  const hint = "Newcomers skip all messages before it, also those that the file lacks."
  // State handles would ignore a corrected copy that has lost its version.
  const type = info.snapshot?.content_type ?? ""
  const versionedType = /state-version/i.test(type) ? type : ""
  return (
    <Dialog
      opener="Publish a snapshot…"
      class="plain"
      title="Publish a snapshot"
      confirm="Publish snapshot"
      review={review}
      action={publish}
    >
      <p>A file with what the messages add up to. Newcomers read it, and then only what follows.</p>
      <label class="field">
        File
        <input type="file" name="file" required />
      </label>
      <TextField label={label} name="position" hint={hint} />
      <TextField label="Content type" name="type" initial={versionedType} isOptional />
    </Dialog>
  )
}
