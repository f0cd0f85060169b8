/** The messages under the timeline, with their tools and their `curl` command. */

import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks"
import { offsetText, resourcePath, streamPath } from "../../api/paths"
import { curl } from "../../api/session"
import { count, number, parsePosition, parseTime } from "../../format"
import { useValue } from "../../observable"
import { parameter, setParameters } from "../../router"
import { Command } from "../../ui/clipboard"
import { Choice } from "../../ui/controls"
import { Notice } from "../../ui/layout"
import { Alert } from "../../ui/text"
import { AnswerFollower } from "./answer/follow"
import { JoinedAnswer, STATES } from "./answer/view"
import type { Format } from "./content"
import type { StreamProps } from "./context"
import type { ReaderState } from "./reader"
import { isDocument, JoinedText, Rows } from "./rows"
import { SnapshotRow } from "./snapshot"

type Props = StreamProps & { state: ReaderState }

/** A reader that is further from the end has scrolled back, which pauses the tail. */
const END_PX = 40

/** A running tail draws only the rows that fill the window, and a few to scroll back into. */
const ROW_PX = 22

export function Messages(stream: StreamProps) {
  const { info, extent, reader } = stream
  const state = useValue(reader.state)
  const { mode, rows, start, isLoading } = state
  const props = { ...stream, state }
  const canJoin = useAnswer(stream)
  const formats: Record<string, Format | "joined"> = {
    ...(canJoin && { Joined: "joined" }),
    ...(extent.isJson && { JSON: "json" }),
    Text: "text",
    Hex: "hex",
  }
  const usual = stream.source.format
  const [format, setFormat] = useState(
    (Object.values(formats).find((it) => it === parameter("as")) ?? usual) as Format,
  )
  const isAnswer = mode === "joined"
  function show(chosen: Format | "joined") {
    if (chosen === "joined") return reader.join(extent)
    setFormat(chosen)
    if (isAnswer) reader.follow()
  }
  const position = mode === "page" && !state.isDiscarded && !state.error ? start : undefined
  useEffect(() => {
    if (isLoading) return
    const as = isAnswer || (format === usual && !canJoin) ? undefined : format
    setParameters({ [extent.isJson ? "record" : "offset"]: position, as, filter: reader.filter })
  }, [position, format, isLoading, reader.filter, isAnswer])

  useEffect(() => {
    // The messages have to follow the snapshot that is shown, even after a publish.
    const { snapshot = start } = extent
    if (state.hasSnapshot && snapshot !== start) reader.read(snapshot, true)
  }, [extent.snapshot])

  const [section, box] = [useRef<HTMLElement>(null), useRef<HTMLElement>(null)]
  const scrolledTo = useRef(0)
  useLayoutEffect(() => {
    section.current?.style.setProperty("--above", `${section.current.offsetTop}px`)
  }, [info])
  // The beginning of a binary document tells what it is.
  const showsDocument = useRef(false)
  showsDocument.current = isDocument(stream.source, format, rows)
  function scrollToEnd() {
    if (showsDocument.current) return
    box.current?.scrollTo(0, box.current.scrollHeight)
    scrolledTo.current = box.current?.scrollTop ?? 0
  }
  const isSearching = state.searched !== undefined
  useLayoutEffect(() => {
    if (mode !== "page") scrollToEnd()
    else if (!isSearching) box.current?.scrollTo(0, 0)
  }, [rows])
  useLayoutEffect(() => {
    // A growing answer does not move a reader who has scrolled back.
    if (isAnswer && (box.current?.scrollTop ?? 0) >= scrolledTo.current - END_PX) scrollToEnd()
  }, [state.joined])
  useLayoutEffect(() => {
    if (mode !== "following" || !box.current) return
    scrollToEnd()
    const observer = new ResizeObserver(scrollToEnd)
    observer.observe(box.current)
    return () => observer.disconnect()
  }, [mode])
  function pauseIfScrolledBack(event: Event) {
    const { scrollTop, scrollHeight, clientHeight } = event.currentTarget as HTMLElement
    const isBack =
      scrollTop < scrolledTo.current && scrollHeight - scrollTop - clientHeight > END_PX
    if (isBack && reader.state.value.mode === "following") reader.pause()
  }

  const isJoined = !extent.isJson && format === "text" && !reader.filter
  const drawn = mode === "following" ? Math.ceil(innerHeight / ROW_PX) : rows.length
  const discardedBefore = Math.max(extent.first, rows[0]?.position ?? 0)
  const content = useMemo(
    () =>
      isAnswer ? (
        state.joined && (
          <JoinedAnswer
            joined={state.joined}
            bucket={stream.source.name.bucket}
            filter={reader.filter}
          />
        )
      ) : isJoined ? (
        <JoinedText {...stream} rows={rows} />
      ) : (
        <Rows {...stream} rows={rows.slice(-drawn)} format={format} />
      ),
    [
      rows,
      drawn,
      discardedBefore,
      format,
      isJoined,
      isAnswer && state.joined,
      isAnswer && reader.filter,
    ],
  )
  return (
    <section class="reader" ref={section} aria-label="Messages">
      <div class="tools">
        <h2>{heading(props)}</h2>
        <Choice
          label="Show messages as"
          options={formats}
          value={isAnswer ? "joined" : format}
          onChange={show}
        />
        <label>
          <span class="visually-hidden">Only messages that contain</span>
          <input
            type="search"
            placeholder="Filter"
            value={reader.filter}
            onInput={(it) => reader.setFilter(it.currentTarget.value)}
          />
        </label>
        <GoTo {...props} />
        <FollowButton {...props} />
      </div>
      <section
        class="messages"
        ref={box}
        aria-label="Content"
        aria-busy={isLoading}
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it
        tabIndex={0}
        style={{ "--at": `${Math.max(8, extent.label(extent.next).length + 1)}ch` }}
        onScroll={pauseIfScrolledBack}
      >
        {!isSearching && rows.length > 0 && <Earlier {...props} />}
        {state.hasSnapshot && <SnapshotRow {...stream} />}
        {rows.length > 0 || isAnswer
          ? content
          : !isLoading && !state.hasSnapshot && <Nothing {...props} />}
        {!isSearching && rows.length > 0 && <Later {...props} />}
      </section>
      {isSearching && (
        <div class="command">
          <progress aria-label="Search" value={state.searched} />
          <span>Searching, {count(rows.length, "message")} found</span>
          <button
            type="button"
            onClick={() => {
              reader.stopSearch()
              box.current?.focus()
            }}
          >
            Stop
          </button>
        </div>
      )}
      {!stream.source.charset.isKnown && format === "text" && (
        <p class="command">
          This browser does not know {stream.source.charset.name}, and shows the text as UTF-8.
        </p>
      )}
      {mode === "following" && state.error && <p class="command">Waiting: {state.error}</p>}
      {isAnswer && start < extent.first && (
        <p class="command">Everything before {extent.label(extent.first)} is discarded by now.</p>
      )}
      {isAnswer && state.error && (
        <div class="command">
          <Alert text={state.error} />
        </div>
      )}
      <Command text={command(props)} isBoxed={false} />
    </section>
  )
}

