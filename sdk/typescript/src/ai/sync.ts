/** Keeps the messages of one `useChat` equal to the stored chat, in both directions. */

import type { UIMessage } from "ai"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { Backoff } from "../http/retry.js"
import { childController, onAbort, sleep, unlessAborted } from "../signals.js"
import { page as browser } from "../write/page-exit.js"
import { follow } from "./answer-reader.js"
import { withLastState } from "./answer-state.js"
import { type Address, type AnswerAddress, type Backend, stateOf } from "./backend.js"
import { type Change, isEqual } from "./changes.js"
import { LocalChanges, type Pending, withPending } from "./local-changes.js"
import { Page, type SyncedChat } from "./page.js"
import { REFUSAL_DELAY_MS, Saver } from "./saver.js"
import { StoredChat } from "./stored-chat.js"
import { within } from "./within.js"

/** How long the sync waits for React to render a change, before it replaces the messages. */
const RENDER_MS = 2000
const POLL_MS = 20
/** How long a question or a save waits for the previous one of the page. */
const WRITE_MS = 5000

export interface SyncOptions {
  /** Called when the chat has the stored messages: at first, and again after `onError`. */
  onLoaded?: () => void
  /**
   * Gets a refusal, such as a 403, and the reason why a change is not stored. The sync tries again
   * every 5 s. Default: `console.error`.
   */
  onError?: (error: unknown) => void
}

/** As the `metadata` of a request, it makes the transport read an answer instead of asking for one. */
export class Attachment {
  /** Set by the first request. An automatic one after the answer has the same metadata. */
  isRead = false

  constructor(
    readonly answer: AnswerAddress,
    readonly signal: AbortSignal,
  ) {}
}

export class ChatSync {
  readonly local: LocalChanges
  readonly stored = new StoredChat()
  readonly page: Page
  readonly saver: Saver
  /** The answer that `useChat` has read last. It gets the chunks of an answer only once. */
  lastRead?: string
  readonly #backend: Backend
  readonly #chat: SyncedChat
  readonly #options: SyncOptions
  readonly #signal: AbortSignal
  /** Aborted by each write of the page, after which a loaded state may be out of date. */
  #step = childController()
  /** The page's requests, until their answers have ended. */
  readonly #requests = new Set<Promise<unknown>>()
  /** Settles when the page's last question has its response. */
  #asked: Promise<unknown> = Promise.resolve()
  #isLoaded = false
  /** `useChat` reads an answer without this sync, so a changed message is no change of the page. */
  #awaitsForeignRequest = false
  #failure?: "load" | "save"
  #shown?: { state: string; answer?: string }

