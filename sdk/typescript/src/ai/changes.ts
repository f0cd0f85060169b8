/** What a page has changed in its messages, in a form that also applies to a newer conversation. */

import type { UIMessage } from "ai"
import { answerState, withState } from "./answer-state.js"

type Part = UIMessage["parts"][number]

/** The members of a tool's part that `addToolOutput` and `addToolApprovalResponse` set. */
export interface ToolResult {
  /** The call that this result belongs to. */
  toolCallId: string
  /** The new state of the part, such as `output-available`. */
  state: string
  /** What the tool has returned. */
  output?: unknown
  /** Why the tool has failed. */
  errorText?: string
  /** The user's decision, if the call needs one. */
  approval?: { id: string; approved?: boolean; reason?: string }
}

/** What a page has changed in the message `id`. It has no effect if it is applied again. */
export type Change =
  | { type: "remove"; id: string }
  | { type: "insert"; id: string; message: UIMessage; before?: string }
  | { type: "update"; id: string; members: Partial<UIMessage> }
  | { type: "result"; id: string; result: ToolResult }

/**
 * Of a message in `streaming`, only the tool results can come from the page. Another output for a
 * call in `answeredElsewhere` is a result that has come too late, and no edit.
 */
export function diff(
  earlier: UIMessage[],
  later: UIMessage[],
  streaming = new Set<string>(),
  answeredElsewhere = new Set<string>(),
): Change[] {
  // A change could not say which of two messages with one id it means.
  const repeated = new Set([...repeatedIds(earlier), ...repeatedIds(later)])
  const isUnique = ({ id }: UIMessage) => !repeated.has(id)
  const [before, after] = [earlier.filter(isUnique), later.filter(isUnique)]
  const places = new Map(before.map(({ id }, index) => [id, index]))
  const [changes, kept]: [Change[], Set<string>] = [[], new Set()]
  let added: UIMessage[] = []
  const insertAdded = (before?: string) => {
    for (const message of added) changes.push({ type: "insert", id: message.id, message, before })
    added = []
  }
  let previous = -1
  for (const message of after) {
    const place = places.get(message.id) ?? -1
    if (streaming.has(message.id)) {
      changes.push(...newResults(before[place], message))
    } else if (place > previous) {
      insertAdded(message.id)
      changes.push(...diffMessage(before[place] as UIMessage, message, answeredElsewhere))
      previous = place
    } else {
      // A message that has moved is removed and inserted.
      added.push(message)
      continue
    }
    kept.add(message.id)
  }
  insertAdded()
  const removed = before.filter(({ id }) => !kept.has(id))
  return [...removed.map(({ id }): Change => ({ type: "remove", id })), ...changes]
}

/** A message that has moved is removed too, but is still among `messages`. */
export function isRemoval({ type, id }: Change, messages: UIMessage[]): boolean {
  return type === "remove" && !messages.some((message) => message.id === id)
}

function repeatedIds(messages: UIMessage[]): string[] {
  const ids = new Set<string>()
  return messages.map(({ id }) => id).filter((id) => ids.has(id) || !ids.add(id))
}

function diffMessage(
  before: UIMessage,
  after: UIMessage,
  answeredElsewhere: Set<string>,
): Change[] {
  const results = newResults(before, after)
  const [expected] = apply([before], results) as [UIMessage]
  const members: Record<string, unknown> = {}
  const old = editable(expected)
  const edited = editable(after)
  for (const name of Object.keys({ ...old, ...edited }) as (keyof UIMessage)[]) {
    if (!isEqual(old[name], edited[name])) members[name] = after[name] ?? null
  }
  if (replacedOutputs(before, after).some((call) => !answeredElsewhere.has(call))) {
    members.parts = after.parts
  }
  if (Object.keys(members).length === 0) return results
  return [...results, { type: "update", id: after.id, members }]
}

/** A page cannot edit how an answer has ended, nor take back the result of a tool call. */
function editable(message: UIMessage) {
  const parts = partsOf(message).map((part) =>
    "toolCallId" in part ? [part.type, part.toolCallId, part.input] : part,
  )
  return { ...withState(message, "complete"), parts }
}

/** The parts with content. The store drops a `step-start` at the end of a message. */
export function partsOf(message: UIMessage): Part[] {
  const parts = Array.isArray(message.parts) ? message.parts : []
  return parts.filter((part) => isObject(part) && part.type !== "step-start")
}

/** The role and the text. Another database keeps these of a message, but perhaps not its id. */
export function textOf(message: UIMessage): string | undefined {
  const texts = partsOf(message).map((part) => (part.type === "text" ? part.text : ""))
  const text = texts.join("")
  return text ? `${message.role}: ${text}` : undefined
}

export const callKey = (id: string, { toolCallId }: { toolCallId: string }) => `${id} ${toolCallId}`

