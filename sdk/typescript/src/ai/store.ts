/** The server half: stores answers and changes, and tells pages where to read them. */

import type { UIMessage } from "ai"
import { drainable } from "../answers/drain.js"
import { relay, withGrace } from "../answers/relay.js"
import type { Bucket } from "../bucket.js"
import { hasCode, hasStatus, ignore, STREAM_ENDED } from "../errors.js"
import { Backoff } from "../http/retry.js"
import type { Batch } from "../read/reader.js"
import { repeatIfRedacted } from "../read/redactions.js"
import { childController, onAbort, sleep } from "../signals.js"
import type { Stream } from "../stream.js"
import { createWith } from "../write/create.js"
import { randomId } from "../write/producer.js"
import { loadEvents, MIN_SAVED_BYTES, publishSnapshot, savableBytes } from "./answer-snapshot.js"
import { withLastState } from "./answer-state.js"
import {
  type Address,
  type AnswerAddress,
  CHANGED_ELSEWHERE,
  type ChatAddress,
  type Start,
} from "./backend.js"
import { type Change, isChange, isEqual } from "./changes.js"
import { type Announced, ChatLog, type ChatRecord, changesAfter, isTurn } from "./chat-log.js"
import {
  type ChatEvent,
  continuedMessage,
  readAll,
  requestKey,
  type StoredChat,
  toStoredChat,
  VERSION,
} from "./events.js"
import { countRedactions, withMasks } from "./masks.js"
import { type Chunks, ModelOutput } from "./model.js"
import { answerPrefix, CHAT_PREFIX } from "./names.js"
import { Throttle, type ThrottleOptions } from "./throttle.js"
import { type Turn, toTurn } from "./turn.js"
import { versionsOf } from "./versions.js"

const CHAT_ID = /^[\w-]{1,64}$/
const ANSWER_ID = /^[0-9a-f]{24}$/
const ENDED = ["STREAM_CLOSED", ...STREAM_ENDED]
const FULL = ["BUCKET_BYTES_LIMIT", "BUCKET_STREAM_LIMIT", "MEMORY_FULL", "STREAM_LIMIT"]
/** How often a request reads the chat again after another request has written to it. */
const MAX_ATTEMPTS = 8
/** Each load of a chat reads all changes since its last answer. */
const MAX_CHANGES = 10_000
const MAX_KEY_LENGTH = 300
/** Serverless platforms limit a response. A page reads a longer beginning from Headwater. */
const MAX_START_LENGTH = 2_000_000

/** A chat, and the incarnation in which its answer was read. */
type LoadedChat = StoredChat & { incarnation?: string }

/** The options of `ChatStore`. */
export interface ChatStoreOptions extends ThrottleOptions {
  /**
   * Says whether the sender of a request may use the chat `id`. `handle` and `respond` respond
   * with 403 unless it returns `true`. Only a store that gets no requests, as in a background job,
   * can do without it.
   */
  authorize?: (request: Request, id: string) => boolean | PromiseLike<boolean>
  /** Deletes a chat that is not used for so long. */
  ttlSeconds?: number
  /** Keeps a serverless function alive while it writes, such as `after` of Next.js. */
  waitUntil?: (writing: Promise<unknown>) => void
  /** Gets the failures of answers, which come after the response. Default: `console.error`. */
  onError?: (error: unknown) => void
}

/**
 * Chats in a bucket, for `HeadwaterChatTransport`. The client needs an API key with the actions
 * `read`, `create`, `append` and `delete`, and `publish` for snapshots.
 *
 * @example
 * ```ts
 * import { convertToModelMessages, type LanguageModel, streamText } from "ai"
 * import { ChatStore, repairMessages } from "headwater-client/ai"
 *
 * declare const model: LanguageModel
 * declare function authorize(request: Request, id: string): Promise<boolean>
 * const chats = new ChatStore(bucket, { authorize })
 * export const { handle: GET, handle: PATCH, handle: DELETE } = chats
 *
 * export async function POST(request: Request) {
 *   const { id, messages } = await request.json()
 *   const prompt = await convertToModelMessages(repairMessages(messages))
 *   const generate = (abortSignal: AbortSignal) =>
 *     streamText({ model, prompt, abortSignal }).toUIMessageStream()
 *   return chats.respond(id, messages, generate, request)
 * }
 * ```
 */
