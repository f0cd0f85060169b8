/** An answer or a chat as running text, with its tool calls and its state. */

import type { ComponentChildren } from "preact"
import { streamPath } from "../../../api/paths"
import { Link } from "../../../router"
import { Name } from "../../../ui/text"
import { contains } from "../charset"
import { indent, markedJson, prose } from "../content"
import { type Json, type Turn, textOf } from "./conversation"
import type { Joined } from "./follow"
import { isObject } from "./format"

export const STATES: Record<Joined["state"], string> = {
  running: "Answer is running",
  complete: "Answer is complete",
  stopped: "Answer was stopped",
  failed: "Answer has failed",
  interrupted: "Answer was interrupted",
  unfinished: "Answer is closed without an end",
  missing: "Answer does not exist",
  refused: "Answer may not be read",
}

const OMITTED = {
  discarded: "The beginning of this answer is discarded.",
  "too long": "This answer is too long to be joined. The rows have the rest.",
}

const WITHOUT_TEXT: Partial<Record<Joined["state"], string>> = {
  missing:
    "The answer with the messages has expired or was deleted, or this chat is a fork or a copy.",
  refused: "The messages are in another stream, which your key or link may not read.",
}

const TOOL_STATES = new Map([
  ["input-streaming", "gets its input"],
  ["input-available", "has no result"],
  ["approval-requested", "waits for approval"],
  ["approval-responded", "has a response to its approval"],
  ["output-available", "done"],
  ["output-error", "failed"],
  ["output-denied", "denied"],
])

/** Shorter JSON stays on one line. Of longer JSON, only so much is shown. */
const LINE_CHARS = 240
const JSON_CHARS_MAX = 20_000

interface Props {
  joined: Joined
  bucket: string
  filter: string
}

export function JoinedAnswer({ joined, bucket, filter }: Props) {
  const { turns, state, answerId, omitted } = joined
  const isShown = (part: Json) =>
    part.type !== "step-start" && (!filter || contains(JSON.stringify(part), filter))
  const shown = turns.map((turn) => ({ ...turn, parts: turn.parts.filter(isShown) }))
  return (
    <div class="conversation">
      {omitted && <p class="soft">{OMITTED[omitted]}</p>}
      {shown.map((turn) => turn.parts.length > 0 && <Message turn={turn} />)}
      {shown.every((turn) => turn.parts.length === 0) && (
        <p class="soft">
          {WITHOUT_TEXT[state] ?? (filter ? "No part matches the filter." : "No text.")}
        </p>
      )}
      {answerId && (
        <p class="soft">
          The events are in{" "}
          <Link to={`${streamPath({ bucket, id: answerId })}?as=json`}>
            <Name text={answerId} />
          </Link>
        </p>
      )}
    </div>
  )
}

function Message({ turn: { role, metadata, parts } }: { turn: Turn }) {
  const state = isObject(metadata) && textOf(metadata.answerState)
  return (
    <div class={role === "user" ? "turn question" : "turn"}>
      <p class="role">
        <Name text={textOf(role)} />
        {state && <span class="error"> {prose(state)}</span>}
      </p>
      {parts.map((part) => (
        <Part part={part} />
      ))}
    </div>
  )
}

function Part({ part }: { part: Json }) {
  const type = textOf(part.type)
  const text = (value: unknown) => <p class="prose">{prose(textOf(value))}</p>
  if (type === "text") return text(part.text)
  if (type === "error") return <div class="error">{text(part.errorText)}</div>
  if (type === "reasoning") return <Aside title="Reasoning">{text(part.text)}</Aside>
  if (!("toolCallId" in part)) {
    const { type: _, ...members } = part
    return (
      <Aside title={<Name text={type || "Message"} />}>
        <Value value={members} />
      </Aside>
    )
  }
  const title = (
    <>
      Tool <Name text={textOf(part.toolName) || type.replace(/^tool-/, "")} />{" "}
      <span class={part.state === "output-error" ? "error" : "soft"}>
        {TOOL_STATES.get(textOf(part.state))}
      </span>
    </>
  )
  const values = { Input: part.input, Result: part.output, Error: part.errorText }
  return (
    <Aside title={title}>
      <dl class="pairs">
        {Object.entries(values).map(
          ([name, value]) =>
            value !== undefined && [
              <dt>{name}</dt>,
              <dd>
                <Value value={value} />
              </dd>,
            ],
        )}
      </dl>
    </Aside>
  )
}

const Aside = (props: { title: ComponentChildren; children: ComponentChildren }) => (
  <div class="part">
    <p class="role">{props.title}</p>
    {props.children}
  </div>
)

function Value({ value }: { value: unknown }) {
  const whole = typeof value === "string" ? value : JSON.stringify(value)
  const text = whole.length > JSON_CHARS_MAX ? `${whole.slice(0, JSON_CHARS_MAX)}…` : whole
  if (typeof value === "string") return <code>{prose(text)}</code>
  return <code>{markedJson(text.length > LINE_CHARS ? indent(text) : text)}</code>
}
