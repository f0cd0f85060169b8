/** One update of one or several streams: decide, append on a condition, repeat after a conflict. */

import { addNote, Conflict, HeadwaterError, hasCode, hasStatus, isRedacted } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import { appendAtomically } from "../write/atomic.js"
import { keyed, keyOf } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"
import type { Folded, Loaded } from "./fold.js"
import { type CommandRequest, type Context, Participant, type Proposal } from "./participant.js"
import { findKey, type StoredKey, storedMessages } from "./stored-key.js"

const MAX_ATTEMPTS = 1000
/** The last of so many refusals holds, although the streams keep changing. */
const MAX_REFUSALS = 3
/** This number divides `MAX_ATTEMPTS`, so that a stored key never ends in a `Conflict`. */
const CONFLICTS_PER_LOOKUP = 10

/** Returns the events to append. It refuses the command with no events, or by throwing. */
export type Decide<T, S> = (state: S) => readonly T[] | Promise<readonly T[]>

/** The options of a handle's `update`, and of `updateAll`. */
export interface UpdateOptions extends CallOptions {
  /** Idempotency key: a later update with the same key stores nothing. */
  key?: string
}

/** The result of a handle's `update`. A refused command has no `events` and is no `duplicate`. */
export interface Updated<T, S> extends Loaded<S> {
  /** The stored events. A duplicate has the first call's events, if they can still be read. */
  events: T[]
  /** The `key` was stored already: by an earlier update, or by an attempt whose response was lost. */
  duplicate: boolean
}

/** Returns events for each stream, or no list at all. `copies` makes copies of the states. */
export type Decision<T, S> = (copies: () => S[]) => Promise<T[][]>

/** What a command has done to one stream. */
export interface Outcome<T, S> extends Pick<Updated<T, S>, "events" | "duplicate"> {
  after: Folded<S>
}

/** Without `error`, `decide` has returned no events. */
interface Refused {
  error?: unknown
}

export class Command<T, S> {
  #participants: Participant<T, S>[] = []
  #request: CommandRequest = {}
  #conflicts = 0
  #refusals = 0
  #refusal?: unknown

  /** The stream of the first context keeps the key. */
  constructor(
    readonly contexts: Context<T, S>[],
    readonly decide: Decision<T, S>,
    readonly options: UpdateOptions,
  ) {}

  async run(retryForMs: number): Promise<Outcome<T, S>[]> {
    this.#request = { signal: this.options.signal, retryForMs }
    const opened = this.contexts.map((context) => Participant.open(context, this.#request))
    this.#participants = await allInOrder(opened)
    for (;;) {
      const outcomes = await this.#attempt()
      if (outcomes) return outcomes
    }
  }

  isRefusal(error: unknown): boolean {
    return error === this.#refusal
  }

  /** Each step returns undefined if the states have changed, so that `decide` has to run again. */
  async #attempt(): Promise<Outcome<T, S>[] | undefined> {
    const decision = await this.#decide()
    if (!Array.isArray(decision)) {
      return (await this.#isRefusalOutdated()) ? undefined : this.#refuse(decision)
    }
    const missing = this.#participants.filter(({ isMissing }) => isMissing)
    const haveEvents = await allInOrder(missing.map((participant) => participant.create()))
    return haveEvents.includes(true) ? undefined : this.#append(decision)
  }

  async #decide(): Promise<Proposal<T, S>[] | Refused> {
    const participants = this.#participants
    try {
      const lists = await this.decide(() => participants.map((each) => each.copyOfState()))
      if (lists.length === 0) return {}
      return participants.map((participant, index) => participant.propose(lists[index] as T[]))
    } catch (error) {
      this.#refusal = error
      return { error }
    }
  }

  /** A remembered state can be old, and the states of several streams are from several moments. */
  async #isRefusalOutdated(): Promise<boolean> {
    const isUncertain = this.#isAtomic || this.#participants.some((each) => each.isRemembered)
    return isUncertain && ++this.#refusals < MAX_REFUSALS && this.#reload()
  }

