// A React page with `useChat` and `useChatSync`, under Strict Mode, with a router that suspends.

import { useChat as useChat6 } from "@ai-sdk/react"
import { useChat as useChat7 } from "ai-sdk-react-4"
import { Window } from "happy-dom"
import { useChatSync } from "headwater-client/react"
import {
  createElement,
  StrictMode,
  Suspense,
  startTransition,
  use,
  useEffect,
  useState,
} from "react"

globalThis.window = new Window()
globalThis.document = window.document
globalThis.navigator ??= window.navigator
const { createRoot } = await import("react-dom/client")

/** `useChat` by the major version of the AI SDK. */
export const USE_CHAT = { 6: useChat6, 7: useChat7 }

const Title = ({ data }) => (data ? use(data) : null)

function Conversation({ page, useChat, id, transport, options }) {
  const [route, setRoute] = useState({ id })
  const [, setInput] = useState("")
  const current = transport()
  const chat = useChat({ id: route.id, transport: current, ...options?.(route.id) })
  const sync = useChatSync(current, chat, { onError() {} })
  page.rendering = route.id
  useEffect(() => {
    /** The transition waits for the promise `data`. */
    const go = (id, data) => startTransition(() => setRoute({ id, data }))
    Object.assign(page, { chat, sync, type: setInput, go })
  })
  return createElement(Title, route)
}

/**
 * `page.chat` and `page.sync` are the results of the hooks in the last committed render, and
 * `page.rendering` is the chat's id in the last render. Each render calls `transport` and `options`.
 */
export function mountChat(props) {
  const root = createRoot(document.createElement("div"))
  const page = { unmount: () => root.unmount() }
  const conversation = createElement(Conversation, { page, ...props })
  root.render(createElement(StrictMode, null, createElement(Suspense, null, conversation)))
  return page
}
