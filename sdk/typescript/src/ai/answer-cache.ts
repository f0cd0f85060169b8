/** Loads a chat for a page, and downloads each event of its current answer only once. */

import type { UIMessage } from "ai"
import { loadEvents } from "./answer-snapshot.js"
import { withLastState } from "./answer-state.js"
import type { AnswerAddress, Backend, ChatState } from "./backend.js"
import { type ChatEvent, type StoredChat, toStoredChat, VERSION } from "./events.js"

/** The events of an answer up to `offset`. None of them was read before `incarnation` began. */
export type Downloaded = {
  id: string
  incarnation?: string | null
  events: ChatEvent[]
  offset: string
}

export type Loaded = StoredChat & { downloaded?: Downloaded }

export class AnswerCache {
  /** Whether the route has ever answered a GET of this page. */
  hasLoaded = false
  #downloaded?: Downloaded

  get answerId(): string | undefined {
    return this.#downloaded?.id
  }

  /** Returns nothing if the chat has no stored messages. */
  async load(backend: Backend, state: ChatState, signal?: AbortSignal) {
    this.hasLoaded = true
    const { answer, changes } = state
    const downloaded = answer ? await this.#download(backend, answer, signal) : undefined
    const chat: Loaded = { ...(await toStoredChat(downloaded?.events ?? [], changes)), downloaded }
    return answer || chat.messages.length > 0 ? chat : undefined
  }

  /** Takes the beginning of a new answer from a response of the backend. */
  addStart({ id, incarnation, offset, start }: AnswerAddress): void {
    if (!start) return
    const first = this.#find(start.previous, start.previousIncarnation)?.events[0]
    const previous = first?.type === "start" ? withLastState(first.messages, "complete") : []
    const messages = start.messages.map((entry) =>
      typeof entry === "number" ? previous[entry] : entry,
    )
    if (!messages.every((message): message is UIMessage => message !== undefined)) return
    const events: ChatEvent[] = [
      { type: "start", messages, version: VERSION },
      ...(start.events ?? []),
    ]
    this.#downloaded = { id, incarnation, events, offset: start.offset ?? offset }
  }

  /** The events of an earlier incarnation have the text that a redaction has removed. */
  #find(id?: string | null, incarnation?: string | null): Downloaded | undefined {
    const known = this.#downloaded
    const isCurrent = (known?.incarnation ?? null) === (incarnation ?? null)
    return known?.id === id && isCurrent ? known : undefined
  }

  async #download(backend: Backend, answer: AnswerAddress, signal?: AbortSignal) {
    const { id, incarnation } = answer
    if (this.answerId !== id) this.addStart(answer)
    const known = this.#find(id, incarnation)
    if (known?.events.at(-1)?.type === "end") return known
    if (answer.hasSnapshot) {
      this.#downloaded = { ...(await loadEvents(backend.events(answer), signal)), id, incarnation }
      return this.#downloaded
    }
    const batches = [known?.events ?? []]
    let offset = known?.offset ?? "-1"
    for await (const batch of backend.events(answer).read({ offset, signal })) {
      batches.push(batch.messages)
      offset = batch.offset
    }
    this.#downloaded = { id, incarnation, events: batches.flat(), offset }
    return this.#downloaded
  }
}
