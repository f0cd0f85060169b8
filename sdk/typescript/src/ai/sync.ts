/** Keeps the messages of one `Chat` equal to the stored chat, in both directions. */

import type { UIMessage } from "ai"
import { hasCode, STREAM_ENDED } from "../errors.js"
import { Backoff } from "../http/retry.js"
import { abortError, childController, onAbort, sleep, unlessAborted } from "../signals.js"
import { page as browser } from "../write/page-exit.js"
import type { Downloaded } from "./answer-cache.js"
import { follow } from "./answer-reader.js"
import { ask, type Question } from "./ask.js"
import { type Address, type AnswerAddress, type Backend, CHANGED_ELSEWHERE } from "./backend.js"
import { apply, type Change, callKey, diff, isEqual, isRemoval } from "./changes.js"
import { isDerivedFrom, withNewerTurns } from "./copies.js"
import { copy } from "./copy.js"
import { Page, type SyncedChat } from "./page.js"
import { Replica } from "./replica.js"
import { within } from "./within.js"
import { PREVIOUS_WRITE_MS, REFUSAL_DELAY_MS, Writes } from "./writes.js"

/** How often the sync looks whether the page is ready for the stored messages. */
const POLL_MS = 20

/** The options of `transport.sync` and `useChatSync`. */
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
    readonly sync: ChatSync,
    readonly answer: AnswerAddress,
    readonly downloaded: Downloaded,
  ) {}
}

export class ChatSync {
  readonly replica = new Replica()
  readonly page: Page
  /** Aborted when the page leaves the chat. */
  readonly signal: AbortSignal
  readonly #backend: Backend
  readonly #chat: SyncedChat
  readonly #options: SyncOptions
  readonly #writes: Writes
  /** Aborted by each write of the page, after which a loaded state may be out of date. */
  #step = childController()
  /** The page's requests, until their answers have ended. */
  readonly #requests = new Set<Promise<unknown>>()
  /** The ids that requests add, edit or cut off. Only an accepted request stores their changes. */
  #drafts = new Set<string>()
  /** The requests that may still be stored, each with the page's changes at its start. */
  readonly #pending = new Set<{ changes: Change[] }>()
  /** The id of the newest answer that the page has shown, read or asked behind. */
  #answer?: string
  /** Whether the store has the base. It is unknown before the first load. */
  #isStored?: boolean
  /** The page's messages at its last change. Others also call `observe`, so the replica can be ahead. */
  #noticed: UIMessage[] = []
  /** What the application has last been told. */
  #reported?: "loaded" | "load failed" | "save failed"