export class ChatStore {
  readonly #bucket: Bucket
  readonly #options: ChatStoreOptions

  /** Sends no request. The bucket has to exist before the first question. */
  constructor(bucket: Bucket, options: ChatStoreOptions = {}) {
    const { throttleMs = 0 } = options
    if (!(Number.isFinite(throttleMs) && throttleMs >= 0)) {
      throw new RangeError("throttleMs must be a finite number, 0 or more")
    }
    this.#bucket = bucket
    this.#options = options
  }

  /**
   * Responds to the POST of the transport, and writes the chunks of `generate` in the background.
   * It stops an earlier answer of the chat. The signal is aborted when this answer ends.
   * The response is 409 if `messages` would drop a turn that their page has not seen, and 413 if
   * the conversation is larger than the server's `--max-append-size`.
   *
   * It first passes `request` to `authorize`, and responds with 403 unless that admits the sender.
   *
   * @throws `TypeError` if it gets no `request` although the store has `authorize`, or the reverse.
   */
  async respond(
    id: string,
    messages: UIMessage[],
    generate: (abortSignal: AbortSignal) => Chunks | PromiseLike<Chunks>,
    request?: Request,
  ): Promise<Response> {
    const { authorize, waitUntil, onError = console.error } = this.#options
    if (authorize && !request) {
      throw new TypeError("respond needs the request as its fourth argument, to call authorize")
    }
    if (!matches(CHAT_ID, id) || !Array.isArray(messages)) return badRequest()
    if (request && !(await this.#admits(request, id))) return forbidden()
    const [model, continued] = [childController(), continuedMessage(messages)]
    let early: Chunks | undefined
    let wasNew: boolean | undefined
    try {
      return await this.#attempt(id, async (log) => {
        const loaded = await this.#load(id, log)
        wasNew ??= !loaded.messages.some((message) => message.id === messages.at(-1)?.id)
        const checked = await this.#check(id, log, loaded, messages, wasNew)
        if (checked instanceof Response) {
          model.abort()
          return checked
        }
        const { turn, stored } = checked
        // The model begins while the streams are created, unless another tab may start it too.
        if (!continued) early ??= await generate(model.signal)
        const address = await this.#addTurn(id, log, turn, requestKey(messages))
        if (!address) return false
        const answer = this.#answer(id, address.id).withIncarnation()
        const open = () => early ?? generate(model.signal)
        const output = new ModelOutput(open, address.id, continued?.id)
        const writing = Promise.all([
          write(answer, output, model, new Throttle(this.#options)).catch(onError),
          this.#deleteObsolete(id, log).catch(onError),
        ])
        waitUntil?.(writing)
        const start: Start = {
          previous: log.answer,
          previousIncarnation: stored.incarnation,
          messages: withIndexes(turn.messages, stored.asked),
        }
        return json({ answer: { ...address, start } })
      })
    } catch (error) {
      model.abort()
      return tooLarge(error)
    }
  }

  /**
   * Responds to the transport's GET, PATCH and DELETE. The chat is in the query parameter `id`.
   * Throws a `TypeError` if the store lacks the option `authorize`.
   */
  readonly handle = async (request: Request): Promise<Response> => {
    const query = new URL(request.url).searchParams
    const { id, answer, silentAt, known, announce, first, pending } = Object.fromEntries(query)
    // The application may have checked another one of several ids.
    if (query.getAll("id").length > 1) return badRequest()
    const answerIds = [answer, known].filter((answerId) => answerId !== undefined)
    if (!matches(CHAT_ID, id) || !answerIds.every((answerId) => matches(ANSWER_ID, answerId))) {
      return badRequest()
    }
    const keys = [announce, first, pending]
    if (keys.some((key) => key && key.length > MAX_KEY_LENGTH)) return badRequest()
    // `authorize` may read the body.
    const unread = request.method === "PATCH" && !request.bodyUsed ? request.clone() : request
    if (!(await this.#admits(request, id))) return forbidden()
    if (request.method === "GET") {
      if (pending) await this.#announcePending(id, pending)
      const address = await this.#locate(id, answer, announce, first)
      if (address.answer && known && known !== address.answer.id && !address.answer.hasSnapshot) {
        address.answer.start = await this.#startAfter(id, known, address.answer.id)
      }
      return json(address)
    }
    if (request.method === "PATCH") {
      return this.#save(id, await unread.json().catch(() => null)).catch(tooLarge)
    }
    if (request.method !== "DELETE") return new Response(null, { status: 405 })
    if (answer === undefined) await this.stop(id)
    else if (silentAt === undefined) await this.#stop(id, answer)
    else if (/^\d{20}$/.test(silentAt)) await this.#interrupt(id, answer, silentAt)
    else return badRequest()
    return new Response(null, { status: 204 })
  }

  /** The conversation so far. It is empty for an unknown chat. */
  async load<M extends UIMessage = UIMessage>(id: string): Promise<M[]> {
    return this.#attempt(id, async (log) => {
      const { request, messages } = await this.#load(id, log)
      if (!request && (await this.#isReplaced(id, log.answer))) return false
      return messages as M[]
    })
  }

  /**
   * The versions of the conversation that are still stored, oldest first. They have each message
   * that an edit, a regeneration or a removal has taken out of `load`.
   */
  async history<M extends UIMessage = UIMessage>(id: string): Promise<M[][]> {
    return (await this.#attempt(id, () => this.#versions(id))) as M[][]
  }

  /** Ends the running answer, in whichever process it is written. */
  async stop(id: string): Promise<void> {
    const { answer } = await ChatLog.read(this.#chat(id))
    if (answer) await this.#stop(id, answer)
  }

  /** Deletes a chat with its history. */
  async delete(id: string): Promise<void> {
    await this.#chat(id).delete()
    for await (const answer of this.#bucket.list({ prefix: answerPrefix(id) })) {
      await this.#bucket.stream(answer.id).delete()
    }
  }

  async #admits(request: Request, id: string): Promise<boolean> {
    const { authorize } = this.#options
    if (typeof authorize !== "function") {
      const advice =
        "pass it a function (request, id) that returns true if the user may use the chat"
      throw new TypeError(`a request needs the option authorize of ChatStore: ${advice}`)
    }
    return (await authorize(request, id)) === true
  }

  /** Returns a response if the request must not begin an answer. Otherwise it stops a running one. */
  async #check(
    id: string,
    log: ChatLog,
    loaded: LoadedChat,
    messages: UIMessage[],
    wasNew: boolean,
  ): Promise<Response | { turn: Turn; stored: LoadedChat }> {
    const request = requestKey(messages)
    let stored = loaded
    // Each tab runs the tools of the page and sends their results. Only the first starts the model.
    const shared = continuedMessage(messages) && log.answerTo(request)
    const announced = log.announcementOf(request)
    if (shared && !(shared === log.answer && mayContinueAgain(stored, announced))) {
      const link = await addressOf(this.#answer(id, shared))
      return json({ answer: { ...link, id: shared, closed: false, offset: "-1", isShared: true } })
    }
    const decide = () => {
      const redactions = countRedactions(log, stored)
      // The page has built its request before a redaction, so that can have the removed text.
      if (announced && (announced.redactions ?? 0) < redactions) return undefined
      // A backend announces nothing, and may have loaded its messages before the redaction.
      const sent = redactions > 0 ? withMasks(messages, stored.messages) : messages
      return toTurn(sent, stored, announced, wasNew)
    }
    let turn = decide()
    if (turn && log.answer && stored.request && !stored.state) {
      await this.#stop(id, log.answer)
      stored = await this.#load(id, log)
      turn = decide()
    }
    return turn ? { turn, stored } : new Response(CHANGED_ELSEWHERE, { status: 409 })
  }

  /**
   * Returns nothing if the chat has a newer record. The answer of a refused turn is deleted, because
   * it could keep the bucket full. After other failures, the chat may have the turn.
   */
  async #addTurn(
    id: string,
    log: ChatLog,
    turn: Turn,
    request: string,
  ): Promise<AnswerAddress | undefined> {
    const answerId = randomId()
    const answer = this.#answer(id, answerId)
    try {
      const [position, link] = await Promise.all([
        this.#begin(id, log, answer, turn),
        addressOf(answer),
      ])
      if (await log.append({ answer: answerId, request, hides: turn.hides })) {
        return { ...link, id: answerId, closed: false, ...position }
      }
    } catch (error) {
      if (hasCode(error, ...FULL) || hasStatus(error, 413)) await answer.delete().catch(() => {})
      throw error
    }
    await answer.delete()
    return undefined
  }

  /** Returns the position after `start`. A new chat comes last, so a refusal leaves no stream. */
  async #begin(id: string, log: ChatLog, answer: Stream<ChatEvent>, { messages, changes }: Turn) {
    const start: ChatEvent = { type: "start", messages, version: VERSION }
    const position = await createWith(answer.endpoint, start, this.#options.ttlSeconds)
    if (changes.length > 0) await answer.unordered.append([{ type: "changes", changes }])
    await this.#create(id, log)
    return position
  }

  async #create(id: string, log: ChatLog) {
    if (log.offset !== "-1") return
    const options = { inheritRule: false, ttlSeconds: this.#options.ttlSeconds }
    await this.#chat(id).create(options).catch(ignore("STREAM_EXISTS"))
  }

  /** Deletes an answer whose text the next one has. The previous answer stays for its readers. */
  async #deleteObsolete(id: string, { turns }: ChatLog) {
    const obsolete = turns.at(-2)
    if (obsolete && turns.at(-1)?.hides === false) await this.#answer(id, obsolete.answer).delete()
  }

  /** A running answer takes the changes itself, so that the pages which follow it get them. */
  async #save(id: string, changes: unknown): Promise<Response> {
    if (!Array.isArray(changes) || !changes.every(isChange)) return badRequest()
    return this.#attempt(id, async (log) => {
      if (log.changes.length + changes.length > MAX_CHANGES) {
        const text = `A chat takes ${MAX_CHANGES} changes between two answers.`
        return new Response(text, { status: 413 })
      }
      await this.#create(id, log)
      const whileRunning = withoutContinuedParts(changes, log.turns.at(-1)?.request)
      const isStored =
        (log.answer && (await addChanges(this.#answer(id, log.answer), whileRunning))) ||
        (await log.append({ answer: log.answer ?? null, changes }))
      return isStored && new Response(null, { status: 204 })
    })
  }

  /**
   * Records the first POST of a new chat, which the page's next one may overtake. The GET before
   * that POST has created no stream, so that a refused question leaves nothing behind.
   */
  async #announcePending(id: string, announced: string) {
    const log = await ChatLog.read(this.#chat(id))
    if (log.offset !== "-1") return
    await this.#create(id, log)
    await log.append({ answer: null, announced, atMs: Date.now() })
  }

  /**
   * With `announced`, it records that the page's next request builds on the state that it returns.
   * The POST cannot say so, because the application passes on only its id and messages.
   */
  #locate(id: string, wanted?: string, announced?: string, first?: string): Promise<ChatAddress> {
    return this.#attempt(id, async (log) => {
      const answerId = wanted ?? log.answer
      const [link, answer] = await Promise.all([
        addressOf(this.#chat(id)),
        answerId ? this.#find(id, answerId) : null,
      ])
      if (!answer && !wanted && (await this.#isReplaced(id, log.answer))) return false
      if (announced && !wanted && log.offset !== "-1") {
        const running = answer?.closed === false || undefined
        const redactions = countRedactions(log, answer) || undefined
        const record = { answer: answerId ?? null, announced, first, running, redactions }
        if (!(await log.append({ ...record, atMs: Date.now() }))) return false
      }
      const chat = { ...link, offset: log.offset, incarnation: log.incarnation }
      return { chat, answer, hasChanges: log.changes.length > 0 }
    })
  }

  async #find(id: string, answerId: string): Promise<AnswerAddress | null> {
    const answer = this.#answer(id, answerId)
    const [head, link] = await Promise.all([
      answer.head().catch(ignore("HTTP_404")),
      addressOf(answer),
    ])
    if (!head) return null
    const hasSnapshot = (head.closed && head.snapshotOffset === head.offset) || undefined
    const { closed, incarnation } = head
    return { ...link, id: answerId, incarnation, closed, offset: "-1", hasSnapshot }
  }

  /** Spares a page that has the answer `previous` the download of the earlier turns. */
  async #startAfter(id: string, previous: string, answerId: string): Promise<Start | undefined> {
    const [earlier, batch] = await Promise.all([
      firstBatch(this.#answer(id, previous)),
      firstBatch(this.#answer(id, answerId)),
    ])
    const known = earlier?.messages[0]
    const [start, ...events] = batch?.messages ?? []
    if (known?.type !== "start" || start?.type !== "start" || start.version !== VERSION) {
      return undefined
    }
    const messages = withIndexes(start.messages, withLastState(known.messages, "complete"))
    const previousIncarnation = earlier?.incarnation
    const beginning = { previous, previousIncarnation, messages, events, offset: batch?.offset }
    return JSON.stringify(beginning).length <= MAX_START_LENGTH ? beginning : undefined
  }

  async #load(id: string, { answer, changes }: ChatLog): Promise<LoadedChat> {
    const loaded = answer ? await this.#events(id, answer) : undefined
    const stored = await toStoredChat(loaded?.events ?? [], changes)
    return { ...stored, incarnation: loaded?.incarnation }
  }

  /** Returns false if later turns have deleted the newest answer meanwhile. */
  async #versions(id: string): Promise<UIMessage[][] | false> {
    const records = (await unlessEnded(() => readAll(this.#chat(id)))) ?? []
    const answers = [null, ...new Set(records.filter(isTurn).map(({ answer }) => answer))]
    const versions: UIMessage[][] = []
    for (const answer of answers) {
      const events = (answer && (await this.#events(id, answer))?.events) || []
      if (answer && events.length === 0) {
        if (answer !== answers.at(-1)) continue
        if (await this.#isReplaced(id, answer)) return false
      }
      const { original, changes } = await toStoredChat(events, changesAfter(answer, records))
      versions.push(...versionsOf(original, changes))
    }
    return versions
  }

  /** Tells an answer that later turns have deleted from one that has expired. */
  async #isReplaced(id: string, missing?: string): Promise<boolean> {
    return !!missing && (await ChatLog.read(this.#chat(id))).answer !== missing
  }

  /** An answer that has expired or is deleted has none. */
  #events(id: string, answerId: string) {
    return unlessEnded(() => loadEvents(this.#answer(id, answerId)))
  }

  /** Repeats `step` with the newest records while it returns false. */
  async #attempt<R>(id: string, step: (log: ChatLog) => Promise<R | false>): Promise<R> {
    const backoff = new Backoff()
    for (let attempt = 1; ; attempt++) {
      const result = await step(await ChatLog.read(this.#chat(id)))
      if (result !== false) return result
      if (attempt === MAX_ATTEMPTS) throw new Error(`the chat ${id} has too many writers at once`)
      await sleep(backoff.next() / 4)
    }
  }

  async #stop(id: string, answerId: string) {
    const answer = this.#answer(id, answerId)
    await answer.unordered.close({ type: "end", reason: "stopped" }).catch(ignore(...ENDED))
  }

  /** Not retried: after an outage, a living writer must get the first chance. */
  async #interrupt(id: string, answerId: string, expectOffset: string) {
    const answer = this.#answer(id, answerId)
    await answer.unordered
      .close({ type: "end", reason: "interrupted" }, { expectOffset, retryForMs: 0 })
      .then(() => publishSnapshot(answer))
      .catch(ignore("OFFSET_MISMATCH", "UNREACHABLE", ...ENDED))
  }

  #chat(id: string): Stream<ChatRecord> {
    if (!matches(CHAT_ID, id)) throw new TypeError(`a chat's id must match ${CHAT_ID}`)
    return this.#bucket.stream(CHAT_PREFIX + id)
  }

  #answer(id: string, answerId: string): Stream<ChatEvent> {
    return this.#bucket.stream(answerPrefix(id) + answerId)
  }
}

/** Resolves when the application's code has ended too, even after a stop. */
function write(
  answer: Stream<ChatEvent>,
  output: ModelOutput,
  model: AbortController,
  throttle: Throttle,
) {
  const finished = new Promise((resolve) => onAbort(model.signal, () => resolve(output.finish())))
  let savable = 0
  const copy = (signal: AbortSignal, abandon: AbortSignal) =>
    relay(answer, {
      source(ended) {
        onAbort(ended, () => model.abort())
        return throttle.apply(output.chunks(), ended)
      },
      takeRest: () => throttle.takeHeld(),
      toEvent(chunk): ChatEvent {
        if (savable < MIN_SAVED_BYTES) savable += savableBytes(chunk)
        return { type: "chunk", chunk }
      },
      heartbeat: { type: "heartbeat" },
      signal,
      abandon,
    }).finally(async () => {
      if (savable >= MIN_SAVED_BYTES) await publishSnapshot(answer)
      await finished
    })
  return drainable(answer, undefined, (stop) =>
    withGrace(stop, answer.retryForMs, (abandon) => copy(stop, abandon)),
  ).catch(ignore(...ENDED))
}

/** After a failure or a stop, or if the page has seen that the model added nothing. */
function mayContinueAgain({ request, state }: StoredChat, announced?: Announced): boolean {
  if (!request) return true
  return state === "complete" ? !!announced && !announced.running : state !== undefined
}

/** Replaces each message that `known` has by its index there. */
function withIndexes(messages: UIMessage[], known: UIMessage[]): (UIMessage | number)[] {
  const indexes = new Map(known.map(({ id }, index) => [id, index]))
  return messages.map((message) => {
    const index = indexes.get(message.id)
    return index !== undefined && isEqual(message, known[index]) ? index : message
  })
}

/** New parts for the message that a running answer continues would replace what the model adds. */
function withoutContinuedParts(changes: Change[], request = ""): Change[] {
  const continued = /^(.*)\/\d+$/s.exec(request)?.[1]
  return changes.map((change) => {
    if (change.type !== "update" || change.id !== continued) return change
    const { parts: _, ...members } = change.members
    return { ...change, members }
  })
}

async function addChanges(answer: Stream<ChatEvent>, changes: Change[]): Promise<boolean> {
  if (await answer.unordered.append([{ type: "changes", changes }]).catch(ignore(...ENDED)))
    return true
  // The answer has the messages, so its TTL has to be renewed with that of the chat.
  await answer.unordered
    .read({ offset: "now" })
    .next()
    .catch(ignore(...STREAM_ENDED))
  return false
}

/** Returns nothing if the stream has expired or is deleted. */
function unlessEnded<R>(read: () => Promise<R>): Promise<R | undefined> {
  return repeatIfRedacted(read).catch(ignore(...STREAM_ENDED))
}

async function firstBatch(answer: Stream<ChatEvent>): Promise<Batch<ChatEvent> | undefined> {
  try {
    for await (const batch of answer.read()) return batch
  } catch (error) {
    ignore(...STREAM_ENDED)(error)
  }
  return undefined
}

async function addressOf<T>(stream: Stream<T>): Promise<Omit<Address, "offset">> {
  const { url, token } = await stream.link()
  return { url: url.replace(/\?.*/, ""), token }
}

function matches(pattern: RegExp, value: unknown): value is string {
  return typeof value === "string" && pattern.test(value)
}

function json(body: Partial<ChatAddress>): Response {
  return Response.json(body, { headers: { "cache-control": "no-store" } })
}

/** Throws all other errors again. */
function tooLarge(error: unknown): Response {
  if (!hasStatus(error, 413)) throw error
  return new Response(`The chat is too large. ${(error as Error).message}`, { status: 413 })
}

function forbidden(): Response {
  return new Response("You may not use this chat.", { status: 403 })
}

function badRequest(): Response {
  const text = `A request needs a chat id that matches ${CHAT_ID}, and valid messages or parameters.`
  return new Response(text, { status: 400 })
}
