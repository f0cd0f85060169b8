/** The page's half: asks the backend, and reads the answers from Headwater. */

import { type ChatTransport, HttpChatTransport, type UIMessage, type UIMessageChunk } from "ai"
import { childController, onAbort, unlessAborted } from "../signals.js"
import { readAnswer } from "./answer-reader.js"
import { type AnswerAddress, Backend } from "./backend.js"
import { Attachment, ChatSync, type Reading, type SyncedChat, type SyncOptions } from "./sync.js"

type Send<M extends UIMessage> = Parameters<ChatTransport<M>["sendMessages"]>[0]
type Reconnect = Parameters<ChatTransport<UIMessage>["reconnectToStream"]>[0] & {
  abortSignal?: AbortSignal
}
type Chunks = ReadableStream<UIMessageChunk>

/**
 * Chats that the page is leaving or resuming in this turn of the event loop. `useChat` then aborts
 * its request too, which is no stop by the user. A page may create a transport on each render.
 */
const switching = new Set<string>()

function markSwitching(chatId: string) {
  switching.add(chatId)
  queueMicrotask(() => queueMicrotask(() => switching.delete(chatId)))
}

/**
 * Replaces `DefaultChatTransport`, and takes its options. The route at `api` uses `ChatStore`.
 * Create it once, outside of components.
 */
export class HeadwaterChatTransport<M extends UIMessage = UIMessage> extends HttpChatTransport<M> {
  readonly resumeStreamIsReplay = true
  readonly #syncs = new Map<string, ChatSync<M>>()

  constructor(options: ConstructorParameters<typeof HttpChatTransport<M>>[0] = {}) {
    super(options)
  }

  /**
   * Loads the stored messages into a chat, and shows the answers that are running or that other
   * tabs ask for. Returns a function that ends this. In React, use `useChatSync`.
   */
  sync(chat: SyncedChat<M>, options: SyncOptions = {}): () => void {
    const running = new AbortController()
    const sync = new ChatSync(this.#backend(chat.id), chat, options, running.signal)
    this.#syncs.set(chat.id, sync)
    void sync.run()
    return () => {
      markSwitching(chat.id)
      running.abort()
      if (this.#syncs.get(chat.id) === sync) this.#syncs.delete(chat.id)
    }
  }

  override async sendMessages(options: Send<M>): Promise<Chunks> {
    const { chatId, metadata, abortSignal } = options
    const backend = this.#backend(chatId, options.headers)
    const sync = this.#syncs.get(chatId)
    if (metadata instanceof Attachment && !metadata.reading) {
      metadata.reading = this.#read(backend, metadata.answer, abortSignal, metadata)
      return metadata.reading.chunks
    }
    // A stop does not abort the request, because only its response names the answer to stop.
    const asked = this.#ask(options, sync).then((answer) =>
      this.#read(backend, answer, abortSignal),
    )
    sync?.expect(asked.then(({ shown }) => shown).catch(() => undefined))
    return (await unlessAborted(asked, abortSignal)).chunks
  }

  override async reconnectToStream(options: Reconnect): Promise<Chunks | null> {
    const { chatId, abortSignal: signal } = options
    markSwitching(chatId)
    // The sync shows the running answer already.
    if (this.#syncs.has(chatId)) return null
    const backend = this.#backend(chatId, options.headers)
    const { answer } = await backend.locate({ signal })
    if (!answer || answer.closed) return null
    return this.#read(backend, answer, signal, { isResume: true }).chunks
  }

  /** The response to the POST is JSON, which `#ask` parses. */
  protected processResponseStream(body: ReadableStream): Chunks {
    return body
  }

  async #ask(options: Send<M>, sync?: ChatSync<M>): Promise<AnswerAddress> {
    const messages = (await sync?.withHistory(options.messages)) ?? options.messages
    const metadata = options.metadata instanceof Attachment ? undefined : options.metadata
    const body = await super.sendMessages({
      ...options,
      messages,
      metadata,
      abortSignal: undefined,
    })
    const { answer } = await new Response(body as ReadableStream).json().catch(() => ({}))
    if (!answer?.url) throw new Error(`${this.api} must return the response of ChatStore.respond`)
    return answer
  }

  /** `stop` is the signal of `useChat`, and ends the answer for everybody. */
  #read(
    backend: Backend,
    answer: AnswerAddress,
    stop?: AbortSignal,
    { signal, isResume }: { signal?: AbortSignal; isResume?: boolean } = {},
  ): Reading {
    const reading = childController(signal)
    let stopping: Promise<void> | undefined
    const onStop = () => {
      reading.abort()
      stopping = Promise.resolve().then(async () => {
        if (!switching.has(backend.chatId)) await backend.stop(answer).catch(console.error)
      })
    }
    const remove = onAbort(stop, onStop)
    const { chunks, ended } = readAnswer(backend, answer, { signal: reading.signal, isResume })
    const shown = ended.then(async () => {
      remove()
      reading.abort()
      await stopping
      // The stored answer can be longer after a stop, and has another tab's tool results if shared.
      return stopping || answer.isShared ? null : answer.id
    })
    return { chunks, shown }
  }

  #backend(chatId: string, more?: HeadersInit): Backend {
    return new Backend(this.api, chatId, async (url, init) => {
      const headers = new Headers(await resolve(this.headers))
      new Headers(more).forEach((value, name) => void headers.set(name, value))
      const credentials = await resolve(this.credentials)
      return (this.fetch ?? fetch)(url.href, { ...init, headers, credentials })
    })
  }
}

function resolve<T>(value: T | PromiseLike<T> | (() => T | PromiseLike<T>)): T | PromiseLike<T> {
  return typeof value === "function" ? (value as () => T)() : value
}
