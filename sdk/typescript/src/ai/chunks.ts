/** Builds a message from chunks with the AI SDK, in a time that is linear in their number. */

import { readUIMessageStream, type UIMessage, type UIMessageChunk } from "ai"
import { addAsyncTools } from "./async-tools.js"
import { isEqual } from "./changes.js"
import { copy } from "./copy.js"

/** The SDK copies its whole message for each chunk, so it gets only so many parts at once. */
const PARTS_AT_ONCE = 8
const WITHOUT_PART = ["start", "finish", "message-metadata", "abort", "error"]
const WHOLE_PART = /^(start-step|file|source-url|source-document|reasoning-file|custom)$/

/** The chunks of one part of the message. */
type Group = { chunks: UIMessageChunk[]; step: number }

/** Joins the deltas of each part, even if they alternate with those of other parts. */
export function joinDeltas(chunks: UIMessageChunk[]): UIMessageChunk[] {
  const joined: UIMessageChunk[] = []
  const lastOfPart = new Map<string | undefined, number>()
  for (const chunk of chunks) {
    const key = partKey(chunk)
    const index = lastOfPart.get(key) ?? -1
    const both = join(joined[index], chunk)
    if (both) joined[index] = both
    else lastOfPart.set(key, joined.push(chunk) - 1)
  }
  return joined
}

export function join(first: UIMessageChunk | undefined, second: UIMessageChunk) {
  if (first?.type === "tool-input-delta" && second.type === first.type) {
    return { ...first, inputTextDelta: first.inputTextDelta + second.inputTextDelta }
  }
  if (!(first && "delta" in first && "delta" in second)) return undefined
  return { ...first, ...second, delta: first.delta + second.delta }
}

/** Returns the same key for all chunks that build one part. */
export function partKey(chunk: UIMessageChunk): string | undefined {
  if ("toolCallId" in chunk) return `tool ${chunk.toolCallId}`
  if (!("id" in chunk) || chunk.id == null) return undefined
  return `${chunk.type.replace(/^(text|reasoning)-.*/, "$1")} ${chunk.id}`
}

/** `continued` is the message that the chunks go on with. */
export async function toMessage(chunks: UIMessageChunk[], continued?: UIMessage) {
  const id = chunks.reduce(
    (id, chunk) => (chunk.type === "start" ? (chunk.messageId ?? id) : id),
    continued?.id ?? "",
  )
  const empty: UIMessage = { id, metadata: undefined, role: "assistant", parts: [] }
  const read = async (chunks: UIMessageChunk[], members: Partial<UIMessage> = {}) => {
    let last = { ...empty, ...members }
    // With another id, the SDK would begin a new message. The last chunk makes it yield the result.
    const all = [...chunks, { type: "start" } as const].map((chunk) =>
      chunk.type === "start" ? { ...chunk, messageId: id } : chunk,
    )
    const message = copy(last)
    for await (last of readUIMessageStream({ message, stream: streamOf(all) }));
    return last
  }
  const isWithoutPart = ({ type }: UIMessageChunk) => WITHOUT_PART.includes(type)
  const { metadata } = await read(chunks.filter(isWithoutPart), { metadata: continued?.metadata })
  const ofParts = joinDeltas(chunks.filter((chunk) => !isWithoutPart(chunk)))
  const [ofContinued = ofParts, ...groups] = groupByPart(ofParts, continued)
  const { parts } = await read(ofContinued, { parts: continued?.parts ?? [] })
  for (let index = 0; index < groups.length; index += PARTS_AT_ONCE) {
    parts.push(...(await read(groups.slice(index, index + PARTS_AT_ONCE).flat())).parts)
  }
  if (ofContinued !== ofParts) addAsyncTools(parts, ofParts, continued?.parts.length ?? 0)
  while (isEqual(parts.at(-1), { type: "step-start" })) parts.pop()
  return { ...(continued ?? empty), id, metadata, parts }
}

/**
 * The chunks that change parts of `continued`, and then those of each new part. Returns no group if
 * a chunk is of an unknown kind, which may change any part.
 */
function groupByPart(chunks: UIMessageChunk[], continued?: UIMessage): UIMessageChunk[][] {
  const first: Group = { chunks: [], step: 0 }
  const groups = [first]
  const current = new Map<string | undefined, Group>()
  for (const part of continued?.parts ?? []) current.set(partKey(part as UIMessageChunk), first)
  let step = 0
  for (const chunk of chunks) {
    const { type } = chunk
    if (type === "finish-step" || isTransient(chunk)) continue
    const key = partKey(chunk)
    if (key === undefined && !WHOLE_PART.test(type) && !type.startsWith("data-")) return []
    if (type === "start-step") step++
    let group = key === undefined ? undefined : current.get(key)
    const beginsPart =
      /^(text|reasoning)-start$/.test(type) ||
      (/^tool-input-(start|available|error)$/.test(type) && group?.step !== step)
    if (!group || beginsPart) {
      group = { chunks: [], step }
      groups.push(group)
      current.set(key, group)
    }
    if (replaces(chunk, group.chunks.at(-1))) group.chunks.pop()
    group.chunks.push(chunk)
  }
  return groups.map((group) => group.chunks)
}

export function isTransient(chunk: UIMessageChunk): boolean {
  return "transient" in chunk && !!chunk.transient
}

/** Whether the SDK expects a later chunk that takes this one's place in the message. */
export function isReplaceable(chunk: UIMessageChunk): boolean {
  if (chunk.type === "tool-output-available") return !!chunk.preliminary
  return chunk.type.startsWith("data-") && partKey(chunk) !== undefined && !isTransient(chunk)
}

export function replaces(chunk: UIMessageChunk, earlier?: UIMessageChunk): boolean {
  if (chunk.type !== earlier?.type || partKey(chunk) !== partKey(earlier)) return false
  return chunk.type.startsWith("data-") || chunk.type === "tool-output-available"
}

function streamOf<T>(items: T[]): ReadableStream<T> {
  return new ReadableStream({
    start(controller) {
      for (const item of items) controller.enqueue(item)
      controller.close()
    },
  })
}
