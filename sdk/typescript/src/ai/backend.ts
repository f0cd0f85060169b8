/** What a page asks its backend about one chat, and the streams that it may read. */

import type { UIMessage } from "ai"
import { jsonBody } from "../codec.js"
import { ForeignResponse, HeadwaterError } from "../errors.js"
import { Headwater } from "../headwater.js"
import { Connection, type Fields, type Request } from "../http/connection.js"
import { type Incoming, readAll, readJson } from "../http/incoming.js"
import { repeatIfRedacted } from "../read/redactions.js"
import { unlessAborted } from "../signals.js"
import type { Stream } from "../stream.js"
import { KEEPALIVE_BYTES } from "../write/page-exit.js"
import type { Change } from "./changes.js"
import { ChatLog, type ChatRecord, changesAfter } from "./chat-log.js"
import type { ChatEvent } from "./events.js"

export const CHANGED_ELSEWHERE = "The chat has changed on another device."

/** Where to read a stream. The token is null on a server without `--auth`. */
export interface Address {
  url: string
  token: string | null
  offset: string
  /** The incarnation of the stream, which a redaction changes. Older backends omit an answer's. */
  incarnation?: string | null
}

export interface AnswerAddress extends Address {
  id: string
  closed: boolean
  /** The answer has ended, and loads faster from its snapshot. */
  hasSnapshot?: boolean
  /** Another tab has asked for this answer first. */
  isShared?: boolean
  /** In the response to a POST, and to a GET of a page that has an earlier answer. */
  start?: Start
}

/** The beginning of an answer, without what the page has already. */
export interface Start {
  previous?: string | null
  /** The incarnation in which the backend has read `previous`. */
  previousIncarnation?: string | null
  /** The messages of the event `start`. A number is the index of a message in `previous`. */
  messages: (UIMessage | number)[]
  /** The events behind `start` up to `offset`. In the response to a POST, both are missing. */
  events?: ChatEvent[]
  offset?: string
}

export interface ChatAddress {
  chat: Address
  answer: AnswerAddress | null
  hasChanges: boolean
}

export interface ChatState extends ChatAddress {
  /** The changes since the end of the answer. */
  changes: Change[]
  /** A turn or a change has followed the announcement. */
  isOvertaken?: boolean
  /** The TTL has deleted the answer with the messages, but not the chat. */
  isExpired: boolean
}

/** What a page says about itself in a GET. */
export type PageState = {
  /** The id of the answer that it has downloaded. */
  known?: string
  /** The key of its next request. */
  announce?: string
  /** The id of that request's first message. */
  first?: string
  /** The key of its previous request, if that has no response yet. */
  pending?: string
}

export class Backend {
  readonly chatId: string
  readonly #connection: Connection
  readonly #path: string
  readonly #query: Fields

  /** `fetch` adds the application's credentials. Headwater gets only signed links. */
  constructor(api: string, id: string, fetch: (url: URL, init: RequestInit) => Promise<Response>) {
    const { origin, pathname, searchParams } = new URL(api, globalThis.location?.href)
    this.#connection = new Connection(origin, null, { fetch })
    this.chatId = id
    this.#path = pathname
    this.#query = { ...Object.fromEntries(searchParams), id }
  }

  /** The chat, with the changes since the end of its answer. */
  read(request: Request, page: PageState): Promise<ChatState> {
    return repeatIfRedacted(() => this.#read(request, page))
  }

  async #read(request: Request, page: PageState): Promise<ChatState> {
    const address = await this.locate(request, page)
    const { chat, answer, hasChanges } = address
    const mayBeExpired = !answer && chat.offset !== "-1"
    const log =
      hasChanges || mayBeExpired
        ? await unlessAborted(ChatLog.readSince(this.records(chat), answer?.id), request.signal)
        : undefined
    const isExpired = mayBeExpired && log?.answer !== undefined
    const changes = log && !isExpired ? changesAfter(answer?.id ?? null, log.records) : []
    const isOvertaken = !!page.announce && log?.isOvertaken(page.announce)
    return { ...address, changes, isOvertaken, isExpired }
  }

  locate(request: Request, which?: { answer: string } | PageState): Promise<ChatAddress> {
    const query = { ...this.#query, ...which }
    return this.#connection.open(this.#path, { ...request, query, form: {} }, readAddress)
  }

  async stop({ id }: AnswerAddress, request?: Request): Promise<void> {
    await this.#delete({ answer: id }, { ...request, keepalive: true })
  }

  /** One attempt, which outlasts the page if it is small. */
  async save(changes: Change[]): Promise<void> {
    const content = jsonBody(changes)
    const keepalive = content.body.length <= KEEPALIVE_BYTES
    const request = { ...content, method: "PATCH", query: this.#query, keepalive }
    await this.#connection.attempt(this.#path, { ...request, form: "any" }, async (incoming) => {
      await readAll(incoming)
      if (incoming.status !== 204) throw notOfChatStore()
    })
  }

  /** Ends the answer as interrupted, if it still ends at `offset`. */
  async reportSilence({ id }: AnswerAddress, offset: string, signal: AbortSignal): Promise<void> {
    await this.#delete({ answer: id, silentAt: offset }, { signal, retryForMs: 0 })
  }

  records(chat: Address): Stream<ChatRecord> {
    const renew = async () => (await this.locate({ retryForMs: 0 })).chat
    return open<ChatRecord>(chat, renew).withIncarnation(chat.incarnation)
  }

  events(answer: AnswerAddress): Stream<ChatEvent> {
    const which = { answer: answer.id }
    return open(answer, async () => (await this.locate({ retryForMs: 0 }, which)).answer)
  }

  #delete(parameters: Fields, request: Request) {
    const query = { ...this.#query, ...parameters }
    // The application's route may have its own response to a stop.
    const deletion: Request = { ...request, method: "DELETE", query, form: "not a page" }
    return this.#connection.open(this.#path, deletion, async (incoming) => {
      const { body } = await readAll(incoming)
      const isOfGet = incoming.isRedirected && new TextDecoder().decode(body).includes('"chat":')
      if (isOfGet) throw notOfChatStore()
    })
  }
}

const notOfChatStore = () => new ForeignResponse("is not that of ChatStore")

async function readAddress(incoming: Incoming): Promise<ChatAddress> {
  const address = await readJson<ChatAddress>(incoming)
  if (!["chat", "answer"].some((member) => member in Object(address))) throw notOfChatStore()
  return address
}

function open<T>(first: Address, renew: () => Promise<Address | null>): Stream<T> {
  let unused: Address | undefined = first
  async function token() {
    const address = unused ?? (await renew())
    unused = undefined
    if (!address) throw new HeadwaterError(404, "STREAM_NOT_FOUND", "the answer is deleted")
    return address.token
  }
  const [, server = "", path = ""] = /^(.*)(\/[^/]+\/[^/]+)$/.exec(first.url) ?? []
  return new Headwater(server, token, { cacheToken: true }).stream(path)
}
