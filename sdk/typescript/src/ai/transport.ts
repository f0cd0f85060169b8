/** The page's half: asks the backend, and reads the answers from Headwater. */

import { type ChatTransport, HttpChatTransport, type UIMessage, type UIMessageChunk } from "ai"
import { childController, onAbort, unlessAborted } from "../signals.js"
import { type ReadingOptions, readAnswer } from "./answer-reader.js"
import { type AnswerAddress, Backend } from "./backend.js"
import type { SyncedChat } from "./page.js"
import { withCheckedPost } from "./post.js"
import { Attachment, ChatSync, type SyncOptions } from "./sync.js"
import { UnsyncedPage } from "./unsynced.js"

type Send<M extends UIMessage> = Parameters<ChatTransport<M>["sendMessages"]>[0]
type Chunks = ReadableStream<UIMessageChunk>
/** `ended` resolves when `useChat` takes no more chunks, and a stop has reached the backend. */
type Reading = { chunks: Chunks; ended: Promise<void> }

/**
 * Chats that the page is leaving or resuming in this turn of the event loop. `useChat` then aborts
 * its request too, which is no stop by the user. A page may create a transport on each render.
 */
const switching = new Set<string>()

function markSwitching(chatId: string) {
  switching.add(chatId)
  queueMicrotask(() => queueMicrotask(() => switching.delete(chatId)))
}

/** The running syncs. A page that creates a transport on each render asks with a later one. */
const syncs = new Set<{ chatId: string; transport: object; sync: ChatSync }>()

const syncsOf = (chatId: string) => [...syncs].filter((entry) => entry.chatId === chatId)

/** The signal of a request of `useChat`. `isByUser` resolves after its abort. */
type Stop = { signal?: AbortSignal; isByUser: Promise<boolean> }

function stopOf(chatId: string, signal?: AbortSignal): Stop {
  const aborted = new Promise<void>((resolve) => onAbort(signal, resolve))
  return { signal, isByUser: aborted.then(() => !switching.has(chatId)) }
}

/**
 * Replaces `DefaultChatTransport`, and takes its options. The endpoint at `api` uses `ChatStore`.
 * Create it once, outside of components.
 *
 * @example
 * ```ts
 * import { useChat } from "@ai-sdk/react"
 * import { HeadwaterChatTransport } from "headwater-client/ai"
 * import { useChatSync } from "headwater-client/react"
 *
 * const transport = new HeadwaterChatTransport({ api: "/api/chat" })
 *
 * function useStoredChat(id: string) {
 *   const chat = useChat({ id, transport })
 *   useChatSync(transport, chat)
 *   return chat
 * }
 * ```
 */
export class HeadwaterChatTransport<M extends UIMessage = UIMessage> extends HttpChatTransport<M> {
  /** Tells the AI SDK that a resumed answer begins with its first chunk. */
  readonly resumeStreamIsReplay = true
  /** The answer whose reader `useChat` has ended for a resume. It may end before that begins. */
  #unfinished?: string

  /** The option `prepareReconnectToStreamRequest` has no effect. */
  constructor(options: ConstructorParameters<typeof HttpChatTransport<M>>[0] = {}) {
    super({ ...options, fetch: withCheckedPost(options.fetch) })
  }

  /**
   * Loads the stored messages into a chat, shows the answers that are running or that other tabs
   * ask for, and stores what the page changes. Returns a function that ends this.
   * In React, use `useChatSync`.
   */
  sync(chat: SyncedChat<M>, options: SyncOptions = {}): () => void {
    const running = new AbortController()
    const sync = new ChatSync(
      this.#backend(chat.id),
      chat as unknown as SyncedChat,
      options,
      running.signal,
    )
    const entry = { chatId: chat.id, transport: this, sync }
    syncs.add(entry)
    void sync.run()
    return () => {
      markSwitching(chat.id)
      // React renders no change that comes together with an unmount.
      sync.observe()
      running.abort()
      syncs.delete(entry)
    }
  }