/** The keys of the calls that have one output in `before`, and another in `after`. */
export function replacedOutputs(before: UIMessage | undefined, after: UIMessage): string[] {
  const earlier = toolParts(before)
  const outputOf = ({ state, output, errorText }: ToolResult) => [state, output, errorText]
  const isReplaced = (part: ToolResult) => {
    const old = earlier.get(part.toolCallId)
    return old && hasOutput(old) && hasOutput(part) && !isEqual(outputOf(old), outputOf(part))
  }
  return [...toolParts(after).values()].filter(isReplaced).map((part) => callKey(after.id, part))
}

/** The keys of the calls that are open in `before`, and have an output in `after`. */
export function addedOutputs(before: UIMessage | undefined, after: UIMessage): string[] {
  const open = [...toolParts(before).values()].filter((part) => !hasOutput(part))
  const later = toolParts(after)
  return open
    .filter(({ toolCallId }) => hasOutput(later.get(toolCallId)))
    .map((part) => callKey(after.id, part))
}

export function newResults(before: UIMessage | undefined, after: UIMessage): Change[] {
  const earlier = toolParts(before)
  return [...toolParts(after).values()]
    .filter((part) => progress(part) > progress(earlier.get(part.toolCallId)))
    .map(({ toolCallId, state, output, errorText, approval }) => ({
      type: "result",
      id: after.id,
      result: { toolCallId, state, output, errorText, approval },
    }))
}

/** The first result of a tool call stays. A change of a removed message has no effect. */
export function apply(messages: UIMessage[], changes: Change[]): UIMessage[] {
  const changed = [...messages]
  const find = (wanted?: string) => changed.findIndex(({ id }) => id === wanted)
  for (const change of changes) {
    const index = find(change.id)
    const message = changed[index]
    if (!message) {
      if (change.type !== "insert") continue
      const next = find(change.before)
      changed.splice(next < 0 ? changed.length : next, 0, change.message)
    } else if (change.type === "remove") {
      changed.splice(index, 1)
    } else if (change.type === "result") {
      changed[index] = withResult(message, change.result)
    } else if (change.type === "update") {
      changed[index] = withMembers(message, change.members)
    }
  }
  return changed
}

/** The page that made the update may lack results, and the state of the answer. */
function withMembers(message: UIMessage, members: Partial<UIMessage>): UIMessage {
  const updated = { ...message, ...members }
  updated.metadata ??= undefined
  const [withResults = updated] = apply([updated], newResults(updated, message))
  return withState(withResults, answerState(message))
}

function withResult(message: UIMessage, result: ToolResult): UIMessage {
  const isOpen = (part: Part) =>
    "toolCallId" in part &&
    part.toolCallId === result.toolCallId &&
    progress(part) < progress(result)
  const parts = message.parts.map((part) =>
    isOpen(part) ? ({ ...part, ...result } as Part) : part,
  )
  return { ...message, parts }
}

function toolParts(message?: UIMessage): Map<string, ToolResult> {
  const parts = (message ? partsOf(message) : []).filter((part) => "toolCallId" in part)
  return new Map(parts.map((part) => [part.toolCallId, part]))
}

/** 0 while a tool call is open, 1 after the response to its approval, 2 with its output. */
export function progress(part?: { state?: string }): number {
  return `${part?.state}`.startsWith("output-") ? 2 : Number(part?.state === "approval-responded")
}

const hasOutput = (part?: ToolResult) => progress(part) === 2

/** Like a comparison of the JSON, without copying long texts. */
export function isEqual(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true
  if (!isContainer(a) || !isContainer(b)) return JSON.stringify(a) === JSON.stringify(b)
  if (Array.isArray(a) !== Array.isArray(b)) return false
  const [left, right] = [a as Record<string, unknown>, b as Record<string, unknown>]
  return Object.keys({ ...left, ...right }).every((name) => isEqual(left[name], right[name]))
}

export function isContainer(value: unknown): value is object {
  return isObject(value) && !("toJSON" in value && typeof value.toJSON === "function")
}

/** Checks the body of a request, since a malformed change would keep its chat from loading. */
export function isChange(value: unknown): value is Change {
  if (!isObject(value) || typeof value.id !== "string") return false
  const { type, id, message, members, result } = value
  if (type === "insert") return isObject(message) && message.id === id && areParts(message.parts)
  if (type === "result") return isObject(result) && "toolCallId" in result && areParts([result])
  if (type !== "update") return type === "remove"
  return (
    isObject(members) && !("id" in members) && (!("parts" in members) || areParts(members.parts))
  )
}

function areParts(parts: unknown): boolean {
  const isPart = (part: unknown) =>
    isObject(part) && (!("toolCallId" in part) || typeof part.state === "string")
  return Array.isArray(parts) && parts.every(isPart)
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null
}
