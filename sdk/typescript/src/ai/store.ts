/** The server half: stores answers, and tells pages where to read them. */

import { blake3 } from "@noble/hashes/blake3.js"
import { bytesToHex } from "@noble/hashes/utils.js"
import type { UIMessage, UIMessageChunk } from "ai"
import { relay, type Source } from "../answers/relay.js"
import type { Bucket } from "../bucket.js"
import { utf8 } from "../codec.js"
import { ignore, STREAM_ENDED } from "../errors.js"
import type { Stream } from "../stream.js"
import { randomId } from "../write/producer.js"
import type { Address, AnswerAddress, ChatAddress } from "./backend.js"
import { type ChatEvent, continuedMessage, readMessages, type Turn } from "./events.js"

const CHAT_ID = /^[\w-]{1,64}$/
const ANSWER_ID = /^[0-9a-f]{24}$/
/** Enough to find the own turn among those of concurrent requests. */
const RECENT_TURNS = 16
const ENDED = ["STREAM_CLOSED", ...STREAM_ENDED]

type Chunks = Source<UIMessageChunk> | ReadableStream<UIMessageChunk>

export interface ChatStoreOptions {
  /** Deletes a chat that is not used for so long. */
  ttlSeconds?: number
  /** Keeps a serverless function alive while it writes, such as `after` of Next.js. */
  waitUntil?: (writing: Promise<unknown>) => void
  /** Gets the failures of answers, which come after the response. Default: `console.error`. */
  onError?: (error: unknown) => void
}

/**
 * Chats in a bucket, for `HeadwaterChatTransport`. The client needs an API key with the actions
 * `read`, `create`, `append` and `delete`. Check that the user may use a chat before each call.
 */
export class ChatStore {
  readonly #bucket: Bucket
  readonly #options: ChatStoreOptions

  constructor(bucket: Bucket, options: ChatStoreOptions = {}) {
    this.#bucket = bucket
    this.#options = options
  }

