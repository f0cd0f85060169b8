/**
 * Joins the events of an answer of the client packages (`docs/guides/ai-answers.md`). Anybody can
 * have written them, and their beginning can be discarded. So unlike the AI SDK, this code shows
 * whatever it gets, and trusts no member to have its type.
 */

import {
  type AnswerState,
  apply,
  type Change,
  type ChatEvent,
  continuedMessage,
  isChange,
  isObject,
  partKey,
  stateOf,
} from "./format"

export type Json = Record<string, unknown>

/** A message in the form of the AI SDK. */
export interface Turn extends Json {
  parts: Json[]
}

type Messages = Extract<ChatEvent, { type: "start" }>["messages"]
type Chunk = Extract<ChatEvent, { type: "chunk" }>["chunk"]
type End = Extract<ChatEvent, { type: "end" }>

/** The state of a tool call after each chunk. */
const TOOL_STATES: Record<string, string> = {
  "tool-input-start": "input-streaming",
  "tool-input-available": "input-available",
  "tool-input-error": "output-error",
  "tool-approval-request": "approval-requested",
  "tool-output-available": "output-available",
  "tool-output-error": "output-error",
  "tool-output-denied": "output-denied",
}

const WITHOUT_CONTENT =
  /^(start-step|finish-step|finish|abort|message-metadata|(text|reasoning)-end)$/

const objects = (list: unknown): Json[] => (Array.isArray(list) ? list.filter(isObject) : [])

/** The valid changes in an event of an answer, or in a record of a chat. */
export const changesIn = ({ changes }: Json): Change[] =>
  objects(changes).flatMap((it) => (isChange(it) ? it : []))

export const textOf = (value: unknown): string => (typeof value === "string" ? value : "")

/** Long numbers stay exact where the browser has `JSON.rawJSON`. */
export function parse(json: string): Json {
  const raw = (JSON as { rawJSON?: (text: string) => unknown }).rawJSON
  const exact = (_: string, value: unknown, context?: { source?: string }) =>
    typeof value === "number" && context?.source ? raw?.(context.source) : value
  const value: unknown = JSON.parse(json, raw && /\d{16}/.test(json) ? exact : undefined)
  return isObject(value) ? value : { value }
}

/** Whether a stream that begins with these events is an answer. */
export function isAnswer([first, second]: Json[]): boolean {
  const isContent = (event?: Json) =>
    event?.type === "token"
      ? typeof event.text === "string"
      : event?.type === "chunk" && isObject(event.chunk)
  if (first?.type !== "start") return isContent(first)
  const isEnd = second?.type === "end" && "reason" in second
  return Array.isArray(first.messages) || isContent(second) || isEnd
}

export class Conversation {
  state: AnswerState | "running" = "running"
  #earlier: Turn[] = []
  #answer: Turn = { role: "assistant", parts: [] }
  /** The parts that further chunks continue. */
  readonly #open = new Map<string | undefined, Json>()
  readonly #changes: Change[] = []
  /** The chunks of no part, which can report a failure or a stop. */
  readonly #reports: Chunk[] = []

  /** The messages, after what pages have changed during the answer, and `later`. */
  turns(later: Change[]): Turn[] {
    const turns = asMessages([...this.#earlier, this.#answer])
    return turnsOf(apply(turns, [...this.#changes, ...later]))
  }

  add(event: Json): void {
    if (event.type === "start") {
      this.#earlier = turnsOf(event.messages)
      if (continuedMessage(asMessages(this.#earlier))) this.#answer = this.#earlier.pop() as Turn
      for (const part of this.#answer.parts) if (part.toolCallId) this.#open.set(keyOf(part), part)
    } else if (event.type === "token") {
      const last = this.#answer.parts.at(-1)
      if (last?.type === "text") last.text = textOf(last.text) + textOf(event.text)
      else this.#answer.parts.push({ type: "text", text: event.text })
    } else if (event.type === "chunk" && isObject(event.chunk)) {
      this.#addChunk(event.chunk)
    } else if (event.type === "changes") {
      this.#changes.push(...changesIn(event))
    } else if (event.type === "end") {
      this.state = stateOf(event as End, this.#reports)
    } else if (event.type !== "heartbeat") {
      this.#answer.parts.push(event)
    }
  }

  #addChunk(chunk: Json): void {
    const type = textOf(chunk.type)
    const [, kind, step] = /^(text|reasoning)-(start|delta)$/.exec(type) ?? []
    const key = keyOf(chunk)
    if (key === undefined) this.#reports.push(chunk as Chunk)
    if (kind) {
      const part = this.#part(key ?? kind, { type: kind }, step === "start")
      part.text = textOf(part.text) + textOf(chunk.delta)
    } else if (type.startsWith("tool-")) {
      const { type: _, inputTextDelta, ...members } = chunk
      const part = this.#part(key, { type: "dynamic-tool" }, type === "tool-input-start")
      if (inputTextDelta) part.input = textOf(part.input) + textOf(inputTextDelta)
      this.#replace(key, part, { ...part, ...members, state: TOOL_STATES[type] ?? part.state })
    } else if (type === "start") {
      this.#answer.id ??= chunk.messageId
    } else if (type.startsWith("data-") && key !== undefined) {
      this.#part(key, chunk).data = chunk.data
    } else if (!WITHOUT_CONTENT.test(type)) {
      this.#answer.parts.push(chunk)
    }
  }

  /** The open part with this key. `initial` becomes that if there is none, or if it `begins`. */
  #part(key: string | undefined, initial: Json, begins = false): Json {
    const open = this.#open.get(key)
    if (open && !begins) return open
    this.#open.set(key, initial)
    this.#answer.parts.push(initial)
    return initial
  }

  #replace(key: string | undefined, old: Json, part: Json): void {
    const { parts } = this.#answer
    parts[parts.lastIndexOf(old)] = part
    this.#open.set(key, part)
  }
}

const asMessages = (turns: Turn[]) => turns as unknown as Messages

/** Names the part that a chunk builds. */
function keyOf({ type, id, toolCallId }: Json): string | undefined {
  const ids =
    toolCallId === undefined ? { id: textOf(id) || undefined } : { toolCallId: textOf(toolCallId) }
  return partKey({ type: textOf(type), ...ids } as Chunk)
}

const turnsOf = (messages: unknown): Turn[] =>
  objects(messages).map((message) => ({ ...message, parts: objects(message.parts) }))