/** Whether the stream is an answer or a chat. It is then joined, unless the user has asked for rows. */
function useAnswer({ source, extent, reader }: StreamProps): boolean {
  const [canJoin, setCanJoin] = useState(false)
  const [wantsRows] = useState(parameter("as") !== null)
  // The first two events tell.
  const known = extent.isJson ? Math.min(extent.next - extent.first, 2) : 0
  useEffect(() => {
    if (known === 0 || canJoin) return
    const controller = new AbortController()
    const { signal } = controller
    const found = (follower?: AnswerFollower) => {
      if (!follower || signal.aborted) return
      setCanJoin(true)
      const { mode } = reader.state.value
      // The tail of a closed stream pauses by itself.
      if (!wantsRows && mode !== "page") reader.join(extent)
    }
    // The rows show the same error.
    AnswerFollower.open(source, signal).then(found, () => {})
    return () => controller.abort()
  }, [known])
  return canJoin
}

function heading({ extent, state }: Props): string {
  const { mode, rows, start, end, isDiscarded, joined } = state
  if (mode === "joined") return joined ? STATES[joined.state] : "Answer"
  if (isDiscarded) return "Discarded"
  const hasGap = rows.some((row) => "gap" in row)
  if (mode === "following") return hasGap ? "Following, with gaps" : "Following the end"
  if (end <= start) return "Messages"
  const range = extent.label(start) + (end - start > 1 ? ` to ${number(end - 1)}` : "")
  return start < extent.first ? `${range}, discarded before ${number(extent.first)}` : range
}