  /**
   * Answers the POST of the transport, and writes the chunks of `generate` in the background.
   * It stops an earlier answer of the chat. The signal is aborted when this answer ends.
   */
  async respond(
    id: string,
    messages: UIMessage[],
    generate: (abortSignal: AbortSignal) => Chunks | PromiseLike<Chunks>,
  ): Promise<Response> {
    if (!matches(CHAT_ID, id) || !Array.isArray(messages)) return badRequest()
    const { waitUntil, onError = console.error } = this.#options
    const model = new AbortController()
    const continued = continuedMessage(messages)
    try {
      // The model begins while the streams are created, unless another tab may start it too.
      const early = continued ? undefined : await generate(model.signal)
      const address = await (continued
        ? this.#beginOnce(id, continuationId(continued), messages)
        : this.#begin(id, randomId(), messages))
      if (address.isShared) return json({ answer: address })
      const chunks = async () => early ?? generate(model.signal)
      const answer = this.#answer(id, address.id).withIncarnation()
      const writing = Promise.all([
        write(answer, withMessageId(chunks, continued?.id ?? address.id), model).catch(onError),
        this.#endEarlier(id, address.id).catch(onError),
      ])
      waitUntil?.(writing)
      return json({ answer: address })
    } catch (error) {
      model.abort()
      throw error
    }
  }

  /** Answers the GET and DELETE of the transport. The chat is in the query parameter `id`. */
  readonly handle = async (request: Request): Promise<Response> => {
    const query = new URL(request.url).searchParams
    const { id, answer, silentAt } = Object.fromEntries(query)
    // The application may have checked another one of several ids.
    if (query.getAll("id").length > 1) return badRequest()
    if (!matches(CHAT_ID, id) || (answer !== undefined && !matches(ANSWER_ID, answer))) {
      return badRequest()
    }
    if (request.method === "GET") return json(await this.#locate(id, answer))
    if (request.method !== "DELETE") return new Response(null, { status: 405 })
    if (answer === undefined) await this.stop(id)
    else if (silentAt === undefined) await this.#stop(id, answer)
    else if (/^\d{20}$/.test(silentAt)) await this.#interrupt(id, answer, silentAt)
    else return badRequest()
    return new Response(null, { status: 204 })
  }

  /** The conversation so far. It is empty for an unknown chat. */
  async load<M extends UIMessage = UIMessage>(id: string): Promise<M[]> {
    const [answer] = (await this.#turns(id, 1)).answers
    if (!answer) return []
    const messages = await readMessages(this.#answer(id, answer)).catch(ignore(...STREAM_ENDED))
    return (messages ?? []) as M[]
  }

  /** Ends the running answer, in whichever process it is written. */
  async stop(id: string): Promise<void> {
    for (const answer of (await this.#turns(id, 1)).answers) await this.#stop(id, answer)
  }

  async delete(id: string): Promise<void> {
    await this.#chat(id).delete()
    for await (const answer of this.#bucket.list({ prefix: `answer-${id}.` })) {
      await this.#bucket.stream(answer.id).delete()
    }
  }

  /** Throws `Conflict` if the answer has begun already. */
  async #begin(id: string, answerId: string, messages: UIMessage[]): Promise<AnswerAddress> {
    const answer = this.#answer(id, answerId)
    const options = { inheritRule: false, ttlSeconds: this.#options.ttlSeconds }
    const start = () => answer.append([{ type: "start", messages }], { expectOffset: "-1" })
    const [offset, link] = await Promise.all([
      answer.create(options).then(start),
      addressOf(answer),
      this.#chat(id).create(options).catch(ignore("STREAM_EXISTS")),
    ])
    await this.#chat(id).append([{ answer: answerId }])
    return { ...link, id: answerId, closed: false, offset }
  }

  /** Each tab runs the tools of the page and sends their results. Only the first starts the model. */
  async #beginOnce(id: string, answerId: string, messages: UIMessage[]): Promise<AnswerAddress> {
    const answer = this.#answer(id, answerId)
    const { answers } = await this.#turns(id, RECENT_TURNS)
    if (!answers.slice(0, -1).includes(answerId)) {
      const hasBegun = ignore("OFFSET_MISMATCH", "STREAM_CLOSED", "STREAM_EXISTS")
      const begun = await this.#begin(id, answerId, messages).catch(hasBegun)
      if (begun) return begun
      if (await hasFailed(answer)) return this.#begin(id, randomId(), messages)
    }
    return {
      ...(await addressOf(answer)),
      id: answerId,
      closed: false,
      offset: "-1",
      isShared: true,
    }
  }

  /** The previous answer stays, since a page may still read it. */
  async #endEarlier(id: string, answerId: string) {
    const { answers } = await this.#turns(id, RECENT_TURNS)
    const index = answers.indexOf(answerId)
    const [previous, obsolete] = [answers[index - 1], answers[index - 2]]
    if (previous) await this.#stop(id, previous)
    if (obsolete) await this.#answer(id, obsolete).delete()
  }

  async #locate(id: string, wanted?: string): Promise<ChatAddress> {
    const [{ answers, offset }, link] = await Promise.all([
      this.#turns(id, 1),
      addressOf(this.#chat(id)),
    ])
    const answerId = wanted ?? answers[0]
    return { chat: { ...link, offset }, answer: answerId ? await this.#find(id, answerId) : null }
  }

  async #find(id: string, answerId: string): Promise<AnswerAddress | null> {
    const answer = this.#answer(id, answerId)
    const [head, link] = await Promise.all([
      answer.head().catch(ignore("HTTP_404")),
      addressOf(answer),
    ])
    return head ? { ...link, id: answerId, closed: head.closed, offset: "-1" } : null
  }

  async #turns(id: string, last: number) {
    const found = { answers: [] as string[], offset: "-1" }
    try {
      for await (const { messages, offset } of this.#chat(id).read({ last })) {
        found.answers = [...found.answers, ...messages.map(({ answer }) => answer)].slice(-last)
        found.offset = offset
      }
    } catch (error) {
      ignore("STREAM_NOT_FOUND")(error)
    }
    return found
  }

  async #stop(id: string, answerId: string) {
    const answer = this.#answer(id, answerId)
    await answer.close({ type: "end", reason: "stopped" }).catch(ignore(...ENDED))
  }

  /** Not retried: after an outage, a living writer must get the first chance. */
  async #interrupt(id: string, answerId: string, expectOffset: string) {
    await this.#answer(id, answerId)
      .close({ type: "end", reason: "interrupted" }, { expectOffset, retryForMs: 0 })
      .catch(ignore("OFFSET_MISMATCH", "UNREACHABLE", ...ENDED))
  }

  #chat(id: string): Stream<Turn> {
    if (!matches(CHAT_ID, id)) throw new TypeError(`a chat's id must match ${CHAT_ID}`)
    return this.#bucket.stream(`chat-${id}`)
  }

  #answer(id: string, answerId: string): Stream<ChatEvent> {
    return this.#bucket.stream(`answer-${id}.${answerId}`)
  }
}

async function write(
  answer: Stream<ChatEvent>,
  chunks: Source<UIMessageChunk>,
  model: AbortController,
) {
  await relay<UIMessageChunk, ChatEvent>(answer, {
    source(signal) {
      signal.addEventListener("abort", () => model.abort())
      return chunks
    },
    toEvent: (chunk) => ({ type: "chunk", chunk }),
    heartbeat: { type: "heartbeat" },
  }).catch(ignore(...ENDED))
}

/** Without an id from the server, each tab would give the message another one. */
async function* withMessageId(
  chunks: () => Promise<Chunks>,
  messageId: string,
): AsyncGenerator<UIMessageChunk> {
  let isFirst = true
  for await (const chunk of (await chunks()) as Source<UIMessageChunk>) {
    if (isFirst && chunk.type !== "start") yield { type: "start", messageId }
    const isStart = isFirst && chunk.type === "start"
    yield isStart ? { ...chunk, messageId: chunk.messageId ?? messageId } : chunk
    isFirst = false
  }
}

/** The same in each tab, also if their tools have returned different results. */
function continuationId({ id, parts }: UIMessage): string {
  const shape = parts.map((part) => ("toolCallId" in part ? part.toolCallId : part.type))
  return bytesToHex(blake3(utf8(JSON.stringify([id, shape])), { dkLen: 12 }))
}

async function hasFailed(answer: Stream<ChatEvent>): Promise<boolean> {
  for await (const { messages } of answer.read({ last: 1 })) {
    if (messages.some((event) => event.type === "end" && event.reason !== "complete")) return true
  }
  return false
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

function badRequest(): Response {
  const text = `A request needs a chat id that matches ${CHAT_ID}, and valid messages or parameters.`
  return new Response(text, { status: 400 })
}
