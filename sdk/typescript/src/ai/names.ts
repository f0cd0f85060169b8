/** The names of the streams of a chat. */

export const CHAT_PREFIX = "chat-"

/** The name of an answer's stream is this prefix and the answer's id. */
export const answerPrefix = (chatId: string): string => `answer-${chatId}.`
