/**
 * Makes a conversation with interrupted answers acceptable to a model. The Python package has the
 * same rules, and tests/chat-repairs.json has the examples for both.
 */

import type { UIMessage } from "ai"

const INTERRUPTED = "The tool call was interrupted. It may or may not have taken effect."

/** The members that the rules read, of all kinds of parts. */
interface Part {
  type: string
  state?: string
  text?: string
  providerMetadata?: unknown
  toolCallId?: string
  providerExecuted?: boolean
  approval?: { approved?: boolean }
  preliminary?: boolean
  output?: unknown
  errorText?: string
}

/**
 * Returns the messages for the model's prompt. A stop or a crash can leave tool calls without a
 * result and reasoning without an answer, which models refuse. The argument is not changed.
 */
export function repairMessages<M extends Omit<UIMessage, "id">>(messages: M[]): M[] {
  return messages.flatMap((message, index) => {
    if (message.role !== "assistant") return [message]
    const isContinued = index === messages.length - 1
    const parts = withoutLoneReasoning(message.parts.flatMap((part) => repair(part, isContinued)))
    return parts.every(({ type }) => type === "step-start") ? [] : [{ ...message, parts }]
  })
}

function repair(part: Part, isContinued: boolean): Part[] {
  if (part.toolCallId !== undefined) return repairToolCall(part, isContinued)
  if (part.state !== "streaming") return [part]
  // The metadata can refer to an item that the provider has never completed.
  const { providerMetadata: _, ...text } = part
  return isContent(part) ? [text] : []
}

function repairToolCall(part: Part, isContinued: boolean): Part[] {
  const { output: _, preliminary, ...call } = part
  if (call.state?.startsWith("output-") && !preliminary) return [part]
  // This request is the one that brings the user's decision.
  if (isContinued && call.state === "approval-responded") return [part]
  // The page may still be running this tool.
  if (isContinued && call.state === "input-available") return []
  const hasNotRun = call.state === "input-streaming" || call.state === "approval-requested"
  // A provider accepts only its own results for its tools.
  if (hasNotRun || call.providerExecuted) return []
  if (call.approval?.approved === false) return [{ ...call, state: "output-denied" }]
  return [{ ...call, state: "output-error", errorText: INTERRUPTED }]
}

/** Keeps reasoning only if its step goes on with content. */
function withoutLoneReasoning(parts: Part[]): Part[] {
  const kept: Part[] = []
  let contentFollows = false
  for (const part of [...parts].reverse()) {
    if (part.type === "step-start") contentFollows = false
    contentFollows ||= isContent(part)
    if (contentFollows || !part.type.startsWith("reasoning")) kept.push(part)
  }
  return kept.reverse()
}

function isContent({ type, text, toolCallId }: Part): boolean {
  return type === "text" ? !!text?.trim() : type === "file" || toolCallId !== undefined
}
