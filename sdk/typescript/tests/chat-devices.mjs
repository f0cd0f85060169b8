// The devices of chat-seeded.test.mjs, and what they have done to a chat.

import { EventEmitter, once } from "node:events"
import { setTimeout as sleep } from "node:timers/promises"
import { Chat } from "@ai-sdk/react"
import { generateId, lastAssistantMessageIsCompleteWithToolCalls } from "ai"
import { HeadwaterChatTransport } from "headwater-client/ai"
import { drop, openProxy, through } from "../../scenarios/tests/proxy.mjs"
import { mountChat } from "./chat-react.mjs"

/** What the devices have done in one chat, and what the backends have acknowledged. */
export class Journal {
  /** The id and the text of each version of a question. */
  questions = new Map()
  results = new Set()
  /** The ids of the answers that a backend has named. */
  answerIds = new Set()
  /** The number of parts that a device has seen of each answer that ended as usual. */
  answers = new Map()
  questionOf = new Map()
  /** Messages that a device has tried to remove. */
  dropped = new Set()
  /** The messages whose removal was acknowledged, each with the last request that was. */
  removed = new Map()
  /** Questions that a device has sent again, which can undo their removal. */
  repeated = new Set()
  /** Questions whose request has failed. Their device sends them with its next one. */
  failed = new Set()
  refused = new Set()
  /** Changes that a page has sent, although its user did not make them. */
  unintended = []
  /** How many questions and changes have been sent to a backend, and how many have a result. */
  writes = { started: 0, ended: 0 }
  /** How many POSTs the devices have sent, also refused ones. */
  posts = 0

  acknowledgeChanges(changes, write) {
    for (const { type, id, result } of changes) {
      if (type === "remove") this.removed.set(id, write)
      if (type === "result") this.results.add(`${id} ${result.toolCallId}`)
    }
  }

  acknowledgeRequest(messages) {
    for (const { id, role, parts } of messages) {
      if (role === "user") this.questions.set(`${id} ${parts[0].text}`, id)
      for (const part of parts) if (part.output) this.results.add(`${id} ${part.toolCallId}`)
    }
  }

  onFinish({ message, messages, isAbort, isError }) {
    const question = messages[messages.findIndex(({ id }) => id === message.id) - 1]
    if (question && !this.questionOf.has(message.id)) this.questionOf.set(message.id, question.id)
    const parts = Math.max(message.parts.length, this.answers.get(message.id) ?? 0)
    if (!isAbort && !isError && parts > 0) this.answers.set(message.id, parts)
  }
}

/** The way of one device to Headwater. While it is `stale`, the responses wait. */
export async function openRoute(t, server) {
  const proxy = await openProxy(t, server.url)
  const changes = new EventEmitter().setMaxListeners(0)
  let kind = "online"
  async function held(value) {
    while (kind === "stale") await once(changes, "kind")
    return value
  }
  const holdBody = through(async function* (chunks) {
    for await (const chunk of chunks) yield held(chunk)
  })
  const hold = ({ response, forward }) =>
    holdBody({ response, forward: () => forward().then(held) })
  proxy.whenDown = drop
  proxy.rule = () => (kind === "offline" ? drop : hold)
  function setKind(next) {
    kind = next
    if (kind === "offline") proxy.disconnect()
    changes.emit("kind")
  }
  return { url: proxy.url, setKind }
}

export const isIdle = ({ status }) => status === "ready" || status === "error"

const sendAutomaticallyWhen = ({ messages }) =>
  lastAssistantMessageIsCompleteWithToolCalls({ messages }) &&
  messages.at(-1).parts.at(-1).type !== "text"

/** A page with an instance of `Chat`. It goes to another chat by a reload. */
export class Device {
  /** For the report of a failure, since a seed does not repeat the timing. */
  writes = []
  #isOnline = true
  #requests = 0
  #loaded = new WeakSet()
  /** The ids of this device's questions. */

  /** `journals` has one for each chat that the device may open. */
  constructor({ useChat, journals, route, server, backends, random }) {
    Object.assign(this, { useChat, journals, route, server, backends, random })
  }