function command({ source, reader, extent, state }: Props): string {
  const path = streamPath(source.name)
  if (state.hasSnapshot || (state.isDiscarded && extent.snapshot !== undefined)) {
    return curl("", resourcePath(source.name, "bootstrap"))
  }
  if (state.isDiscarded) return curl("", `${path}?offset=oldest`)
  if (state.mode === "joined") return curl("-N", `${path}?offset=oldest&live=sse`)
  if (state.mode === "following") {
    const start = extent.isJson
      ? `tail_records=${reader.pageCount}`
      : `offset=${offsetText(state.start)}`
    return curl("-N", `${path}?${start}&live=sse`)
  }
  const span = Math.max(state.end - state.start, 1)
  const limit = !extent.isJson && { max_bytes: span }
  const query = Object.entries({ ...source.query(state.start, span), ...limit })
  return curl("", `${path}?${query.map((pair) => pair.join("=")).join("&")}`)
}

function Earlier({ extent, reader, state: { mode, start, hasSnapshot } }: Props) {
  if (hasSnapshot || start <= extent.first) return null
  if (reader.filter) return <More text="Search earlier" onClick={() => reader.search("earlier")} />
  if (mode === "following") return null
  return <More text="Earlier" onClick={() => reader.readBefore(start, extent)} />
}

function Later({ extent, reader, state: { mode, end } }: Props) {
  if (mode !== "page" || end >= extent.next) return null
  if (reader.filter) return <More text="Search later" onClick={() => reader.search("later")} />
  return <More text="Later" onClick={() => reader.read(end)} />
}

function More({ text, onClick }: { text: string; onClick: () => void }) {
  function click(event: MouseEvent) {
    // The button is gone on the first and the last page.
    ;(event.currentTarget as HTMLElement).closest("section")?.focus()
    onClick()
  }
  return (
    <p class="more">
      <button type="button" class="plain" data-repeats onClick={click}>
        {text}
      </button>
    </p>
  )
}

function GoTo({ extent, reader }: Props) {
  const hint = extent.isJson
    ? "A message number, or a time like 14:30, 2026-03-01 14:30 or 15m"
    : "A position in bytes"
  function go(event: KeyboardEvent) {
    const input = event.currentTarget as HTMLInputElement
    input.setCustomValidity("")
    if (event.key !== "Enter") return
    const text = input.value.trim()
    const timeMs = extent.isJson ? parseTime(text) : Number.NaN
    const wanted = parsePosition(text)
    if (wanted !== undefined) {
      const position = Math.min(wanted, extent.last)
      if (position < extent.first) reader.showDiscarded()
      else reader.read(position)
    } else if (timeMs >= 0) {
      reader.readSince(timeMs)
    } else {
      input.setCustomValidity(hint)
      input.reportValidity()
    }
  }
  return (
    <label>
      <span class="visually-hidden">Go to</span>
      <input
        placeholder={extent.isJson ? "Go to # or time" : "Go to byte"}
        title={hint}
        onKeyDown={go}
      />
    </label>
  )
}

function FollowButton({ info, extent, reader, state: { mode, end } }: Props) {
  const unseen = mode === "paused" ? extent.next - end : 0
  if (mode === "joined" || (info.status === "Closed" && unseen <= 0)) return null
  const follow = unseen > 0 ? `Follow (${extent.amount(unseen)} behind)` : "Follow"
  return (
    <button type="button" onClick={() => (mode === "following" ? reader.pause() : reader.resume())}>
      {mode === "following" ? "Pause" : follow}
    </button>
  )
}

/** In place of rows. */
function Nothing({ extent, reader, state }: Props) {
  const { first, next, snapshot } = extent
  const button = (text: string, onClick: () => void) => (
    <button type="button" onClick={onClick}>
      {text}
    </button>
  )
  if (state.error && state.mode === "page") {
    return (
      <Notice title="The messages could not be read">
        <Alert text={state.error} />
        {button("Try again", () => reader.read(state.start))}
      </Notice>
    )
  }
  if (state.isDiscarded || (first > 0 && first === next)) {
    return (
      <Notice title={`Everything before ${extent.label(first)} is discarded`}>
        {snapshot !== undefined && <p>The snapshot holds what it added up to.</p>}
        {snapshot !== undefined && button("Read as a newcomer", () => reader.read(snapshot, true))}
        {next > first && button("Read from the oldest message", () => reader.read(first))}
      </Notice>
    )
  }
  if (reader.filter && next > first) {
    const hasRest = state.start > first || (state.mode !== "following" && state.end < next)
    return (
      <Notice title="No message matches the filter">
        {state.end > state.start && (
          <p>{`${extent.label(state.start)} to ${number(state.end - 1)} were looked through.`}</p>
        )}
        {hasRest &&
          button("Search the rest of the stream", () => reader.search("later", "earlier"))}
      </Notice>
    )
  }
  return (
    <Notice title={next > 0 ? "No messages from there on" : "This stream is empty"}>
      {state.mode === "following" && <p>The next message appears here at once.</p>}
    </Notice>
  )
}
