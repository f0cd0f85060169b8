/** The stream of a chat: which answer counts, what pages have changed since, and who may write. */

import { ignore, isRedacted, STREAM_ENDED } from "../errors.js"
import { repeatIfRedacted } from "../read/redactions.js"
import type { Stream } from "../stream.js"
import type { Change } from "./changes.js"

/** Enough to find the announcement of a request among the records of concurrent ones. */
const RECENT_RECORDS = 64
/** A turn with its announcement, a change, and the next announcement. */
const RECORDS_OF_A_TURN = 4
/** No POST comes later after its announcement. One that the route has refused never comes. */
const LATE_POST_MS = 120_000

/** Each record names the current answer. */
export type ChatRecord =
  | TurnRecord
  | AnnouncementRecord
  | { answer: string | null /** Made after the answer had ended. */; changes: Change[] }

/** `answer` is new, and answers this request. */
type TurnRecord = {
  answer: string
  request?: string
  /** Whether the previous answer has text that this one lacks. Older records lack it. */
  hides?: boolean
}

/** The page of the request `announced` builds on the state at this record. */
type AnnouncementRecord = {
  answer: string | null
  announced: string
  /** The id of the request's first message. */
  first?: string
  /** The answer had not ended yet. */
  running?: boolean
  /** The time of the backend. Older records lack it. */
  atMs?: number
  /** How often the chat and the answer had been redacted. It is missing if they had not. */
  redactions?: number
}

/** What has happened to a chat since a request was announced. */
export type Announced = Pick<AnnouncementRecord, "first" | "running" | "redactions"> & {
  /** A turn or an insertion has followed. */
  isStale?: boolean
  /** The request was also announced before the last turn, and the POST can be that older one. */
  isAmbiguous?: boolean
  /** The changes that have followed. If it is missing, any change since the last turn may have. */
  missed?: Change[]
}

export const isTurn = (record: ChatRecord): record is TurnRecord =>
  !("announced" in record || "changes" in record)

const hasLapsed = (announcedAtMs: number) => Date.now() - announcedAtMs >= LATE_POST_MS

const changesIn = (records: ChatRecord[]) =>
  records.flatMap((record) => ("changes" in record ? record.changes : []))

/** The changes that pages have made after the end of this answer, and before the next turn. */
export function changesAfter(answer: string | null, records: ChatRecord[]): Change[] {
  return changesIn(records.filter((record) => record.answer === answer))
}

/** The newest records of a chat. */
export class ChatLog {
  readonly offset: string
  readonly incarnation?: string
  readonly turns: TurnRecord[]
  readonly #stream: Stream<ChatRecord>
  readonly records: ChatRecord[]

  /** Reads at least back to the second last turn. */
  static read(chat: Stream<ChatRecord>): Promise<ChatLog> {
    const isEnough = ({ turns }: ChatLog) => turns.length >= 2
    return repeatIfRedacted(() => ChatLog.#readUntil(chat, RECENT_RECORDS, isEnough))
  }

  /** Reads little more than what follows this answer, because earlier changes can be large. */
  static readSince(chat: Stream<ChatRecord>, answer?: string): Promise<ChatLog> {
    const isWanted = (turn: TurnRecord) => !answer || turn.answer === answer
    return ChatLog.#readUntil(chat, RECORDS_OF_A_TURN, ({ turns }) => turns.some(isWanted))
  }

  static async #readUntil(
    chat: Stream<ChatRecord>,
    first: number,
    isEnough: (log: ChatLog) => boolean,
  ): Promise<ChatLog> {
    const stream = chat.withIncarnation()
    for (let last = first; ; last *= 4) {
      let [records, offset]: [ChatRecord[], string] = [[], "-1"]
      let incarnation: string | undefined
      try {
        for await (const batch of stream.read({ last })) {
          records = records.concat(batch.messages)
          offset = batch.offset
          incarnation = batch.incarnation
        }
      } catch (error) {
        if (isRedacted(error)) throw error
        ignore(...STREAM_ENDED)(error)
        return new ChatLog(chat, [], "-1")
      }
      const log = new ChatLog(stream, records, offset, incarnation)
      if (records.length < last || isEnough(log)) return log
    }
  }

  private constructor(
    stream: Stream<ChatRecord>,
    records: ChatRecord[],
    offset: string,
    incarnation?: string,
  ) {
    this.#stream = stream
    this.records = records
    this.offset = offset
    this.incarnation = incarnation
    this.turns = records.filter(isTurn)
  }

  get answer(): string | undefined {
    return this.turns.at(-1)?.answer
  }

  /** The changes since the last turn. */
  get changes(): Change[] {
    return changesAfter(this.answer ?? null, this.records)
  }

  /** The newest answer to this request. */
  answerTo(request: string): string | undefined {
    return this.turns.filter((turn) => turn.request === request).at(-1)?.answer
  }

  /** Returns nothing if the request has no announcement, or if that is used up or has lapsed. */
  announcementOf(request: string): Announced | undefined {
    const used = this.#lastIndexOf((record) => isTurn(record) && record.request === request)
    const records = this.records.slice(used + 1)
    const isOwn = records.map((record) => "announced" in record && record.announced === request)
    if (!isOwn.includes(true)) {
      return records.some(isTurn) && this.#hasLatePost(request) ? { isStale: true } : undefined
    }
    const [newest, ...later] = records.slice(isOwn.lastIndexOf(true))
    const { first, running, atMs, redactions } = newest as AnnouncementRecord
    const isStale = later.some(isTurn) || changesIn(later).some(({ type }) => type === "insert")
    if (isStale && atMs && hasLapsed(atMs)) return undefined
    // Two tabs or two attempts announce the same name, and the POST can belong to the oldest.
    const sinceOldest = records.slice(isOwn.indexOf(true))
    const isAmbiguous = sinceOldest.some(isTurn)
    // A running answer has its changes in its own stream.
    const isKnown = !isAmbiguous && !sinceOldest.some((record) => "running" in record)
    const missed = isKnown ? changesIn(sinceOldest) : undefined
    return { first, running, redactions, isStale, isAmbiguous, missed }
  }

  /** Whether a turn or a change has followed the newest announcement of this request. */
  isOvertaken(request: string): boolean {
    const own = this.#lastIndexOf((record) => "announced" in record && record.announced === request)
    return own >= 0 && own < this.#lastIndexOf((record) => !("announced" in record))
  }

  /** Returns false if the chat has a newer record, or no stream. */
  async append(record: ChatRecord): Promise<boolean> {
    const offset = await this.#stream.unordered
      .append([record], { expectOffset: this.offset })
      .catch(ignore("OFFSET_MISMATCH", ...STREAM_ENDED))
    return offset !== undefined
  }

  /** Whether two tabs or attempts have announced this request, and a POST of theirs can still come. */
  #hasLatePost(request: string): boolean {
    let unused: AnnouncementRecord[] = []
    for (const record of this.records) {
      if (isTurn(record) && record.request === request) unused.pop()
      if (!("announced" in record) || record.announced !== request) continue
      // A page that corrects its first message has sent no POST yet.
      unused = [...unused.filter(({ first }) => first === record.first), record]
    }
    return unused.some(({ atMs = 0 }) => !hasLapsed(atMs))
  }

  #lastIndexOf(matches: (record: ChatRecord) => boolean): number {
    return this.records.map(matches).lastIndexOf(true)
  }
}