  constructor(backend: Backend, chat: SyncedChat, options: SyncOptions, signal: AbortSignal) {
    this.#backend = backend
    this.#chat = chat
    this.#options = options
    this.#signal = signal
    this.page = new Page(chat)
    this.local = new LocalChanges(chat.messages ?? [])
    this.saver = new Saver(backend, this.local, {
      signal,
      whenAsked: () => within(WRITE_MS, this.#asked),
      onSaved: () => {
        // The page may have shown its change on top of a later one of another page.
        if (this.#shown) this.#shown.state = ""
        this.#step.abort()
      },
      // After an answer, an automatic request may store the change.
      onError: (error) => (this.page.isBusy && !signal.aborted) || this.#fail("save", error),
    })
  }

  async run(): Promise<void> {
    const save = () => {
      this.#observe()
      this.saver.sendNow()
    }
    browser.watch()
    const ends = [
      this.page.onChange(() => this.#signal.aborted || this.#observe()),
      browser.onHide(save),
    ]
    onAbort(this.#signal, () => {
      for (const end of ends) end()
      this.#observe()
    })
    const backoff = new Backoff()
    while (!this.#signal.aborted) {
      const step = childController(this.#signal)
      this.#step = step
      try {
        await this.#showOrWait(step.signal)
        backoff.reset()
      } catch (error) {
        if (step.signal.aborted) continue
        const hasEnded = hasCode(error, ...STREAM_ENDED)
        if (!hasEnded) this.#fail("load", error)
        await sleep(hasEnded ? backoff.next() : REFUSAL_DELAY_MS, step.signal).catch(() => {})
      } finally {
        step.abort()
      }
    }
  }

  /** Sends a question after the page's earlier writes, since each would make it start again. */
  inOrder<R>(ask: () => Promise<R>): Promise<R> {
    const asked = within(WRITE_MS, Promise.all([this.#asked, this.saver.request])).then(ask)
    this.#asked = asked.catch(() => {})
    return asked
  }

  /** The sync leaves the messages to `useChat` until this promise settles. */
  expect(request: Promise<unknown>): void {
    const ended = request.catch(() => {}).finally(() => this.#requests.delete(ended))
    this.#requests.add(ended)
    this.#step.abort()
  }

  /** Shows the turns that the page has missed, before its question. */
  showMerged(messages: UIMessage[], state: string, merged: Pending[]): void {
    if (this.#signal.aborted || this.page.read()?.isRendered === false) return
    this.#observe()
    const later = this.local.pending.filter((one) => !merged.includes(one))
    this.#write(withPending(messages, later))
    this.#shown = { ...this.#shown, state }
    this.#reportLoaded()
  }

  /** Shows what pages change while an answer runs. */
  async receive(changes: Change[]): Promise<void> {
    for (const change of changes) {
      if (change.type !== "result" || !this.local.receive(change.id, change.result)) continue
      await this.page.addResult(change.result)
    }
    if (changes.length === 0 || this.#signal.aborted) return
    const current = this.page.read()
    // Otherwise they are shown after the end of the answer.
    if (!current?.isRendered) return
    this.#observe()
    const pending = changes.map((change) => ({ change, isDraft: false }))
    this.#write(withPending(current.messages, [...pending, ...this.local.unsaved]))
  }

  #observe() {
    const current = this.page.read()
    if (current?.isRendered) {
      const isForeign = this.#awaitsForeignRequest || (this.page.isBusy && !this.#requests.size)
      // Before the first load, the application sets its initial messages.
      const mode = isForeign ? "only results" : this.#isLoaded ? "all" : "removals and results"
      this.local.observe(current.messages, mode)
      if (!this.#isLoaded && this.#requests.size === 0) this.local.acceptAsInitial()
    } else if (current && this.#signal.aborted) {
      this.local.observe(current.messages, "only results")
    }
    if (this.#isLoaded || this.#signal.aborted) this.saver.start()
  }

  /** Shows the stored chat, and waits for its next state. */
  async #showOrWait(signal: AbortSignal): Promise<void> {
    await unlessAborted(Promise.all(this.#requests), signal)
    const address = await this.#backend.read({ signal, retryForMs: Infinity })
    if (this.page.isBusy) return this.#awaitForeignRequest(signal)
    const [{ answer, chat }, state] = [address, stateOf(address)]
    if (answer && !answer.closed) return this.#showRunning(answer, signal)
    if (state !== this.#shown?.state) {
      const { messages } = await this.stored.load(this.#backend, address, signal)
      await this.#whenRendered(signal)
      this.#show(messages, state, answer?.id)
    }
    this.#reportLoaded()
    return this.#nextRecord(chat, signal)
  }

  /** Such a request has started before the sync, or with another transport. */
  async #awaitForeignRequest(signal: AbortSignal) {
    this.#awaitsForeignRequest = true
    this.#shown = undefined
    this.#reportLoaded()
    while (this.page.isBusy) await sleep(POLL_MS, signal)
  }

  /** The chunks of a running answer go through `useChat`, which then also has its status. */
  async #showRunning(answer: AnswerAddress, signal: AbortSignal) {
    const isRead = answer.id === this.lastRead
    let messageId: string | undefined
    for await (const [first] of follow(this.#backend, answer, signal)) {
      if (isRead || first?.type !== "start") continue
      await this.#whenRendered(signal)
      // `useChat` continues the last message, so the page's changes are shown once they are stored.
      this.#show(withLastState(first.messages, "complete"), "", answer.id, false)
      this.#reportLoaded()
      messageId = first.messages.at(-1)?.id
      break
    }
    if (isRead || this.#shown?.answer !== answer.id) return
    this.lastRead = answer.id
    // Without the id, `useChat` would continue an earlier message that has an approval.
    const options = { metadata: new Attachment(answer, this.#signal), messageId }
    await unlessAborted(this.#chat.sendMessage(undefined, options), signal)
  }

  async #nextRecord(chat: Address, signal: AbortSignal) {
    const { offset } = chat
    const options = { offset, waitForCreation: offset === "-1", signal }
    for await (const { messages } of this.#backend.records(chat).follow(options)) {
      if (messages.some((record) => !("announced" in record))) return
    }
  }

  async #whenRendered(signal: AbortSignal) {
    const deadline = performance.now() + RENDER_MS
    while (this.page.read()?.isRendered === false && performance.now() < deadline) {
      await sleep(POLL_MS, signal)
    }
  }

  #show(stored: UIMessage[] | undefined, state: string, answer?: string, withChanges = true) {
    this.#step.signal.throwIfAborted()
    this.#observe()
    this.local.endAllStreaming()
    this.#awaitsForeignRequest = false
    // The drafts are those of a failed request, whose error stays.
    const drafts = this.local.pending.filter(({ isDraft }) => isDraft)
    const base = this.local.baseOf(stored)
    if (withChanges) this.local.removeStored(base)
    if (stored || this.#isLoaded) {
      this.local.remove(drafts)
      this.#write(withPending(base, withChanges ? this.local.pending : []))
    }
    const isNews = answer !== this.#shown?.answer && answer !== this.lastRead
    if (isNews && this.#shown && drafts.length === 0) this.#chat.clearError?.()
    this.#shown = { state, answer }
  }

  #write(messages: UIMessage[]) {
    this.local.accept(messages)
    // Unchanged messages keep their identity, so that the page does not render them again.
    const current = this.page.read()?.messages ?? []
    const kept = messages.map((one, index) => (isEqual(one, current[index]) ? current[index] : one))
    this.page.write(kept as UIMessage[])
  }

  #reportLoaded() {
    const hasRecovered = this.#failure === "load" || (this.#failure && !this.local.unsaved.length)
    const isNews = !this.#isLoaded || hasRecovered
    this.#isLoaded = true
    if (hasRecovered) this.#failure = undefined
    if (isNews) this.#options.onLoaded?.()
    this.saver.start()
  }

  #fail(what: "load" | "save", error: unknown) {
    const { onError = console.error } = this.#options
    if (what === "load" || this.#failure !== "save" || this.#signal.aborted) onError(error)
    this.#failure = what
  }
}
