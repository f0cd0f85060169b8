/** Forks: their list, their labels under the timeline, and the dialog that creates one. */

import { useEffect, useState } from "preact/hooks"
import { createStream } from "../../api/create"
import { parsePath, streamPath } from "../../api/paths"
import { usePermissions } from "../../api/permissions"
import type { Paged } from "../../api/polling"
import type { Fork, ForkListing } from "../../api/types"
import { Link, navigate } from "../../router"
import { Dialog, type Fields, TextField } from "../../ui/controls"
import { Pager, Panel } from "../../ui/layout"
import { Name } from "../../ui/text"
import type { StreamProps } from "./context"
import type { Scale } from "./scale"
import type { Message, Source } from "./source"

/** The most forks under the timeline. */
const LABELS_MAX = 5

/** Estimates the width of a label: its letters, with a name cut at `NAME_CHARS_MAX`. */
const CHAR_PX = 8
const NAME_CHARS_MAX = 30

/** `path` is null if the stream is deleted, or may not be read. */
export function StreamLink({ path }: { path: string | null }) {
  if (!path) return <>a deleted or hidden stream</>
  const name = parsePath(path)
  return (
    <Link to={streamPath(name)}>
      <Name text={name.id} />
    </Link>
  )
}

export function Forks({ page }: { page: Paged<ForkListing> }) {
  if (!page.data?.forks.length && !page.next && !page.previous) return null
  return (
    <Panel title="Forks">
      <ul class="busiest">
        {page.data?.forks.map(({ path }) => (
          <li key={path}>
            <StreamLink path={path} />
          </li>
        ))}
      </ul>
      <Pager {...page} />
    </Panel>
  )
}

interface LabelsProps extends StreamProps {
  forks: Fork[]
  scale: Scale
  widthPx: number
}

/** Each fork hangs where it leaves the stream, in the first row where it crosses no other. */
export function ForkLabels({ info, extent, source, forks, scale, widthPx }: LabelsProps) {
  const relatives = [...forks.slice(0, LABELS_MAX), ...(info.source ? [info.source] : [])]
  const kept = relatives.map((it) => it.offset).filter((offset) => offset >= info.retained_offset)
  const records = useRecords(source, kept)
  const labels = relatives.flatMap((relative) => {
    const { path, offset } = relative
    const exact = extent.isJson ? records[offset] : offset
    if (exact === undefined && offset >= info.retained_offset) return []
    const x = scale.xOf(exact ?? (extent.first * offset) / info.retained_offset)
    const place = exact === undefined ? "a discarded place" : extent.label(exact)
    const [before, after] =
      relative === info.source ? ["the same as ", ` before ${place}`] : ["fork ", ` from ${place}`]
    const chars = (before + after).length + Math.min(path?.length ?? Infinity, NAME_CHARS_MAX)
    const [anchor, width] = [(x / 100) * widthPx, chars * CHAR_PX]
    const isLeft = anchor + width > widthPx
    const [from, to] = isLeft ? [anchor - width, anchor] : [anchor, anchor + width]
    return [{ path, before, after, x, anchor, from, to, isLeft, row: 0 }]
  })
  labels.sort((a, b) => Number(a.isLeft) - Number(b.isLeft) || (a.isLeft ? a.x - b.x : b.x - a.x))
  labels.forEach((label, index) => {
    const overlapping = labels
      .slice(0, index)
      .filter((it) => label.from < it.to && it.from < label.to)
    label.row = Math.max(-1, ...overlapping.map((it) => it.row)) + 1
  })
  if (labels.length === 0) return null
  const rows = Math.max(...labels.map((label) => label.row)) + 1
  return (
    <ul class="tl-forks" style={{ "--rows": rows }}>
      {labels.map(({ path, before, after, x, isLeft, row }) => (
        <li key={before + path} class={isLeft ? "left" : ""} style={{ "--x": x, "--r": row }}>
          <span>
            {before}
            <StreamLink path={path} />
            {after}
          </span>
        </li>
      ))}
    </ul>
  )
}

/** The records at these offsets of a JSON stream, as far as they are known. */
function useRecords(source: Source, offsets: number[]): Record<number, number | undefined> {
  const [records, setRecords] = useState<Record<number, number | undefined>>({})
  useEffect(() => {
    for (const offset of source.isJson ? new Set(offsets) : []) {
      // Without the record, the label is left out, and the panel still lists the fork.
      source.boundary(offset).then(
        ({ record }) => setRecords((known) => ({ ...known, [offset]: record ?? undefined })),
        () => {},
      )
    }
  }, [source, offsets.join()])
  return records
}

export function ForkDialog({ source, message }: { source: Source; message: Message }) {
  const { bucket, id } = source.name
  const [prefix] = usePermissions().prefixes("create", bucket)
  if (prefix === undefined) return null
  async function fork(field: Fields) {
    const path = streamPath({ bucket, id: field("name") })
    const offset = await source.offsetAfter(message)
    const headers = { "stream-forked-from": streamPath(source.name), "stream-fork-offset": offset }
    await createStream(path, headers)
    navigate(path)
  }
  return (
    <Dialog opener="Fork from here…" class="plain" title="Fork" confirm="Create fork" action={fork}>
      <p>
        The new stream begins with all messages up to and including this one. Nothing is copied.
      </p>
      <TextField
        label="Name of the fork"
        name="name"
        initial={id.startsWith(prefix) ? `${id}-2` : prefix}
      />
    </Dialog>
  )
}
