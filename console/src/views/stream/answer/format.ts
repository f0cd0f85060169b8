/**
 * The format of chats, from the TypeScript package. The build leaves out the AI SDK, which these
 * functions do not call.
 */

export type { AnswerState } from "../../../../../sdk/typescript/src/ai/answer-state"
export {
  apply,
  type Change,
  isChange,
  isObject,
} from "../../../../../sdk/typescript/src/ai/changes"
export { partKey } from "../../../../../sdk/typescript/src/ai/chunks"
export {
  type ChatEvent,
  continuedMessage,
  stateOf,
} from "../../../../../sdk/typescript/src/ai/events"
export { answerPrefix, CHAT_PREFIX } from "../../../../../sdk/typescript/src/ai/names"