  /** Called by `useChat`. Posts the messages to the backend, and returns the chunks of the answer. */
  override async sendMessages(
    options: Parameters<ChatTransport<M>["sendMessages"]>[0],
  ): Promise<ReadableStream<UIMessageChunk>> {
    const { chatId, messages, messageId, metadata, abortSignal } = options
    const backend = this.#backend(chatId, options.headers)
    const stop = stopOf(chatId, abortSignal)
    if (metadata instanceof Attachment && !metadata.isRead) {
      metadata.isRead = true
      const { sync, answer, downloaded } = metadata
      const { chunks, ended } = this.#read(
        backend,
        { ...answer, offset: downloaded.offset },
        stop,
        {
          ...readerFor(sync, messages),
          signal: sync.signal,
          earlier: downloaded.events,
        },
      )
      sync.expect(ended)
      return chunks
    }
    // A stop does not abort the request, because only its response names the answer to stop.
    const post = (merged: UIMessage[]) => this.#post({ ...options, messages: merged as M[] })
    const sync = this.#syncOf(chatId, messages.at(-1))
    const page = sync ?? UnsyncedPage.of(chatId, messages)
    const asked =
      page instanceof ChatSync
        ? page.ask(backend, messages, post)
        : page.ask(backend, options, post)
    // `useChat` replaces an earlier message that the application names by the new answer.
    const named = messages.slice(0, -1).find(({ id }) => id === messageId)
    const reading = asked.then((answer) => {
      if (named?.role === "assistant") page.replica.ignore(named.id)
      return this.#read(backend, answer, stop, readerFor(page, messages))
    })
    sync?.expect(reading.then(({ ended }) => ended))
    return (await unlessAborted(reading, abortSignal)).chunks
  }

  /** Called by `useChat`. Returns the running answer, or null if there is none or a sync shows it. */
  override async reconnectToStream(
    options: Parameters<ChatTransport<UIMessage>["reconnectToStream"]>[0] & {
      abortSignal?: AbortSignal
    },
  ): Promise<ReadableStream<UIMessageChunk> | null> {
    const { chatId, abortSignal: signal } = options
    const stop = stopOf(chatId, signal)
    markSwitching(chatId)
    // The sync shows the running answer. React starts it right after this call.
    await Promise.resolve()
    if (syncsOf(chatId).some(({ transport }) => transport === this)) return null
    const backend = this.#backend(chatId, options.headers)
    const { answer } = await backend.locate({ signal })
    if (!answer || (answer.closed && answer.id !== this.#unfinished)) return null
    this.#unfinished = undefined
    return this.#read(backend, answer, stop, { isResume: true }).chunks
  }

  /** The response to the POST is JSON, which `#post` parses. */
  protected processResponseStream(body: ReadableStream): Chunks {
    return body
  }

  /** The sync of the `Chat` that asks. Another one with the same id can still end its answer. */
  #syncOf(chatId: string, last?: UIMessage): ChatSync | undefined {
    const all = syncsOf(chatId)
    const hasSameId = ({ page }: ChatSync) => (page.last ?? last)?.id === last?.id
    const found =
      all.find(({ sync }) => last && sync.page.last === last) ??
      all.find(({ transport, sync }) => transport === this && hasSameId(sync))
    return found?.sync
  }

  async #post(options: Send<M>): Promise<AnswerAddress> {
    const metadata = options.metadata instanceof Attachment ? undefined : options.metadata
    const body = await super.sendMessages({ ...options, metadata, abortSignal: undefined })
    const { answer } = await new Response(body as ReadableStream).json().catch(() => ({}))
    if (!answer?.url) throw new Error(`${this.api} must return the response of ChatStore.respond`)
    return answer
  }

  /** A stop by the user ends the answer for everybody. */
  #read(backend: Backend, answer: AnswerAddress, stop: Stop, options: ReadingOptions): Reading {
    const reading = childController(options.signal)
    let stopping: Promise<void> | undefined
    const remove = onAbort(stop.signal, () => {
      stopping = stop.isByUser.then(async (isByUser) => {
        if (isByUser) await backend.stop(answer).catch(console.error)
        else this.#unfinished = answer.id
      })
      reading.abort()
    })
    const ended = new Promise<void>((resolve) => onAbort(reading.signal, () => resolve(stopping)))
    const chunks = readAnswer(backend, answer, {
      ...options,
      signal: reading.signal,
      onEnd() {
        options.onEnd?.()
        remove()
        reading.abort()
      },
    })
    return { chunks, ended }
  }

  #backend(chatId: string, more?: HeadersInit): Backend {
    return new Backend(this.api, chatId, async (url, init) => {
      const headers = new Headers(await resolve(this.headers))
      for (const added of [more, init.headers]) {
        new Headers(added).forEach((value, name) => void headers.set(name, value))
      }
      const credentials = await resolve(this.credentials)
      return (this.fetch ?? fetch)(url.href, { ...init, headers, credentials })
    })
  }
}

/** Tells the page's replica what `useChat` gets from one answer. */
function readerFor(page: ChatSync | UnsyncedPage, messages: UIMessage[]): ReadingOptions {
  const message = page.replica.streamedMessage()
  if (page instanceof ChatSync) {
    return {
      onChunk: message.add,
      onChanges: (changes) => page.receive(changes),
      onEnd: () => page.observe() && message.end((id) => page.cancelRemoval(id)),
    }
  }
  // `useChat` may add the answer to its list in place.
  const asked = [...messages]
  return {
    onChunk(chunk) {
      message.add(chunk)
      if (chunk.type === "error") page.onFailure(asked)
    },
  }
}

function resolve<T>(value: T | PromiseLike<T> | (() => T | PromiseLike<T>)): T | PromiseLike<T> {
  return typeof value === "function" ? (value as () => T)() : value
}
