/** One page's copy of a chat. The page's changes are the difference between `messages` and `base`. */

import type { UIMessage, UIMessageChunk } from "ai"
import { AnswerCache } from "./answer-cache.js"
import {
  addedOutputs,
  apply,
  type Change,
  callKey,
  diff,
  newResults,
  progress,
  replacedOutputs,
} from "./changes.js"
import { isEarlierCopy } from "./copies.js"
import { copy } from "./copy.js"
import type { StoredChat } from "./events.js"
import { guessChanges } from "./guess.js"

export class Replica {
  readonly cache = new AnswerCache()
  /** The page's messages, when they were last observed. */
  messages: UIMessage[] = []
  /** The page's messages, when they last agreed with the store. A new page without a sync has none. */
  base?: UIMessage[]
  /** The ids of the messages that `useChat` builds. Only their tool results come from the page. */
  readonly streaming = new Set<string>()
  /** The tool calls that the page has shown as open, and whose output another page has given first. */
  readonly answeredElsewhere = new Set<string>()
  /** The progress of the stored tool results of streaming messages. */
  readonly #storedResults = new Map<string, number>()
  /** Sent changes count as the page's own until they are acknowledged, even if a load has them. */
  #saving: Change[] = []

  /** Copies, because `useChat` and the application change their messages in place. */
  changes(): Change[] {
    const expected = apply(this.base ?? [], this.#saving)
    const later = diff(expected, this.messages, this.streaming, this.answeredElsewhere)
    return copy([...this.#saving, ...later].filter((change) => !this.hasResult(change)))
  }

  /**
   * Whether only the streaming message at the end is new since `earlier`, and has no tool result of
   * the page. Unlike `changes`, it looks into no other message.
   */
  hasOnlyStreamed(earlier: UIMessage[]): boolean {
    const { messages } = this
    const last = messages.at(-1)
    const stored = this.base?.at(-1)
    if (!last || !this.streaming.has(last.id) || stored?.id !== last.id) return false
    if (messages.length !== earlier.length || earlier.at(-1)?.id !== last.id) return false
    const firstNew = messages.findIndex((message, index) => message !== earlier[index])
    if (firstNew !== messages.length - 1) return false
    return newResults(stored, last).every((result) => this.hasResult(result))
  }

  /** The changes of a page without a sync, which are known only by comparison with `stored`. */
  changesTo(stored: StoredChat, isNewQuestion: boolean): Change[] {
    if (!this.base) return copy(guessChanges(this.messages, stored, isNewQuestion))
    const built = stored.original.at(-1)
    const own = this.messages.find(({ id }) => id === built?.id)
    if (built && own && this.streaming.has(own.id) && stored.state && !isEarlierCopy(own, built)) {
      const sent = this.base.find(({ id }) => id === own.id)
      for (const call of replacedOutputs(sent, built)) this.answeredElsewhere.add(call)
      this.#setInBase(built)
      this.streaming.delete(own.id)
    }
    return this.changes()
  }

  /** Call it before the page gets these messages. Once its own output is undone, it can edit. */
  noteOutputs(next: UIMessage[]): void {
    const shown = new Map(this.messages.map((message) => [message.id, message]))
    for (const message of next) {
      const own = shown.get(message.id)
      for (const call of addedOutputs(own, message)) this.answeredElsewhere.add(call)
      for (const call of replacedOutputs(own, message)) this.answeredElsewhere.delete(call)
    }
  }

  setBase(messages: UIMessage[]): void {
    this.base = copy(messages)
  }

  async save(changes: Change[], request: Promise<void>): Promise<void> {
    this.#saving = changes
    try {
      await request
      this.addToBase(changes)
    } finally {
      if (this.#saving === changes) this.#saving = []
    }
  }

  /** The store has these changes. */
  addToBase(changes: Change[]): void {
    this.base = apply(this.base ?? [], copy(changes))
    for (const change of changes) {
      if (change.type !== "result" || this.hasResult(change)) continue
      this.#storedResults.set(callKey(change.id, change.result), progress(change.result))
    }
  }

  /** An earlier answer may have begun behind the question, whose place on the page then counts. */
  addRequestToBase(changes: Change[]): void {
    const inserted = new Set(changes.filter(({ type }) => type === "insert").map(({ id }) => id))
    const placed = this.changes().filter(({ type, id }) => type === "insert" && inserted.has(id))
    this.addToBase([...placed, ...changes])
  }

  /** Whether this is a tool result, and the store is known to have one for its call. */
  hasResult(change: Change): boolean {
    if (change.type !== "result") return false
    const stored = this.#storedResults.get(callKey(change.id, change.result)) ?? 0
    return progress(change.result) <= stored
  }

  /** Neither this message nor its absence is a change, until the next load. */
  ignore(id: string): void {
    this.streaming.add(id)
    this.addToBase([{ type: "remove", id }])
  }

  /** No reader is building a message any more, and the base has all stored results. */
  endAllStreaming(): void {
    this.streaming.clear()
    this.#storedResults.clear()
  }

  /** Follows the message that `useChat` builds from the chunks of one answer. */
  streamedMessage() {
    let id: string | undefined
    let isOnPage = false
    return {
      /** Call it before `useChat` gets the chunk. It has processed the earlier ones by then. */
      add: (chunk: UIMessageChunk) => {
        if (id === undefined) {
          id = chunk.type === "start" ? chunk.messageId : undefined
          if (id !== undefined) this.streaming.add(id)
          return
        }
        if (!isOnPage) this.#addPlaceholder(id)
        isOnPage = true
        if ("toolCallId" in chunk && /^tool-(output-|input-error)/.test(chunk.type)) {
          this.#storedResults.set(callKey(id, chunk), progress({ state: "output-available" }))
        }
      },
      /** Call it only if `messages` is up to date. Later differences are changes of the page. */
      end: (onKept: (id: string) => void) => {
        if (id === undefined) return
        this.#endStreaming(id)
        if (this.messages.some((message) => message.id === id)) onKept(id)
      },
    }
  }

  /** Makes the absence of the message a removal. */
  #addPlaceholder(id: string) {
    const insertion: Change = { type: "insert", id, message: { id, role: "assistant", parts: [] } }
    this.messages = apply(this.messages, [insertion])
    this.addToBase([insertion])
  }

  #endStreaming(id: string) {
    const message = this.messages.find((other) => other.id === id)
    if (message) {
      // `useChat` has put the message back, so the response to its removal must not make it new.
      const removal = this.#saving.findIndex(
        (change) => change.type === "remove" && change.id === id,
      )
      if (removal >= 0) this.#saving.splice(removal, 1)
      const unsaved = this.changes().flatMap((change) =>
        change.type === "result" && change.id === id ? [change.result.toolCallId] : [],
      )
      const parts = message.parts.map((part) =>
        "toolCallId" in part && unsaved.includes(part.toolCallId)
          ? { ...part, state: "input-available" }
          : part,
      )
      this.#setInBase({ ...message, parts } as UIMessage)
    }
    this.streaming.delete(id)
  }

  /** Gives the message the place that it has on the page. */
  #setInBase(message: UIMessage) {
    const { id } = message
    const known = new Set(this.base?.map((other) => other.id))
    const later = this.messages.slice(this.messages.findIndex((other) => other.id === id) + 1)
    const before = later.find((other) => known.has(other.id))?.id
    this.addToBase([
      { type: "remove", id },
      { type: "insert", id, message, before },
    ])
  }
}
