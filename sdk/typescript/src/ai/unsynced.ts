/** The requests of pages without a sync, whose messages are known only while they ask. */

import type { UIMessage } from "ai"
import { ask } from "./ask.js"
import type { AnswerAddress, Backend } from "./backend.js"
import { copy } from "./copy.js"
import { Replica } from "./replica.js"

/** What `useChat` passes to its transport. `messageId` names a message to edit or regenerate. */
type SendOptions = { messages: UIMessage[]; trigger: string; messageId?: string }

/** Only the object of a message shows that two requests come from one page. */
const pages = new WeakMap<UIMessage, UnsyncedPage>()

export class UnsyncedPage {
  readonly replica = new Replica()

  /** The page that has sent one of these messages as its question, or else a new one. */
  static of(chatId: string, messages: UIMessage[]): UnsyncedPage {
    const known = messages.map((message) => pages.get(message))
    return known.filter((page) => page?.chatId === chatId).at(-1) ?? new UnsyncedPage(chatId)
  }

  private constructor(readonly chatId: string) {}

  async ask(
    backend: Backend,
    { messages: given, trigger, messageId }: SendOptions,
    post: (messages: UIMessage[]) => Promise<AnswerAddress>,
  ): Promise<AnswerAddress> {
    const { replica } = this
    const namesLast = messageId !== undefined
    const isNewQuestion = trigger === "submit-message" && !namesLast
    const last = given.at(-1)
    const messages = copy(given)
    const isQuestion = last?.role === "user"
    if (isQuestion) pages.set(last, this)
    const { answer } = await ask(backend, replica.cache, {
      messages,
      isRepeated: isQuestion && (replica.base?.some(({ id }) => id === last.id) ?? namesLast),
      hasBase: !!replica.base,
      namesLast,
      changesTo(stored) {
        replica.messages = messages
        return replica.changesTo(stored, isNewQuestion)
      },
      post,
    })
    replica.setBase(messages)
    return answer
  }

  /** A page that removes its failed turn may have no other question of its own. */
  onFailure(asked: UIMessage[]): void {
    const beforeQuestion = asked.at(-2)
    if (beforeQuestion) pages.set(beforeQuestion, this)
  }
}