  get #isAtomic(): boolean {
    return this.#participants.length > 1
  }

  /** Returns whether a state has changed. */
  async #reload(): Promise<boolean> {
    const haveChanged = await allInOrder(this.#participants.map((each) => each.reload()))
    return haveChanged.includes(true)
  }

  async #append(proposals: Proposal<T, S>[]): Promise<Outcome<T, S>[] | undefined> {
    const producer = keyed(this.options.key)
    const appends = proposals.map(({ participant, encoded, attrs }) => ({
      endpoint: participant.endpoint,
      messages: encoded,
      attrs,
      expectOffset: participant.folded.offset,
    }))
    let wasRetried = false
    const onRetry = () => {
      wasRetried = true
    }
    try {
      await allInOrder(this.#participants.map((participant) => participant.protectFromRule()))
    } catch (error) {
      return hasStatus(error, 403) ? this.#refuse({ error }) : this.#afterFailure(error, false)
    }
    let results: Appended[]
    try {
      results = await appendAtomically(appends, { onRetry, ...this.#request }, producer)
    } catch (error) {
      return this.#afterFailure(error, wasRetried)
    }
    if (producer && results[0]?.isDuplicate) return this.#duplicate(results[0])
    const advance = async (proposal: Proposal<T, S>, index: number) => {
      const { participant, events } = proposal
      await participant.advance(proposal, (results[index] as Appended).offset)
      return { after: participant.folded, events, duplicate: false }
    }
    return allInOrder(proposals.map(advance))
  }

  async #afterFailure(error: unknown, wasRetried: boolean): Promise<Outcome<T, S>[] | undefined> {
    if (hasCode(error, "STREAM_CLOSED")) return this.#refuse({ error })
    if (hasCode(error, "ATOMIC_REPETITION")) return this.#duplicate((await this.#findKey()) ?? {})
    const hasEnded =
      hasCode(error, "STREAM_REPLACED") ||
      this.#participants.some((participant) => participant.mayCreateAfter(error))
    // After a retry, the stream that has ended may have stored the events. A single stream that is
    // only redacted would have reported the repetition.
    const mayBeStored = wasRetried && (this.#isAtomic || !isRedacted(error))
    const isStale = error instanceof Conflict || (hasEnded && !mayBeStored)
    if (!isStale) throw error
    this.#conflicts++
    // The server reports the conflict of a later stream before the repetition of the key.
    if (this.#isAtomic && error instanceof Conflict) {
      const isLookupDue = wasRetried || this.#conflicts % CONFLICTS_PER_LOOKUP === 0
      const stored = isLookupDue && (await this.#findKey())
      if (stored) return this.#duplicate(stored)
    }
    if (this.#conflicts >= MAX_ATTEMPTS) throw error
    await this.#reload()
  }

  /** The events of its own first time can be the reason why a command is refused. */
  async #refuse(refused: Refused): Promise<Outcome<T, S>[]> {
    const stored = await this.#findKey().catch((error) => {
      const note = "the refused command may be a duplicate: repeat it with the same key"
      if (error instanceof HeadwaterError) addNote(error, note)
      throw error
    })
    if (stored) return this.#duplicate(stored)
    if ("error" in refused) throw refused.error
    return this.#participants.map(({ folded }) => ({ after: folded, events: [], duplicate: false }))
  }

  async #findKey(): Promise<StoredKey | undefined> {
    const [first] = this.#participants
    if (!first || first.isMissing) return undefined
    const key = keyOf(this.options.key)
    return key ? findKey(first.endpoint, key, this.#request) : undefined
  }

  /** Only the stream with the key knows where the events of the first time are. */
  #duplicate(stored: StoredKey): Promise<Outcome<T, S>[]> {
    const outcomeOf = async (participant: Participant<T, S>, index: number) => {
      const known = index === 0 ? stored : {}
      await participant.catchUp()
      const events = await storedMessages(participant.endpoint, known, this.options.signal)
      return { after: participant.folded, events, duplicate: true }
    }
    return allInOrder(this.#participants.map(outcomeOf))
  }
}

/** Like `Promise.all`, but no step outlasts it, and it throws the first error in the list. */
async function allInOrder<R>(steps: Promise<R>[]): Promise<R[]> {
  await Promise.allSettled(steps)
  return Promise.all(steps)
}
