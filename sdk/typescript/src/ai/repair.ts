/**
 * Makes a conversation with interrupted answers acceptable to a model. The Python package has the
 * same rules, and tests/chat-repairs.json has the examples for both.
 */

import type { UIMessage } from "ai"
import { answerState } from "./answer-state.js"
import { hasItemId, type ProviderPart, withoutItemId } from "./item-ids.js"

const INTERRUPTED = "The tool call was interrupted. It may or may not have taken effect."
/** The beginning of a JSON object, which can be empty. */
const OBJECT_START = /^\s*(\{\s*"|\{\s*$|$)/
const ANTHROPIC_CALL_ID = /^(srv|mcp)toolu_/

/** The members that the rules read, of all kinds of parts. */
interface Part extends ProviderPart {
  type: string
  state?: string
  text?: string
  input?: unknown
  rawInput?: unknown
  approval?: { approved?: boolean }
  preliminary?: boolean
  output?: unknown
  errorText?: string
  /** On a `step-start`: the calls of which the model was told that they go on running. */
  runningToolResults?: { toolCallId: string }[]
}

/**
 * Returns the messages for the model's prompt. A stop or a crash can leave tool calls without a
 * result and reasoning without an answer, which models refuse. The argument is not changed.
 *
 * | unfinished part | the model gets |
 * | --- | --- |
 * | text | the text so far |
 * | reasoning that is cut off, or is the answer's last part | nothing |
 * | a tool call that may have begun | an error which says that the call was interrupted |
 * | a call that lacks its input or approval | nothing |
 * | a call whose JSON was cut off by the token limit | the failed call, with the input `{}` |
 * | a call that the provider runs | nothing, unless the provider has paused it |
 *
 * A step is one response of the provider. A step that has only blank text is omitted. Otherwise
 * only steps with an unfinished part change.
 *
 * - A provider can pause a call of a tool that it runs itself, either to wait for one of your
 *   tools, or with Anthropic's `pause_turn`. The prompt keeps that call if the request continues
 *   the answer, and omits it after a new question.
 * - From an unfinished step of OpenAI's Responses API, the prompt keeps only the text and the
 *   calls of your own tools, without OpenAI's item ids.
 * - The prompt keeps complete reasoning that has a signature, such as Anthropic's.
 *
 * The messages of a POST do not say that an answer was stopped, so their parts decide. A step
 * counts as finished if its last text or call is complete. So does a step that your framework has
 * closed after an error. A call that Anthropic was running at the stop looks paused, so a retry
 * can run it again. The messages of `ChatStore.load` do record the stop. There, the last step
 * counts as unfinished, unless it calls one of your tools.
 *
 * @example
 * ```ts
 * import { convertToModelMessages, type UIMessage } from "ai"
 * import { repairMessages } from "headwater-client/ai"
 *
 * const toPrompt = (messages: UIMessage[]) => convertToModelMessages(repairMessages(messages))
 * ```
 */
export function repairMessages<M extends Omit<UIMessage, "id">>(messages: M[]): M[] {
  return messages.flatMap((message, index) => {
    if (message.role !== "assistant") return [message]
    const isContinued = index === messages.length - 1
    const steps = stepsOf(message.parts)
    const aborted = answerState({ ...message, id: "" }) === "complete" ? undefined : steps.at(-1)
    const parts = steps.flatMap((step) => repairStep(step, isContinued, step === aborted))
    return parts.every(({ type }) => type === "step-start") ? [] : [{ ...message, parts }]
  })
}

/** A step has the parts of one response of the provider. */
function stepsOf(parts: Part[]): Part[][] {
  const steps: Part[][] = [[]]
  for (const part of parts) {
    if (part.type === "step-start") steps.push([])
    steps.at(-1)?.push(part)
  }
  return steps
}

/** `isAborted` is false if that is unknown: the messages of a POST do not say how they have ended. */
function repairStep(step: Part[], isContinued: boolean, isAborted: boolean): Part[] {
  const waiting = new Set(isContinued ? waitingCalls(step, isAborted) : [])
  const parts = step.flatMap((part) => (waiting.has(part) ? [part] : repair(part, isContinued)))
  const isBroken =
    // While the application's tools run, the response is complete.
    (isAborted && !step.some(isOwnCall)) ||
    step.some((part) => isCut(part) && !waiting.has(part)) ||
    withoutLoneReasoning(step).length < step.length
  const kept = isBroken && step.some(hasItemId) ? withoutReferences(parts) : parts
  return withoutLoneBlanks(withoutLoneReasoning(kept))
}

/** The calls that rightly lack a result when the model goes on with their message. */
function waitingCalls(step: Part[], isAborted: boolean): Part[] {
  const running = new Set<unknown>(step[0]?.runningToolResults?.map((call) => call.toolCallId))
  // A provider pauses its own calls until it has the results of the application's tools.
  const bringsResult = step.some((part) => isOwnCall(part) && repair(part, true).length > 0)
  const resumes = bringsResult || (!isAborted && mayBePaused(step))
  return step.filter(
    ({ state, providerExecuted, toolCallId }) =>
      state === "input-available" && (providerExecuted ? resumes : running.has(toolCallId)),
  )
}

/** Only Anthropic can end a response before it runs its calls (`pause_turn`). */
function mayBePaused(step: Part[]): boolean {
  const isAnthropic = step.some(({ toolCallId }) => ANTHROPIC_CALL_ID.test(String(toolCallId)))
  return isAnthropic && !step.some((part) => isOwnCall(part) || isStreaming(part))
}

/** Whether the response has ended within this part. */
function isCut(part: Part): boolean {
  const { state, providerExecuted, preliminary } = part
  if (providerExecuted && (state === "input-available" || preliminary)) return true
  return isStreaming(part) || hasCutInput(part)
}

function isStreaming({ state }: Part): boolean {
  return state === "streaming" || state === "input-streaming"
}

/** The SDK keeps JSON that it cannot parse as a string. Other strings are the input of their tool. */
function hasCutInput({ state, input, rawInput }: Part): boolean {
  const text = input ?? rawInput
  if (state !== "output-error" || typeof text !== "string" || !OBJECT_START.test(text)) return false
  try {
    JSON.parse(text)
    return false
  } catch {
    return true
  }
}

/** Keeps what a prompt can have by its content. The items of a broken response may not be stored. */
function withoutReferences(parts: Part[]): Part[] {
  return parts.flatMap((part) => {
    if (isContent(part) && !part.providerExecuted) return [withoutItemId(part)]
    return part.providerExecuted || hasItemId(part) ? [] : [part]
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
  if (hasCutInput(part)) {
    const { rawInput: _, ...failed } = part
    return part.providerExecuted ? [] : [{ ...failed, input: {} }]
  }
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
function withoutLoneReasoning(step: Part[]): Part[] {
  const lastContent = step.map(isContent).lastIndexOf(true)
  return step.filter(({ type }, index) => index < lastContent || !type.startsWith("reasoning"))
}

/** Each step becomes a message of the prompt, and models refuse one that has only blank text. */
function withoutLoneBlanks(step: Part[]): Part[] {
  return step.some(isContent) ? step : step.filter(({ type }) => type !== "text")
}

function isOwnCall({ toolCallId, providerExecuted }: Part): boolean {
  return toolCallId !== undefined && !providerExecuted
}

function isContent({ type, text, toolCallId }: Part): boolean {
  return type === "text" ? !!text?.trim() : type === "file" || toolCallId !== undefined
}