  constructor(backend: Backend, chat: SyncedChat, options: SyncOptions, signal: AbortSignal) {
    this.#backend = backend
    this.#chat = chat
    this.#options = options
    this.signal = signal
    this.page = new Page(chat)
    this.replica.messages = [...(chat.messages ?? [])]
    this.replica.setBase(this.replica.messages)
    this.#writes = new Writes({
      signal,
      hasUnsaved: () => this.#unsaved().length > 0,
      save: () => this.#save(),
      onError: (error) => this.#reportSaveError(error),
    })
  }

  async run(): Promise<void> {
    browser.watch()
    const ends = [
      this.page.onChange(() => this.#onChange()),
      browser.onHide(() => {
        this.observe()
        // A change that is sent twice has no further effect.
        this.#save().catch(() => {})
      }),
    ]
    onAbort(this.signal, () => {
      for (const end of ends) end()
      this.#writes.startSaving()
    })
    const backoff = new Backoff()
    while (!this.signal.aborted) {
      const step = childController(this.signal)
      this.#step = step
      try {
        await this.#showOrWait(step.signal)
        backoff.reset()
      } catch (error) {
        if (step.signal.aborted) continue
        const hasEnded = hasCode(error, ...STREAM_ENDED)
        if (!hasEnded) this.#reportError("load failed", error)
        await sleep(hasEnded ? backoff.next() : REFUSAL_DELAY_MS, step.signal).catch(() => {})
      } finally {
        step.abort()
      }
    }
  }

  /** Copies the page's messages to the replica. Returns false if they cannot be read right now. */
  observe(known = this.replica.messages): boolean {
    const { replica } = this
    const messages = this.signal.aborted ? undefined : this.page.read(known)
    if (!messages) return false
    const previous = replica.messages
    replica.messages = messages
    const isFinished = ({ id }: UIMessage) => !replica.streaming.has(id)
    const [first] = messages
    const beginsAlike = !!first && first === previous[0] && isFinished(first)
    const isDerived = beginsAlike || isDerivedFrom(messages.filter(isFinished), previous)
    if (this.#isStored === undefined) {
      this.#acceptAsInitial(previous, isDerived)
    } else if (!isDerived) {
      this.#write(this.#withNewerTurns(messages, previous) ?? messages, [])
    }
    return true
  }

  /** Sends a request of the page. Its other changes are stored first, for routes that ignore them. */
  ask(
    backend: Backend,
    given: UIMessage[],
    post: (messages: UIMessage[]) => Promise<AnswerAddress>,
  ): Promise<AnswerAddress> {
    if (this.#continuesOlderCopy(given)) return Promise.reject(new Error(CHANGED_ELSEWHERE))
    const { replica } = this
    const last = given.at(-1)
    const isRepeated = last?.role === "user" && !!replica.base?.some(({ id }) => id === last.id)
    const drafts = this.#beginRequest(given)
    const request = { changes: replica.changes() }
    const earlier = [...this.#pending]
    this.#pending.add(request)
    const question: Question = {
      messages: copy(replica.messages),
      isRepeated,
      hasBase: true,
      throwIfSuperseded: () => {
        if (!this.#pending.has(request)) throw abortError("A later request has replaced this one.")
      },
      changesTo: () => request.changes,
      post: (messages, previous) => {
        // A refused question then stays behind this answer.
        this.#answer = previous ?? this.#answer
        return post(messages)
      },
    }
    const isInRequest = ({ type, id }: Change) => type === "result" && id === last?.id
    return this.#writes.inOrder(async () => {
      if (this.#isStored && !this.#unsaved().every(isInRequest)) {
        await within(PREVIOUS_WRITE_MS, this.#save()).catch(() => {})
      }
      const { answer, messages } = await ask(backend, replica.cache, question).catch((error) => {
        this.#pending.delete(request)
        throw error
      })
      // The page has the newer state of a later request already.
      if (!this.#pending.delete(request)) return answer
      // The request of another tab can have fewer tool results.
      if (!(answer.isShared && last?.role === "assistant")) this.#acknowledge(request.changes)
      for (const other of earlier) this.#pending.delete(other)
      if (this.#drafts === drafts) this.#drafts = new Set()
      // The changes of another request hold only for the messages that the page has now.
      if (messages && this.#pending.size === 0 && this.#isWritable())
        this.#show(messages, replica.changes())
      this.#answer = answer.id
      this.#isStored = true
      this.#reportLoaded()
      return answer
    })
  }

  /** The sync leaves the messages to `useChat` until this promise settles. */
  expect(request: Promise<unknown>): void {
    const ended = request.catch(() => {}).finally(() => this.#requests.delete(ended))
    this.#requests.add(ended)
    this.#step.abort()
  }

  /** `useChat` has put this message back, so the response to a request must not make it new. */
  cancelRemoval(id: string): void {
    for (const request of this.#pending) {
      request.changes = request.changes.filter(
        (change) => change.type !== "remove" || change.id !== id,
      )
    }
  }

  /** Shows what pages change while an answer runs. */
  async receive(changes: Change[]): Promise<void> {
    const { replica } = this
    for (const change of changes) {
      if (change.type !== "result" || replica.hasResult(change)) continue
      replica.addToBase([change])
      replica.answeredElsewhere.add(callKey(change.id, change.result))
      await this.page.addResult(change.result)
    }
    // The load after the end of the answer shows the rest.
    const others = changes.filter(({ type, id }) => type !== "result" && !replica.streaming.has(id))
    if (others.length === 0 || !this.observe()) return
    this.#write(apply(replica.messages, [...others, ...replica.changes()]))
    replica.addToBase(others)
  }

  #onChange() {
    if (!this.observe()) return
    if (this.#hasWithdrawnRequest()) this.#drafts = new Set()
    const earlier = this.#noticed
    this.#noticed = this.replica.messages
    // A save compares the whole chat.
    if (this.#reported && !this.replica.hasOnlyStreamed(earlier)) this.#writes.startSaving()
  }

  /** Whether the page has removed or undone the question of a failed request. */
  #hasWithdrawnRequest(): boolean {
    const { replica } = this
    const isUnderWay = this.#pending.size > 0 || this.page.isBusy
    if (this.#drafts.size === 0 || isUnderWay || !this.#isStored) return false
    const isDraft = ({ id }: { id: string }) => this.#drafts.has(id)
    return !(replica.messages.some(isDraft) && replica.changes().some(isDraft))
  }

  /** `useChat` may have put new questions and running answers behind an older copy already. */
  #withNewerTurns(messages: UIMessage[], previous: UIMessage[]): UIMessage[] | undefined {
    const isNew = (message: UIMessage) => !previous.some(({ id }) => id === message.id)
    const isAdded = (message: UIMessage) =>
      this.replica.streaming.has(message.id) || (this.#drafts.has(message.id) && isNew(message))
    const end = messages.map(isAdded).lastIndexOf(false) + 1
    const completed = withNewerTurns(messages.slice(0, end), previous)
    return completed && [...completed, ...messages.slice(end).filter(isNew)]
  }

  /** `useChat` can send the tool results of a copy's last answer before React renders the copy. */
  #continuesOlderCopy(messages: UIMessage[]): boolean {
    const previous = this.replica.messages
    const last = messages.at(-1)
    if (last?.role !== "assistant" || isDerivedFrom(messages, previous)) return false
    const newest = withNewerTurns(messages, previous)?.at(-1)
    return !!newest && newest.id !== last.id
  }

  /** Before the first load, the application sets its initial messages. It can only remove some. */
  #acceptAsInitial(previous: UIMessage[], isDerived: boolean) {
    const { replica } = this
    const last = replica.messages.at(-1)
    // A request that has started before the sync is still running.
    if (last && this.page.isBusy && this.#requests.size === 0) {
      if (last.role === "assistant") {
        replica.streaming.add(last.id)
      } else {
        this.#drafts.add(last.id)
        replica.addToBase([{ type: "remove", id: last.id }])
      }
    }
    const isDraft = ({ id }: { id: string }) => this.#drafts.has(id)
    if (!isDerived) {
      const initial = replica.messages.filter((message) => !isDraft(message))
      const drafts = [...previous, ...replica.messages].filter(isDraft)
      const questions = new Map(drafts.map((message) => [message.id, message])).values()
      replica.setBase(initial)
      this.#write([...initial, ...questions])
      return
    }
    const isChange = (change: Change) =>
      change.type === "result" || isDraft(change) || isRemoval(change, replica.messages)
    replica.addToBase(replica.changes().filter((change) => !isChange(change)))
  }

  /** Returns the drafts, with the last message and those that an edit has cut off behind it. */
  #beginRequest(messages: UIMessage[]): Set<string> {
    const { replica } = this
    const last = messages.at(-1)
    const ids = replica.base?.map(({ id }) => id) ?? []
    const index = last ? ids.indexOf(last.id) : -1
    const cutOff = index < 0 ? [] : ids.slice(index + 1)
    const added = last && (index < 0 || last.role !== "assistant") ? [last.id] : []
    this.#drafts = new Set([...this.#drafts, ...added, ...cutOff])
    // An edit is no older copy, although it lacks the newest turns.
    const isAtEnd = !last || index < 0 || replica.streaming.has(last.id)
    const isObserved = isAtEnd && this.observe(messages)
    if (!isObserved) replica.messages = [...messages]
    return this.#drafts
  }

  /** Another page can remove a stored question, so a pending request must not insert it again. */
  #acknowledge(stored: Change[]) {
    this.replica.addRequestToBase(stored)
    const has = (changes: Change[], wanted: Change["type"], id: string) =>
      changes.some((change) => change.type === wanted && change.id === id)
    for (const request of this.#pending) {
      const { changes } = request
      // A message that has moved is removed and inserted.
      const isStored = (id: string) => has(stored, "insert", id) && !has(changes, "remove", id)
      request.changes = changes.filter(({ type, id }) => type !== "insert" || !isStored(id))
    }
  }

  /** `useChat` puts a message back while it builds it, so its removal waits for the end. */
  #unsaved(): Change[] {
    const { replica, signal } = this
    const waits = (id: string) =>
      this.#drafts.has(id) || (replica.streaming.has(id) && !signal.aborted)
    return replica.changes().filter(({ type, id }) => type === "result" || !waits(id))
  }

  async #save() {
    const changes = this.#unsaved()
    if (changes.length === 0) return this.#undoIgnoredEdit()
    // The changes build on the initial messages, which alone are not stored.
    const initial = this.#isStored === false ? diff([], this.replica.base ?? []) : []
    await this.replica.save(changes, this.#backend.save([...initial, ...changes]))
    // The page may have shown its change on top of a later one of another page.
    this.#step.abort()
  }

  /** A tool result that has come too late is no change, so the page gets the first one back. */
  #undoIgnoredEdit() {
    const { base = [], messages, streaming } = this.replica
    const isIdle = this.#isStored && this.#requests.size + this.#drafts.size + streaming.size === 0
    if (isIdle && base.length === messages.length && !isEqual(base, messages)) this.#step.abort()
  }

  /** Shows the stored chat, and waits for its next state. */
  async #showOrWait(signal: AbortSignal): Promise<void> {
    const { replica } = this
    await unlessAborted(Promise.all(this.#requests), signal)
    const known = replica.cache.answerId
    const state = await this.#backend.read({ signal, retryForMs: Infinity }, { known })
    const chat = await replica.cache.load(this.#backend, state, signal)
    signal.throwIfAborted()
    if (!this.#isWritable() || this.page.isBusy) return this.#awaitPage(signal)

    const { answer, isExpired } = state
    const isDeleted = !chat && !!this.#isStored && !isExpired
    const isNews = answer ? answer.id !== this.#answer : isDeleted
    let changes = replica.changes()
    if (isNews && this.#isStored !== undefined) {
      // The drafts are those of a failed request, whose error stays.
      if (this.#drafts.size === 0) this.#chat.clearError?.()
      changes = changes.filter(({ type, id }) => type === "result" || !this.#drafts.has(id))
    }
    if (!changes.some(({ id }) => this.#drafts.has(id))) this.#drafts = new Set()

    // The chunks of a running answer go through `useChat`, which then also has its status. It
    // builds them on the last message that the answer has been asked with.
    const running = answer?.closed === false && !chat?.state ? chat?.downloaded : undefined
    const messageId = chat?.asked.at(-1)?.id
    const hasQuestion = !changes.some(({ type, id }) => type === "remove" && id === messageId)
    const attaches = running && isNews && this.#drafts.size === 0 && hasQuestion
    const unstored = isDeleted ? [] : (replica.base ?? [])
    this.#show((attaches ? chat?.asked : chat?.messages) ?? unstored, changes)
    replica.endAllStreaming()
    this.#answer = answer?.id
    this.#isStored = !!chat
    this.#reportLoaded()

    if (!answer || !running) return this.#nextRecord(state.chat, signal)
    if (attaches) {
      // Without the id, `useChat` would continue an earlier message that has an approval.
      const options = { metadata: new Attachment(this, answer, running), messageId }
      return unlessAborted(this.#chat.sendMessage(undefined, options), signal)
    }
    for await (const _ of follow(this.#backend, { ...answer, offset: running.offset }, signal));
  }

  /** React has to render the page's messages, or `useChat` has to end a request without the sync. */
  async #awaitPage(signal: AbortSignal) {
    if (this.page.isBusy) this.#reportLoaded()
    do await sleep(POLL_MS, signal)
    while (!this.#isWritable() || this.page.isBusy)
  }

  async #nextRecord(chat: Address, signal: AbortSignal) {
    const { offset } = chat
    const options = { offset, waitForCreation: offset === "-1", signal }
    for await (const { messages } of this.#backend.records(chat).follow(options)) {
      if (messages.some((record) => !("announced" in record))) return
    }
  }

  #isWritable(): boolean {
    return this.observe() || !(this.page.isReadable || this.signal.aborted)
  }

  /** Makes `stored` the base, and shows it with the page's changes. */
  #show(stored: UIMessage[], changes: Change[]) {
    // The page gives up the objects of the application, which may set those again later.
    const reusable = this.#isStored === undefined ? [] : this.replica.messages
    const messages = apply(stored, changes)
    this.replica.noteOutputs(messages)
    this.#write(messages, reusable)
    this.replica.setBase(stored)
  }

  /** Messages that equal those of `reusable` keep their identity, so that they are not rendered again. */
  #write(messages: UIMessage[], reusable = this.replica.messages) {
    const { replica } = this
    const next = messages.map((message, index) => {
      const current = reusable[index]
      return current && isEqual(message, current) ? current : copy(message)
    })
    const isCurrent = (message: UIMessage, index: number) => message === replica.messages[index]
    if (next.length === replica.messages.length && next.every(isCurrent)) return
    replica.messages = this.page.write(next)
  }

  #reportLoaded() {
    const isSaveFailing = this.#reported === "save failed" && this.#unsaved().length > 0
    if (this.#reported !== "loaded" && !isSaveFailing && !this.signal.aborted) {
      this.#reported = "loaded"
      this.#options.onLoaded?.()
    }
    this.#writes.startSaving()
  }

  #reportSaveError(error: unknown) {
    // After an answer, an automatic request may store the change.
    const isNews = !this.page.isBusy && this.#reported !== "save failed"
    if (isNews || this.signal.aborted) this.#reportError("save failed", error)
  }

  #reportError(failure: "load failed" | "save failed", error: unknown) {
    const { onError = console.error } = this.#options
    this.#reported = failure
    onError(error)
  }
}
