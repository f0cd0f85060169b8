/** Reads and writes the messages of one `Chat`. */

import type { ChatStatus, UIMessage } from "ai"
import type { ToolResult } from "./changes.js"

/** How often the messages of a chat without a callback for changes are compared. */
const POLL_MS = 250

/** The result of `useChat`, or an instance of `Chat`. */
export interface SyncedChat<M extends UIMessage = UIMessage> {
  /** The id of the chat. */
  id: string
  /** The messages that the page shows. */
  messages?: M[]
  /** Replaces the messages. Without it, the sync assigns to `messages`. */
  setMessages?: (messages: M[]) => void
  /** The sync calls it to show an answer that this browser tab has not asked for. */
  sendMessage: (message: undefined, options: { metadata: unknown }) => Promise<void>
  /** Resets the error of the chat. */
  clearError?: () => void
}

/** What instances of `Chat` have besides. `useChatSync` adds the same to the result of `useChat`. */
interface Internals {
  status?: ChatStatus
  addToolOutput?: (result: ToolResult) => unknown
  addToolApprovalResponse?: (approval: unknown) => unknown
  "~registerMessagesCallback"?: (onChange: () => void) => () => void
  /** Only `useChatSync` sets this. It returns nothing while `useChat` changes to another `Chat`. */
  "~readMessages"?: () => { messages: UIMessage[]; isRendered: boolean } | undefined
}

export class Page {
  readonly #chat: SyncedChat & Internals

  constructor(chat: SyncedChat) {
    this.#chat = chat
  }

  /** A result of `useChat` without `useChatSync` has only the messages of one render. */
  get isReadable(): boolean {
    const { messages, setMessages, "~readMessages": readMessages } = this.#chat
    return !!readMessages || (!!messages && !setMessages)
  }

  /** The last message of the `Chat`, even if React has not rendered it. */
  get last(): UIMessage | undefined {
    return this.#current()?.messages.at(-1)
  }

  /**
   * The messages, if they belong to this chat. A list that React has not rendered, and that has
   * none of the `known` messages, can be that of another chat, or be emptied for one.
   */
  read(known: UIMessage[]): UIMessage[] | undefined {
    const current = this.#current()
    if (!current) return undefined
    const { messages, isRendered } = current
    const isOwn = isRendered || messages.some((message) => known.includes(message))
    return isOwn ? [...messages] : undefined
  }

  /** Returns the messages as the page has them. Vue and Svelte wrap them in proxies. */
  write(messages: UIMessage[]): UIMessage[] {
    if (this.#chat.setMessages) this.#chat.setMessages(messages)
    else this.#chat.messages = messages
    return [...(this.#current()?.messages ?? messages)]
  }

  get isBusy(): boolean {
    return this.#chat.status === "submitted" || this.#chat.status === "streaming"
  }

  /** Returns a function that ends the calls. */
  onChange(listener: () => void): () => void {
    // A request follows the change of the messages in the same turn of the event loop. React
    // renders after both.
    const deferred = () => void Promise.resolve().then(listener)
    const end = this.#chat["~registerMessagesCallback"]?.(
      this.#chat["~readMessages"] ? listener : deferred,
    )
    if (end) return end
    const timer = setInterval(listener, POLL_MS)
    return () => clearInterval(timer)
  }

  /** Unlike `write`, this lasts in a message that `useChat` is still building. */
  async addResult(result: ToolResult): Promise<void> {
    if (result.state.startsWith("output-")) await this.#chat.addToolOutput?.(result)
    else await this.#chat.addToolApprovalResponse?.(result.approval)
  }

  #current(): { messages: UIMessage[]; isRendered: boolean } | undefined {
    const { messages = [], "~readMessages": readMessages } = this.#chat
    if (readMessages) return readMessages()
    return this.isReadable ? { messages, isRendered: true } : undefined
  }
}