  newTransport() {
    return new HeadwaterChatTransport({ api: "http://127.0.0.1/", fetch: this.#fetch })
  }

  /** The AI SDK 6 also calls it for an answer in the chat that the page has left. */
  get options() {
    const onFinish = (event) => {
      const journals = [...this.journals.values()]
      journals.find(({ answerIds }) => answerIds.has(event.message.id))?.onFinish(event)
    }
    return { sendAutomaticallyWhen, onFinish }
  }

  open(id) {
    this.leave?.()
    const transport = this.newTransport()
    this.chat = new Chat({ id, transport, ...this.options })
    const { chat } = this
    this.leave = transport.sync(chat, { onLoaded: () => this.#loaded.add(chat), onError() {} })
  }

  get isLoaded() {
    return this.#loaded.has(this.chat)
  }

  switchTo(id) {
    if (id !== this.chat.id) this.open(id)
  }

  setMessages(update) {
    this.chat.messages = update(this.chat.messages)
  }

  type() {}

  /** A stale device reaches the backends, but gets no news from Headwater. */
  setNetwork(kind) {
    this.#isOnline = kind !== "offline"
    this.route.setKind(kind)
  }

  /** Takes the same amount of random numbers whatever the chat contains. */
  step(number) {
    const { chat } = this
    const { below, pick } = this.random
    const { messages } = chat
    const journal = this.journals.get(chat.id)
    const text = `${pick(["plain", "tools", "tools", "fail", "refuse"])} ${number}`
    const network = pick(["online", "online", "online", "stale", "offline"])
    const otherChat = pick([...this.journals.keys()])
    const delayMs = pick([0, 100, 400])
    const target = messages.filter(({ role }) => role === "user").at(-1 - below(2))
    const drop = (some) => some.map(({ id }) => journal.dropped.add(id))
    const withTarget = (action) => () => {
      const current = this.#currentMessages()
      if (current.includes(target)) action(current, current.indexOf(target))
    }
    const repeat = (send) =>
      withTarget((list, index) => {
        if (!isIdle(chat)) return
        journal.repeated.add(target.id)
        drop(list.slice(index + 1))
        void send()
      })
    const remove = withTarget((list, index) => {
      const turn = list.slice(index, index + 2)
      drop(turn)
      this.setMessages(() => list.filter((message) => !turn.includes(message)))
    })
    const showOlderCopy = withTarget((list, index) => {
      if (index === 0) return
      this.setMessages(() => structuredClone(list.slice(0, index)))
    })
    const giveResult = () => {
      const isOpen = ({ state }) => state === "input-available"
      if (!messages.at(-1)?.parts.some(isOpen)) return
      const open = this.#currentMessages().at(-1)?.parts.find(isOpen)
      if (open) void chat.addToolOutput({ tool: "pay", toolCallId: open.toolCallId, output: text })
    }
    const ask = () => {
      if (!isIdle(chat)) return
      const id = generateId()
      void chat.sendMessage({ id, role: "user", parts: [{ type: "text", text }] })
    }
    const weighted = [
      [4, ask],
      [12, giveResult],
      [1, repeat(() => chat.regenerate({ messageId: target.id }))],
      [1, repeat(() => chat.sendMessage({ text, messageId: target.id }))],
      [1, remove],
      [1, showOlderCopy],
      [1, () => chat.stop()],
      [1, () => this.open(chat.id)],
      [2, () => this.switchTo(otherChat, delayMs)],
      [2, () => this.type(text)],
      [4, () => this.setNetwork(network)],
    ]
    pick(weighted.flatMap(([weight, action]) => Array(weight).fill(action)))()
  }

  /** React may not have rendered them yet. */
  #currentMessages() {
    let current
    this.setMessages((list) => {
      current = list
      return list
    })
    return current
  }

  /** Like a load balancer. The links lead through the route of this device. */
  #fetch = async (target, init) => {
    if (!this.#isOnline) throw new TypeError("fetch failed")
    const url = new URL(target)
    url.port = this.backends[this.#requests++ % this.backends.length].port
    const sent = init.body && (await new Response(init.body).json())
    const id = sent?.id ?? url.searchParams.get("id")
    const journal = this.journals.get(id)
    const changes = init.method === "PATCH" ? sent : []
    const last = sent?.messages?.at(-1)
    const what = last
      ? sent.messages.map((message) => message.id)
      : changes.map((change) => `${change.type} ${change.id}`)
    const write = { atMs: Math.floor(performance.now()), id, method: init.method, what: `${what}` }
    if (sent) this.writes.push(write)
    if (last) journal.posts++
    const isIntended = ({ type, id }) =>
      type === "result" || (type === "remove" && journal.dropped.has(id))
    journal.unintended.push(...changes.filter((change) => !isIntended(change)))
    if (last?.role === "user" && last.parts[0].text.startsWith("refuse")) {
      journal.refused.add(last.parts[0].text)
      return new Response("No credit", { status: 402 })
    }
    const fail = () => {
      if (last?.role === "user") journal.failed.add(last.id)
      for (const { parts } of sent?.messages ?? []) journal.refused.delete(parts[0]?.text)
    }
    let response
    let text
    if (sent) journal.writes.started++
    try {
      response = await fetch(url, init)
      text = await response.text()
    } catch (error) {
      fail()
      throw error
    } finally {
      if (sent) journal.writes.ended++
      write.endMs = Math.ceil(performance.now())
    }
    write.status = response.status
    if (response.status >= 500) fail()
    if (response.ok) journal.acknowledgeChanges(changes, write)
    const { answer } = response.status === 200 ? JSON.parse(text) : {}
    write.answer = answer?.id
    if (answer) journal.answerIds.add(answer.id)
    if (answer && last && !answer.isShared) journal.acknowledgeRequest(sent.messages)
    const body = text.replaceAll(this.server.url, this.route.url)
    const headers = { "content-type": "application/json" }
    return new Response(body || null, { status: response.status, headers })
  }
}

/** Goes to another chat in a transition, which a later step can overtake. */
export class ReactDevice extends Device {
  #page

  get chat() {
    return this.#page.chat
  }

  get isLoaded() {
    return this.#page.sync.isLoaded
  }

  open(id) {
    this.leave()
    const transport = this.newTransport()
    this.#page = mountChat({
      useChat: this.useChat,
      id,
      transport: () => transport,
      options: () => this.options,
    })
  }

  leave() {
    this.#page?.unmount()
  }

  switchTo(id, delayMs) {
    this.#page.go(id, sleep(delayMs, "Title"))
  }

  setMessages(update) {
    this.chat.setMessages(update)
  }

  type(text) {
    this.#page.type(text)
  }

  /** During a transition, `setMessages` of the AI SDK 6 belongs to the chat that is not shown yet. */
  step(number) {
    if (this.chat && this.#page.rendering === this.chat.id) super.step(number)
    else if (this.chat) this.type(`${number}`)
  }
}
