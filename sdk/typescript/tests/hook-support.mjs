// A simulated page for the tests of `useStreamState`. They run with React 18 and 19.

import assert from "node:assert/strict"
import { Window } from "happy-dom"
import { Headwater } from "headwater-client"
import { useStreamState } from "headwater-client/react"
import { createElement, StrictMode } from "react"
import { renderToString } from "react-dom/server"
import { LIST } from "./state-support.mjs"
import { messagesOf, newPath, until } from "./support.mjs"

globalThis.window = new Window()
globalThis.document = window.document
globalThis.navigator ??= window.navigator
const { flushSync } = await import("react-dom")
const { hydrateRoot } = await import("react-dom/client")

export const MUTABLE = { ...LIST, name: "list" }
export const IMMUTABLE = {
  ...MUTABLE,
  immutable: true,
  initial: () => Object.freeze([]),
  fold: (items, item) => Object.freeze([...items, item]),
}

export const offline = () => Promise.reject(new TypeError("fetch failed"))
export const pass = (send) => send()

/** A promise with a method that resolves it. */
export function gate() {
  let open
  const opened = new Promise((resolve) => {
    open = resolve
  })
  return Object.assign(opened, { open })
}

/**
 * A new stream, through two clients. The requests of `stream` go through the functions `write`,
 * `read` and `tail` of `network`. It long-polls, so that a test can hold back each read.
 */
export async function connect(server, options) {
  const path = newPath()
  const network = { write: pass, read: pass, tail: pass, requests: [] }
  const intercepted = async (url, init) => {
    const isTail = url.searchParams.get("offset") === "now"
    const kind = init.method === "POST" ? "write" : isTail ? "tail" : "read"
    const body = init.body && new TextDecoder().decode(init.body)
    network.requests.push({ kind, url, body, user: new Headers(init.headers).get("user") })
    if (kind !== "read") return network[kind](() => fetch(url, init), body)
    const response = await fetch(url, init)
    return network.read(() => response)
  }
  const clientOf = (user) =>
    new Headwater(server.url, null, {
      fetch: intercepted,
      multiplex: false,
      headers: { user },
      ...options,
    })
  const client = clientOf("ada")
  const other = await new Headwater(server.url).stream(path).create()
  const sent = (kind) => network.requests.filter((request) => request.kind === kind)
  const stored = async () => (await messagesOf(other.read())).join("")
  return { client, clientOf, path, stream: client.stream(path), other, network, sent, stored }
}

function Component({ page, stream, definition = MUTABLE, draw, ...options }) {
  const given = typeof stream === "function" ? stream() : stream
  page.hook = useStreamState(given, definition, options)
  const { state, status } = page.hook
  if (draw) return draw(page.hook)
  if (page.states.at(-1) !== state.join("")) page.states.push(state.join(""))
  return `${status} ${state.join("")}`.trim()
}

/**
 * Renders the hook on the server, and hydrates it under StrictMode. `stream` can be a function,
 * which runs in each render. The result has the newest `hook`, and the `states` of all renders.
 */
export function mount(t, first) {
  const page = { states: [] }
  const element = (props) =>
    createElement(StrictMode, null, props && createElement(Component, { page, ...first, ...props }))
  const container = document.createElement("div")
  const html = renderToString(element({}))
  container.innerHTML = html
  // React 18.0 writes a separator even before the first text.
  page.html = html.replace(/^<!-- -->/, "")
  const errors = []
  const root = hydrateRoot(container, element({}), { onRecoverableError: (e) => errors.push(e) })
  t.after(() => {
    root.unmount()
    assert.deepEqual(errors, [])
  })
  return Object.assign(page, {
    /** `null` unmounts the component. */
    render: (props) => flushSync(() => root.render(element(props))),
    shows: (text) =>
      until(() => container.textContent === text).catch(() =>
        assert.equal(container.textContent, text),
      ),
  })
}

export async function mountLive(t, props) {
  const page = mount(t, props)
  await until(() => page.hook.status === "live")
  return page
}
