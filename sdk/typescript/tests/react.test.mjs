import assert from "node:assert/strict"
import { test } from "node:test"
import { useChat } from "@ai-sdk/react"
import { Window } from "happy-dom"
import { Headwater } from "headwater-client"
import { HeadwaterChatTransport } from "headwater-client/ai"
import { useChatSync, useStream, useStreamState } from "headwater-client/react"
import { createElement, StrictMode } from "react"
import { renderToString } from "react-dom/server"
import { shown, startBackend } from "./chat-backend.mjs"
import { answerWith, LIST, loseNextAnswer, openStream, recreate } from "./state-support.mjs"
import { messagesOf, newPath, proxyWithClient, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
globalThis.window = new Window()
globalThis.document = window.document
globalThis.navigator ??= window.navigator
const { hydrateRoot } = await import("react-dom/client")

function Messages({ on = client, path, record, ...options }) {
  const { status, messages, error } = useStream(path && on.stream(path), options)
  return record(`${status} ${messages}${error?.code ?? ""}`)
}

function Conversation({ id, transport, resume, page, record }) {
  const chat = useChat({ id, transport, resume })
  const { isLoaded } = useChatSync(transport, chat)
  page.chat = chat
  return record(`${isLoaded} ${chat.status} ${shown(chat.messages)}`)
}

/** Renders on the server, and hydrates under StrictMode. Records the text of each render. */
function mount(t, Component, props) {
  const renders = []
  const record = (text) => renders.push(text) && text
  const element = (changed) =>
    createElement(StrictMode, null, createElement(Component, { ...props, ...changed, record }))
  const container = document.createElement("div")
  container.innerHTML = renderToString(element(props))
  const errors = []
  const onRecoverableError = (error) => errors.push(error)
  const root = hydrateRoot(container, element(props), { onRecoverableError })
  t.after(() => {
    root.unmount()
    assert.deepEqual(errors, [])
  })
  return {
    renders,
    unmount: () => root.unmount(),
    render: (given) => root.render(element(given)),
    shows: (text) => until(() => container.textContent === text),
  }
}

test("useStream has each message once through kill -9, and ends with its stream", async (t) => {
  const path = newPath()
  const stream = await client.stream(path).create()
  await stream.append([1])
  const page = mount(t, Messages, { path })
  assert.equal(page.renders[0], "connecting ")
  await page.shows("live 1")
  await server.crash(() => page.shows("retrying 1"))
  await page.shows("live 1")
  await stream.close(2)
  await page.shows("closed 1,2")
  assert.ok(!page.renders.includes("live "))
})

test("useStream drops the messages of its client when it gets another one", async (t) => {
  const path = newPath()
  await (await client.stream(path).create()).append([1])
  const page = mount(t, Messages, { path })
  await page.shows("live 1")
  const fetch = async () => new Response(null, { status: 403 })
  page.render({ on: new Headwater(server.url, null, { fetch }) })
  await page.shows("failed HTTP_403")
})

test("useStream keeps its list if the component creates a client in each render", async (t) => {
  const path = newPath()
  const stream = await client.stream(path).create()
  const page = mount(t, (props) => Messages({ ...props, on: new Headwater(server.url) }), { path })
  await page.shows("live ")
  const earlier = page.renders.length
  await stream.append([1])
  await page.shows("live 1")
  assert.ok(page.renders.slice(earlier).every((text) => text.startsWith("live")))
})

test("useStream sends no request on the server, and holds none after unmount", async (t) => {
  const [proxy, path] = [await proxyWithClient(t, server), newPath()]
  await client.stream(path).create()
  const fetch = t.mock.fn()
  const on = new Headwater(server.url, null, { fetch })
  assert.equal(renderToString(createElement(Messages, { on, path, record: String })), "connecting ")
  const page = mount(t, Messages, { on: proxy.client, path })
  const live = () => proxy.requests.filter(({ url }) => url.includes("live="))
  await until(() => live().length > 0)
  page.unmount()
  await until(() => live().every(({ socket }) => socket.destroyed))
  assert.deepEqual([live().length, fetch.mock.callCount()], [1, 0])
})

test("useStream never shows the messages of its previous stream", async (t) => {
  const [a, b] = [newPath(), newPath()]
  await (await client.stream(a).create()).append(["a"])
  await (await client.stream(b).create()).append(["b"])
  const page = mount(t, Messages, { path: a })
  await page.shows("live a")
  const { length } = page.renders
  page.render({ path: b })
  await page.shows("live b")
  assert.ok(!page.renders.slice(length).includes("live a"))
  page.render({ path: null })
  await page.shows("idle ")
})

test("useStream waits for a creation, keeps the newest messages, and reports a delete", async (t) => {
  const path = newPath()
  const page = mount(t, Messages, { path, waitForCreation: true, maxMessages: 2 })
  await mount(t, Messages, { path }).shows("gone STREAM_NOT_FOUND")
  await page.shows("live ")
  const stream = await client.stream(path).create()
  await stream.append([1, 2, 3])
  await page.shows("live 2,3")
  await stream.delete()
  await page.shows("gone 2,3STREAM_NOT_FOUND")
})

test("useChatSync loads a running answer once, and follows a change of the id", async (t) => {
  const backend = await startBackend(t, client.bucket("demo"))
  const open = (resume) => {
    const transport = new HeadwaterChatTransport({ api: backend.api })
    const page = {}
    return Object.assign(page, mount(t, Conversation, { id: "one", transport, resume, page }))
  }
  const first = open(false)
  await first.shows("true ready ")
  void first.chat.sendMessage({ text: "Hi" })
  const call = await backend.call()
  call.say("a")
  await first.shows("true streaming Hi,a")
  const second = open(true)
  await second.shows("true streaming Hi,a")
  second.render({ id: "two" })
  await second.shows("true ready ")
  call.say("b")
  call.finish()
  await first.shows("true ready Hi,ab")
  second.render({ id: "one" })
  await second.shows("true ready Hi,ab")
})

test("useChatSync stores a tool result and a removal, but not the messages of another chat", async (t) => {
  const backend = await startBackend(t, client.bucket("demo"))
  const transport = new HeadwaterChatTransport({ api: backend.api })
  const page = {}
  Object.assign(page, mount(t, Conversation, { id: "bills", transport, page }))
  const stores = (text) => until(async () => `${shown(await backend.store.load("bills"))}` === text)
  await page.shows("true ready ")
  for (const text of ["Pay", "Oops"]) {
    const sent = page.chat.sendMessage({ text })
    ;(await backend.call()).use("confirm")
    await sent
  }
  page.chat.setMessages((messages) => messages.slice(0, 2))
  await stores("Pay,tool-confirm:input-available")
  await page.chat.addToolOutput({ tool: "confirm", toolCallId: "confirm", output: "yes" })
  await page.shows("true ready Pay,tool-confirm:yes")

  // A button for a new chat often does both.
  page.chat.setMessages([])
  page.render({ id: "new" })
  await page.shows("true ready ")
  page.render({ id: "bills" })
  await page.shows("true ready Pay,tool-confirm:yes")

  page.chat.setMessages((messages) => messages.slice(0, 1))
  page.unmount()
  await stores("Pay")
})

function Position({ stream }) {
  const { offset, incarnation } = useStream(stream)
  return `${offset} ${incarnation}`
}

test("useStream has the offset and the incarnation of its messages", async (t) => {
  const { stream } = await openStream(server)
  await stream.append([1])
  const { offset, incarnation } = await stream.head()
  await mount(t, Position, { stream }).shows(`${offset} ${incarnation}`)
})

function List({ stream, hook, record }) {
  const { state, status, error } = Object.assign(hook, useStreamState(stream, { ...LIST }))
  return record(`${status} ${state.join("")} ${error?.code ?? error?.message ?? ""}`.trim())
}

async function mountList(t) {
  const opened = await openStream(server)
  const hook = {}
  const page = mount(t, List, { stream: opened.stream, hook })
  await page.shows("live")
  return { ...opened, hook, page }
}

test("useStreamState shows own events at once, and keeps their order through kill -9", async (t) => {
  const { other, hook, page } = await mountList(t)
  await server.crash(async () => {
    for (const text of ["a", "ab", "abb", "abbc"]) {
      hook.append([text.at(-1)])
      await page.shows(`retrying ${text}`)
    }
    assert.equal(hook.unsent, 4)
    page.renders.length = 0
  })
  await until(() => hook.unsent === 0)
  await other.close("d")
  await page.shows("closed abbcd")
  assert.deepEqual(await messagesOf(other.read()), [..."abbcd"])
  for (const text of page.renders) assert.match(text, / abbcd?$/)
})

test("useStreamState counts an event once that arrives before its answer", async (t) => {
  const fold = t.mock.method(LIST, "fold")
  const { other, network, hook, page } = await mountList(t)
  await other.append(["a"])
  await page.shows("live a")
  loseNextAnswer(network, async () => {
    await other.append(["c"])
    await until(() => fold.mock.calls.some((call) => call.arguments[1] === "c"))
  })
  page.renders.length = 0
  await hook.append(["b"])
  await page.shows("live abc")
  for (const text of page.renders) assert.match(text, / abc?$/)
})

test("useStreamState shows others while it retries, and takes refused events back", async (t) => {
  const { other, network, hook, page } = await mountList(t)
  answerWith(network, "POST", 503)
  hook.append(["x"])
  await other.append(["a"])
  await page.shows("retrying ax")
  answerWith(network, "POST", 403)
  await page.shows("live a HTTP_403")
  network.intercept = (_request, send) => send()
  await assert.rejects(hook.append(["poison"]), /cannot fold/)
  await hook.append(["b"])
  await page.shows("live ab")
  assert.deepEqual(await messagesOf(other.read()), ["a", "b"])
})

test("useStreamState sends events to their own stream, even after it has left that", async (t) => {
  const { other, hook, page } = await mountList(t)
  const next = await openStream(server)
  const stored = [hook.append(["a"]), hook.append(["b"])]
  page.render({ stream: null })
  await page.shows("idle")
  page.render({ stream: next.stream })
  await Promise.all([...stored, page.shows("live")])
  assert.deepEqual(await messagesOf(other.read()), ["a", "b"])
  await recreate(next.other, ["c"])
  await until(() => hook.status === "gone")
  await assert.rejects(hook.append(["d"]), { code: "STREAM_REPLACED" })
})
