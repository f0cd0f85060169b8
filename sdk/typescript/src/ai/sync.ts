/** Keeps the messages of one `useChat` equal to the stored chat. */

import type { UIMessage } from "ai"
import { ignore, STREAM_ENDED } from "../errors.js"
import { Backoff } from "../http/retry.js"
import { sleep, unlessAborted } from "../signals.js"
import type { Address, AnswerAddress, Backend } from "./backend.js"
import { readMessages } from "./events.js"

/** These members of the result of `useChat`. */
export interface SyncedChat<M extends UIMessage = UIMessage> {
  id: string
  setMessages: (messages: M[]) => void
  sendMessage: (message: undefined, options: { metadata: unknown }) => Promise<void>
}

export interface SyncOptions {
  /** Called once, when the chat has the stored messages. */
  onLoaded?: () => void
  /** Gets a failure that has ended the sync, such as a 403. Default: `console.error`. */
  onError?: (error: unknown) => void
}

/** As the `metadata` of a request, it makes the transport read an answer instead of asking for one. */
export class Attachment {
  /** An automatic request after the answer has the same metadata. */
  isUsed = false

  constructor(
    readonly answer: AnswerAddress,
    readonly signal: AbortSignal,
  ) {}
}

export class ChatSync<M extends UIMessage> {
  readonly #backend: Backend
  readonly #chat: SyncedChat<M>
  readonly #options: SyncOptions
  readonly #signal: AbortSignal
  #isLoaded = false
  /** The answer that the chat shows. */
  #shown?: string
  /** The page's last question, until its answer has ended. */
  #question: Promise<unknown> = Promise.resolve()

  constructor(backend: Backend, chat: SyncedChat<M>, options: SyncOptions, signal: AbortSignal) {
    this.#backend = backend
    this.#chat = chat
    this.#options = options
    this.#signal = signal
  }

  async run(): Promise<void> {
    const { onError = console.error } = this.#options
    const backoff = new Backoff()
    try {
      for (;;) {
        const hasPassed = await this.#step().catch(ignore(...STREAM_ENDED, "STREAM_REPLACED"))
        if (hasPassed) backoff.reset()
        else await sleep(backoff.next(), this.#signal)
      }
    } catch (error) {
      if (!this.#signal.aborted) onError(error)
    }
  }

  /** The page asks a question. `answered` resolves with the id of the answer when that has ended. */
  expect(answered: Promise<string | undefined>): void {
    const done = answered.then((id) => {
      this.#shown = id ?? this.#shown
    })
    this.#question = Promise.all([this.#question, done]).then(() => {})
  }

  /** A question that is asked before the chat has loaded must not replace the stored messages. */
  async withHistory(messages: M[]): Promise<M[]> {
    if (this.#isLoaded) return messages
    const signal = this.#signal
    const { answer } = await this.#backend.locate({ signal })
    const stored = answer ? ((await readMessages(this.#backend.events(answer), signal)) as M[]) : []
    const ids = new Set(stored.map(({ id }) => id))
    const all = [...stored, ...messages.filter(({ id }) => !ids.has(id))]
    this.#show(all)
    return all
  }

  /** Shows the newest answer, or waits for the next one. */
  async #step(): Promise<true> {
    const [signal, question] = [this.#signal, this.#question]
    await unlessAborted(question, signal)
    const { chat, answer } = await this.#backend.locate({ signal, retryForMs: Infinity })
    const news = answer && answer.id !== this.#shown && (await this.#load(answer))
    if (question !== this.#question) return true
    if (!news) {
      this.#show()
      await this.#nextTurn(chat)
      return true
    }
    this.#shown = answer.id
    this.#show(news as M[])
    if (answer.closed) return true
    await this.#chat.sendMessage(undefined, { metadata: new Attachment(answer, signal) })
    return true
  }

  /** The chunks of a running answer go through `useChat`, which then also has its status. */
  async #load(answer: AnswerAddress): Promise<UIMessage[]> {
    const [events, signal] = [this.#backend.events(answer), this.#signal]
    if (answer.closed) return readMessages(events, signal)
    for await (const { messages } of events.follow({ signal })) {
      if (messages[0]?.type === "start") return messages[0].messages
    }
    return []
  }

  async #nextTurn(chat: Address) {
    const options = { offset: chat.offset, waitForCreation: true, signal: this.#signal }
    for await (const { messages } of this.#backend.turns(chat).follow(options)) {
      if (messages.length > 0) return
    }
  }

  #show(messages?: M[]) {
    this.#signal.throwIfAborted()
    if (messages) this.#chat.setMessages(messages)
    if (!this.#isLoaded) this.#options.onLoaded?.()
    this.#isLoaded = true
  }
}
