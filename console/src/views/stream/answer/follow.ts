/** Reads an answer, or the current answer of a chat, and keeps it up to date. */

import { resourcePath, type StreamName } from "../../../api/paths"
import { hasCode, request, statusOf } from "../../../api/session"
import { Source } from "../source"
import {
  Conversation,
  changesIn,
  isAnswer,
  type Json,
  parse,
  type Turn,
  textOf,
} from "./conversation"
import { type AnswerState, answerPrefix, CHAT_PREFIX, type Change } from "./format"

const PAGE_COUNT = 5000

/** The newest records of a chat that are searched for its last turn. */
const CHAT_RECORDS = 1000

/** An answer is joined up to this size. */
const ANSWER_BYTES_MAX = 16 << 20

/** Why the answer that a chat names cannot be read. */
type Unreadable = "missing" | "refused"

const UNREADABLE: Record<number, Unreadable> = {
  401: "refused",
  403: "refused",
  404: "missing",
  410: "missing",
}

/** The errors of a request for an answer that was redacted, replaced or deleted. */
const OUTDATED = ["STREAM_REPLACED", "STREAM_NOT_FOUND", "STREAM_DELETED"]

export interface Joined {
  turns: Turn[]
  /** `unfinished`: the stream is closed without an end. */
  state: AnswerState | "running" | "unfinished" | Unreadable
  /** The id of the stream with the answer, if it is another one than that of the view. */
  answerId?: string
  /** Why some of the answer is missing. */
  omitted?: "discarded" | "too long"
}

const isChat = ({ name }: Source, first?: Json) =>
  name.id.startsWith(CHAT_PREFIX) && (first?.answer === null || typeof first?.answer === "string")

/** Reads the records of a stream in order. */
class Records {
  isAtTail = false
  isClosed = false
  bytes = 0

  constructor(
    readonly source: Source,
    public position: number,
  ) {}

  async next(signal: AbortSignal, count = PAGE_COUNT): Promise<Json[]> {
    const page = await this.source.page(this.position, { count, isWhole: true, signal })
    ;[this.position, this.isAtTail, this.isClosed] = [page.end, page.isAtTail, page.isClosed]
    for (const { length } of page.messages) this.bytes += length
    return page.messages.map(({ bytes }) => parse(this.source.charset.decode(bytes)))
  }
}

class Answer {
  readonly conversation = new Conversation()
  readonly records: Records
  readonly #isTrimmed: boolean

  constructor(source: Source, first: number) {
    this.records = new Records(source, first)
    this.#isTrimmed = first > 0
  }

  get omitted(): Joined["omitted"] {
    if (this.records.bytes > ANSWER_BYTES_MAX) return "too long"
    return this.#isTrimmed ? "discarded" : undefined
  }

  get isOver(): boolean {
    return this.records.isClosed || this.omitted === "too long"
  }
}

const prefixOfAnswers = ({ id }: StreamName) => answerPrefix(id.slice(CHAT_PREFIX.length))

/** The beginning of the names of a chat's answers. `undefined` if the stream is no chat. */
export async function answerPrefixOf(source: Source, signal: AbortSignal) {
  if (!source.name.id.startsWith(CHAT_PREFIX)) return undefined
  const { first } = await source.extent(signal)
  const [record] = await new Records(source, first).next(signal, 1)
  return isChat(source, record) ? prefixOfAnswers(source.name) : undefined
}

export class AnswerFollower {
  /** The records of a chat, which name its answer. */
  readonly #chat?: Records
  /** What pages have changed since the last turn of the chat. */
  #changes: Change[] = []
  #answerId?: string
  #answer?: Answer
  #unreadable?: Unreadable

  /** `undefined` unless the stream is an answer or a chat. */
  static async open(source: Source, signal: AbortSignal): Promise<AnswerFollower | undefined> {
    const { first, next } = await source.extent(signal)
    const beginning = await new Records(source, first).next(signal, 2)
    if (isChat(source, beginning[0])) {
      return new AnswerFollower(new Records(source, Math.max(first, next - CHAT_RECORDS)))
    }
    return isAnswer(beginning) ? new AnswerFollower(new Answer(source, first)) : undefined
  }

  private constructor(start: Records | Answer) {
    if (start instanceof Answer) this.#answer = start
    else this.#chat = start
  }

  /** The position up to which the stream of the view is read. */
  get position(): number {
    return (this.#chat ?? this.#answer?.records)?.position ?? 0
  }

  get isBehind(): boolean {
    const answer = this.#answer?.isOver ? undefined : this.#answer?.records
    return this.#chat?.isAtTail === false || answer?.isAtTail === false
  }

  /** A chat goes on looking at its answer, since a redaction of that does not change the chat. */
  get isOver(): boolean {
    return this.#chat ? this.#chat.isClosed && !this.#answer : (this.#answer?.isOver ?? true)
  }

  get joined(): Joined {
    const { conversation = new Conversation(), records, omitted } = this.#answer ?? {}
    const isUnfinished = conversation.state === "running" && records?.isClosed
    const state = isUnfinished
      ? "unfinished"
      : records
        ? conversation.state
        : (this.#unreadable ?? "complete")
    return { turns: conversation.turns(this.#changes), state, answerId: this.#answerId, omitted }
  }

  /** Reads a page of each stream. Returns whether there is something new to show. */
  async step(signal: AbortSignal): Promise<boolean> {
    const records = this.#chat ? await this.#followChat(this.#chat, signal) : 0
    const answer = this.#answer
    try {
      return records + (answer ? await this.#followAnswer(answer, signal) : 0) > 0
    } catch (error) {
      if (!answer || !this.#chat || !OUTDATED.some((code) => hasCode(error, code))) throw error
      this.#answer = undefined
      await this.#openAnswer(answer.records.source.name, signal)
      return true
    }
  }

  async #followAnswer(answer: Answer, signal: AbortSignal): Promise<number> {
    // This request fails if the answer is outdated, as a read does.
    if (answer.isOver && this.#chat) await answer.records.source.info(signal)
    const events = answer.isOver ? [] : await answer.records.next(signal)
    for (const event of events) answer.conversation.add(event)
    return events.length
  }

  async #followChat(chat: Records, signal: AbortSignal): Promise<number> {
    const { name } = chat.source
    const records = await chat.next(signal)
    for (const record of records) {
      const answer = textOf(record.answer)
      const answerId = answer ? prefixOfAnswers(name) + answer : undefined
      if (answerId !== this.#answerId) {
        ;[this.#answerId, this.#answer, this.#changes] = [answerId, undefined, []]
        this.#unreadable = undefined
      }
      this.#changes.push(...changesIn(record))
    }
    if (this.#answerId && !this.#answer && !this.#unreadable && chat.isAtTail) {
      await this.#openAnswer({ bucket: name.bucket, id: this.#answerId }, signal)
    }
    return records.length
  }

  async #openAnswer(name: StreamName, signal: AbortSignal): Promise<void> {
    try {
      const info = await (await request(resourcePath(name, "info"), { signal })).json()
      this.#answer = new Answer(new Source(name, info), info.first_record)
    } catch (error) {
      this.#unreadable = UNREADABLE[statusOf(error)]
      if (!this.#unreadable) throw error
    }
  }
}
