// A route in this process, whose model repeats the question.

import { randomUUID } from "node:crypto"
import { Chat } from "@ai-sdk/react"
import { Headwater } from "headwater-client"
import { ChatStore, HeadwaterChatTransport } from "headwater-client/ai"
import { shown } from "./chat-backend.mjs"
import { until } from "./support.mjs"

export const line = (messages) => shown(messages).join(",")
export const message = (id, role, text = id) => ({ id, role, parts: [{ type: "text", text }] })

/** After the question `long`, the answer waits for `route.finish`. After `fail`, it fails. */
export async function openEcho(t, server, storeOptions) {
  const writings = []
  const options = { waitUntil: (writing) => writings.push(writing), onError() {}, ...storeOptions }
  const bucket = new Headwater(server.url).bucket("demo")
  const chats = new ChatStore(bucket, { authorize: () => true, ...options })
  const route = { id: randomUUID(), chats, bucket, requests: [], prompts: [] }
  route.intercept = () => undefined
  route.messagesOf = (body) => body.messages
  const finished = new Promise((resolve) => Object.assign(route, { finish: resolve }))
  t.after(() => {
    route.finish()
    return Promise.all(writings)
  })

  async function* model(question) {
    yield { type: "text-start", id: "0" }
    yield { type: "text-delta", id: "0", delta: `re ${question}` }
    if (question === "fail") throw new Error("overloaded")
    if (question === "long") yield await finished.then(() => delta(" end"))
    yield { type: "text-end", id: "0" }
  }
  const delta = (text) => ({ type: "text-delta", id: "0", delta: text })

  async function handle(url, init) {
    const request = new Request(url, init)
    route.requests.push(request)
    const early = await route.intercept(request)
    if (early) return early
    if (request.method !== "POST") return chats.handle(request)
    const body = await request.json()
    const messages = await route.messagesOf(body)
    route.prompts.push(line(messages))
    return chats.respond(body.id, messages, () => model(messages.at(-1).parts.at(-1).text), request)
  }
  route.transportOptions = { api: "http://127.0.0.1/chat", fetch: handle }
  route.count = (wanted) => route.requests.filter(({ method }) => method === wanted).length
  route.stored = async (id = route.id) => line(await chats.load(id))

  /** A page whose `ask` waits until the store has the end of each answer. */
  route.open = async ({ sync = true, transport: more, ...init } = {}) => {
    const transport = new HeadwaterChatTransport({ ...route.transportOptions, ...more })
    const chat = new Chat({ id: route.id, transport, ...init })
    if (sync) await new Promise((onLoaded) => t.after(transport.sync(chat, { onLoaded })))
    chat.ask = async (...questions) => {
      for (const text of questions) await chat.sendMessage({ text })
      return chat
    }
    chat.shows = (expected) => until(() => line(chat.messages) === expected)
    return chat
  }
  return route
}
