/** Recognises a copy of a message or of a conversation that was made before its end was written. */

import type { UIMessage } from "ai"
import { isEqual, partsOf } from "./changes.js"

/** The members of a part that grow while the model writes it. */
type GrowingPart = { type: string; text?: string; state?: string; input?: unknown }

/** Whether `copy` is the beginning of the answer `whole`, and no edit of it. */
export function isEarlierCopy(copy: UIMessage, whole: UIMessage): boolean {
  const copied: GrowingPart[] = partsOf(copy)
  const written: GrowingPart[] = partsOf(whole)
  let lacksEnd = copied.length < written.length
  for (const [index, { type, text = "", state, input }] of copied.entries()) {
    const part = written[index]
    if (part?.type !== type) return false
    const wholeText = part.text ?? ""
    if (state === "streaming" || state === "input-streaming") {
      if (!wholeText.startsWith(text)) return false
      lacksEnd ||= !isEqual([text, state, input], [wholeText, part.state, part.input])
    } else if (text !== wholeText) {
      return false
    }
  }
  return whole.role === "assistant" && lacksEnd
}

/** `filter`, `slice` and `map` keep the objects of parts. A list from a cache has its own. */
export function isDerivedFrom(messages: UIMessage[], earlier: UIMessage[]): boolean {
  if (messages.length === 0 || messages[0] === earlier[0]) return true
  const objectsOf = ({ parts }: UIMessage): unknown[] => [parts, ...parts]
  const known = new Set(earlier.flatMap(objectsOf))
  return messages.flatMap(objectsOf).some((object) => known.has(object))
}

/**
 * If `messages` lacks only the end of `current`, it is an older copy. The result is then `current`
 * with the messages that were appended to the copy. For any other list, there is no result, and
 * neither for one that has another answer to the newest question.
 */
export function withNewerTurns(
  messages: UIMessage[],
  current: UIMessage[],
): UIMessage[] | undefined {
  const byId = new Map(current.map((message) => [message.id, message]))
  const shared = messages.filter(({ id }) => byId.has(id))
  const newest = shared.at(-1)
  if (!newest || shared.some(({ id }, index) => id !== current[index]?.id)) return undefined
  const original = current[shared.length - 1] as UIMessage
  const isEdit =
    newest === messages.at(-1) && newest.role === "user" && !isEqual(newest.parts, original.parts)
  const end = current.slice(shared.length)
  const lacksEnd = end.length > 0 || isEarlierCopy(newest, original)
  const appended = messages.slice(messages.indexOf(newest) + 1)
  const isAnswer = (message?: UIMessage) => message?.role === "assistant"
  const hasOtherAnswer = isAnswer(appended[0]) && isAnswer(end[0])
  if (isEdit || (hasOtherAnswer && end.every(isAnswer)) || !lacksEnd) return undefined
  // An edit or a regeneration has then replaced the end of the copy.
  if (hasOtherAnswer) return current
  return [...current.slice(0, shared.length), ...appended, ...end]
}
