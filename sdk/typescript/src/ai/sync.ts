/** Keeps the messages of one `useChat` equal to the stored chat. */

import type { UIMessage, UIMessageChunk } from "ai"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { Backoff } from "../http/retry.js"
import { sleep, unlessAborted } from "../signals.js"
import type { Address, AnswerAddress, Backend } from "./backend.js"
import { readMessages } from "./events.js"

/** The time between tries after the backend has refused a request, for example during a login. */
const REFUSAL_DELAY_MS = 5000

/** The result of `useChat`, or an instance of `Chat`. */
export interface SyncedChat<M extends UIMessage = UIMessage> {
  id: string
  messages?: M[]
  setMessages?: (messages: M[]) => void
  sendMessage: (message: undefined, options: { metadata: unknown }) => Promise<void>
  clearError?: () => void
}

export interface SyncOptions {
  /** Called when the chat has the stored messages: at first, and again after `onError`. */
  onLoaded?: () => void
  /** Gets a refusal, such as a 403. The sync tries again every 5 s. Default: `console.error`. */
  onError?: (error: unknown) => void
}

export interface Reading {
  chunks: ReadableStream<UIMessageChunk>
  /** Resolves at the end: with the answer's id, or with null if the chat differs from the store. */
  shown: Promise<string | null>
}

/** As the `metadata` of a request, it makes the transport read an answer instead of asking for one. */
export class Attachment {
  /** Set by the first request. An automatic one after the answer has the same metadata. */
  reading?: Reading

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
  #hasFailed = false
  /** The answer that the chat shows. */
  #shown?: string | null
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
    while (!this.#signal.aborted) {
      try {
        await this.#step()
        backoff.reset()
      } catch (error) {
        if (this.#signal.aborted) return
        const hasEnded = hasCode(error, ...STREAM_ENDED)
        this.#hasFailed ||= !hasEnded
        if (!hasEnded) onError(error)
        await sleep(hasEnded ? backoff.next() : REFUSAL_DELAY_MS, this.#signal).catch(() => {})
      }
    }
  }

  /** The page has an answer of its own. `shown` is that of its `Reading`, or nothing on failure. */
  expect(shown: Promise<string | null | undefined>): void {
    const done = shown.then((id) => {
      if (id !== undefined) this.#shown = id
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
  async #step(): Promise<void> {
    const [signal, question] = [this.#signal, this.#question]
    await unlessAborted(question, signal)
    const { chat, answer } = await this.#backend.locate({ signal, retryForMs: Infinity })
    const news = answer && answer.id !== this.#shown && (await this.#load(answer))
    if (question !== this.#question) return
    if (!news) {
      const isDeleted = !answer && this.#shown !== undefined
      if (isDeleted) this.#shown = undefined
      this.#show(isDeleted ? [] : undefined)
      return this.#nextTurn(chat)
    }
    this.#shown = answer.id
    this.#show(news as M[])
    this.#chat.clearError?.()
    if (answer.closed) return
    const attachment = new Attachment(answer, signal)
    await this.#chat.sendMessage(undefined, { metadata: attachment })
    if ((await attachment.reading?.shown) === null && this.#shown === answer.id) this.#shown = null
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
    const { offset } = chat
    const options = { offset, waitForCreation: offset === "-1", signal: this.#signal }
    for await (const { messages } of this.#backend.turns(chat).follow(options)) {
      if (messages.length > 0) return
    }
  }

  #show(messages?: M[]) {
    this.#signal.throwIfAborted()
    if (messages && this.#chat.setMessages) this.#chat.setMessages(messages)
    else if (messages) this.#chat.messages = messages
    if (!this.#isLoaded || this.#hasFailed) this.#options.onLoaded?.()
    this.#isLoaded = true
    this.#hasFailed = false
  }
}
