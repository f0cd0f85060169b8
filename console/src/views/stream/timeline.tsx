/** The picture of a stream: what is discarded, covered by the snapshot and newer; what is shown. */

import { useLayoutEffect, useRef, useState } from "preact/hooks"
import type { Fork } from "../../api/types"
import { clamp, number } from "../../format"
import { useValue } from "../../observable"
import type { StreamProps } from "./context"
import type { Extent } from "./extent"
import { ForkLabels } from "./forks"
import { type Range, Scale } from "./scale"

/** As in `narrow.css`. */
const DOWNWARDS = matchMedia("(max-width: 44rem)")

/** Up to this many messages are drawn one by one. */
const CELLS_MAX = 24

export function Timeline(props: StreamProps & { forks: Fork[] }) {
  const figure = useRef<HTMLElement>(null)
  const [widthPx, setWidthPx] = useState(1000)
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => setWidthPx(figure.current?.clientWidth || 1000))
    if (figure.current) observer.observe(figure.current)
    return () => observer.disconnect()
  }, [])
  const scale = new Scale(props.extent, widthPx, DOWNWARDS.matches)
  return (
    <figure class="tl" ref={figure} aria-label="Timeline of this stream">
      <Band {...props} scale={scale} />
      <ForkLabels {...props} scale={scale} widthPx={widthPx} />
    </figure>
  )
}

function Marks({ info, extent, reader, scale }: StreamProps & { scale: Scale }) {
  const { first, next, snapshot } = extent
  const isOpen = info.status === "Open"
  const at = (position: number) => ({ "--x": scale.xOf(position) })
  return (
    <div class="tl-marks">
      {next > first && first !== snapshot && (
        <div class="tl-mark" style={at(first)}>
          <b>{extent.label(first)}</b> <span>{first > 0 ? "oldest kept" : "the first"}</span>
        </div>
      )}
      {snapshot !== undefined && (
        <div class="tl-mark snap" style={at(snapshot)}>
          <button type="button" class="plain" onClick={() => reader.read(snapshot, true)}>
            <b>Snapshot at {extent.label(snapshot)}</b> <span>newcomers start here</span>
          </button>
        </div>
      )}
      <div class="tl-mark end" style={{ "--x": 100 }}>
        <b>{isOpen ? `Next: ${extent.label(next)}` : "Closed"}</b>{" "}
        <span>{isOpen ? "open for more" : "nothing more will come"}</span>
      </div>
    </div>
  )
}

function Band(props: StreamProps & { scale: Scale }) {
  const { info, extent, reader, scale } = props
  const { mode, rows, start, end, isDiscarded, isLoading } = useValue(reader.state)
  const [hoverX, setHoverX] = useState<number>()
  const { first, last } = extent
  const shown = clamp(start, first, last)
  const [from, to] = [scale.xOf(start), scale.xOf(end)]
  const hasFrame = extent.next > first && !isDiscarded && (end > start || !isLoading)

  function xOf(event: MouseEvent): number {
    const box = (event.currentTarget as HTMLElement).getBoundingClientRect()
    const across = (event.clientX - box.left) / box.width
    return clamp(
      100 * (DOWNWARDS.matches ? (event.clientY - box.top) / box.height : across),
      0,
      100,
    )
  }
  function read(position: number) {
    if (position < first) reader.showDiscarded()
    else reader.read(position)
  }
  function step(event: KeyboardEvent) {
    const next = extent.isJson || reader.filter ? shown + 1 : (rows[0]?.end ?? shown)
    const steps = { ArrowRight: next, ArrowUp: next, ArrowLeft: shown - 1, ArrowDown: shown - 1 }
    const target = { ...steps, PageDown: end, PageUp: shown, Home: first, End: last }[event.key]
    if (target === undefined) return
    event.preventDefault()
    if (event.key === "PageUp") reader.readBefore(target, extent)
    else read(clamp(target, first, last))
  }
  const hovered = hoverX === undefined ? undefined : scale.positionAt(hoverX)
  return (
    <>
      <div class="tl-in">
        <Marks {...props} />
        <div
          class={`tl-band ${info.status.toLowerCase()}`}
          role="slider"
          tabIndex={0}
          aria-label="Read from"
          aria-orientation={DOWNWARDS.matches ? "vertical" : "horizontal"}
          aria-valuemin={first}
          aria-valuemax={last}
          aria-valuenow={shown}
          aria-valuetext={`${extent.label(shown)}, of ${number(first)} to ${number(last)}`}
          onClick={(event) => extent.next > 0 && read(scale.positionAt(xOf(event)))}
          onKeyDown={step}
          onPointerMove={(it) => setHoverX(it.pointerType === "touch" ? undefined : xOf(it))}
          onPointerLeave={() => setHoverX(undefined)}
        >
          {scale.ranges.map((range) => (
            <RangeBox key={range.kind} range={range} extent={extent} />
          ))}
          {hasFrame && (
            <div class="tl-frame" style={{ "--x": Math.min(from, 99), "--w": to - from }} />
          )}
          {hovered !== undefined && extent.next > 0 && (
            <div class="tl-cursor" style={{ "--x": hoverX }}>
              <span>{hovered < first ? "discarded" : `Read from ${extent.label(hovered)}`}</span>
            </div>
          )}
        </div>
      </div>
      <div class="tl-below" aria-hidden="true">
        {hasFrame && (
          <span style={{ "--x": (from + to) / 2 }}>
            {mode === "following" ? "followed below" : "shown below"}
          </span>
        )}
      </div>
    </>
  )
}

function RangeBox({ range: { kind, from, to, width }, extent }: { range: Range; extent: Extent }) {
  const size = to - from
  const hasSnapshot = extent.snapshot !== undefined
  const classes = [
    `range ${kind}`,
    kind === "recent" && "last",
    kind === "recent" && hasSnapshot && "snapped",
    kind !== "discarded" && extent.isJson && size > 0 && size <= CELLS_MAX && "cells",
    size === 0 && "none",
  ]
  const amount = kind === "discarded" && extent.isJson ? number(size) : extent.amount(size)
  const since = hasSnapshot ? "since the snapshot" : ""
  const note = { discarded: "discarded", covered: "also in the snapshot", recent: since }[kind]
  return (
    <div class={classes.filter(Boolean).join(" ")} style={{ "--w": width, "--n": size }}>
      <p>
        <em>{size > 0 ? amount : "No messages"}</em> {note}
      </p>
    </div>
  )
}
