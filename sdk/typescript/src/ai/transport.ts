/** The page's half: asks the backend, and reads the answers from Headwater. */

import { type ChatTransport, HttpChatTransport, type UIMessage, type UIMessageChunk } from "ai"
import { childController, unlessAborted } from "../signals.js"
import { type AnswerReading, readAnswer } from "./answer-reader.js"
import { type AnswerAddress, Backend } from "./backend.js"
import { Attachment, ChatSync, type SyncedChat, type SyncOptions } from "./sync.js"

type Send<M extends UIMessage> = Parameters<ChatTransport<M>["sendMessages"]>[0]
type Reconnect = Parameters<ChatTransport<UIMessage>["reconnectToStream"]>[0] & {
  abortSignal?: AbortSignal
}
type Chunks = ReadableStream<UIMessageChunk>

/** Counts the calls of `reconnectToStream`, in all transports: a page may create one on each render. */
let resumes = 0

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
      running.abort()
      if (this.#syncs.get(chat.id) === sync) this.#syncs.delete(chat.id)
    }
  }

  override async sendMessages(options: Send<M>): Promise<Chunks> {
    const { chatId, metadata, abortSignal } = options
    const backend = this.#backend(chatId, options.headers)
    if (metadata instanceof Attachment && !metadata.isUsed) {
      metadata.isUsed = true
      return this.#read(backend, metadata.answer, abortSignal, { signal: metadata.signal }).chunks
    }
    const sync = this.#syncs.get(chatId)
    // A stop does not abort the request, because only its response names the answer to stop.
    const asked = this.#ask(options, sync).then((answer) => ({
      id: answer.id,
      ...this.#read(backend, answer, abortSignal),
    }))
    sync?.expect(asked.then(({ id, ended }) => ended.then(() => id)).catch(() => undefined))
    return (await unlessAborted(asked, abortSignal)).chunks
  }

  override async reconnectToStream(options: Reconnect): Promise<Chunks | null> {
    resumes++
    const { chatId, abortSignal: signal } = options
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
  ): AnswerReading {
    const reading = childController(signal)
    const onStop = async () => {
      const before = resumes
      reading.abort()
      await Promise.resolve()
      // A second `resumeStream` also aborts the first one, and then calls the transport at once.
      if (!isResume || resumes === before) await backend.stop(answer).catch(console.error)
    }
    stop?.addEventListener("abort", onStop, { signal: reading.signal })
    if (stop?.aborted) void onStop()
    const { chunks, ended } = readAnswer(backend, answer, { signal: reading.signal, isResume })
    return { chunks, ended: ended.finally(() => reading.abort()) }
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
