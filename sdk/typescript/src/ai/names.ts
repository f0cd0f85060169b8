/** The names of the streams of a chat. */

export const CHAT_PREFIX = "chat-"

/** The id of an answer follows it. */
export const answerPrefix = (chatId: string): string => `answer-${chatId}.`
