// What the page remembers across a reload.

import { useCallback, useEffect, useState } from "react"
import { streamOf, user } from "./session"
import type { Message } from "./team"

/** A state that belongs to this tab. */
export function useStored<V>(name: string, initial: V) {
  const key = `${user}.${name}`
  const [value, setValue] = useState<V>(
    () => JSON.parse(sessionStorage.getItem(key) ?? "null") ?? initial,
  )
  useEffect(() => sessionStorage.setItem(key, JSON.stringify(value)), [key, value])
  return [value, setValue] as const
}

/** How many of a channel's messages the user has read in any tab. This tab shows `shown` now. */
export function useReadCount(channel: string, shown: number) {
  const key = `${user}.read.${channel}`
  const [count, setCount] = useState(() => Number(localStorage.getItem(key)))
  useEffect(() => {
    if (shown > Number(localStorage.getItem(key))) localStorage.setItem(key, `${shown}`)
    const update = () => setCount(Number(localStorage.getItem(key)))
    update()
    addEventListener("storage", update)
    return () => removeEventListener("storage", update)
  }, [key, shown])
  return Math.max(count, shown)
}

/** `storedAt` is the offset after the message, once the server has responded. */
type Outgoing = Message & { channel: string; storedAt?: string }

export type Outbox = ReturnType<typeof useOutbox>

/** Sends the tab's messages in order, and keeps each until it is refused or removed. */
export function useOutbox(onError: (text: string) => void) {
  const [messages, setMessages] = useStored<Outgoing[]>("unsent", [])
  const remove = useCallback(
    (id: string) => setMessages((all) => all.filter((message) => message.id !== id)),
    [setMessages],
  )
  const next = messages.find(({ storedAt }) => !storedAt)
  useEffect(() => {
    if (!next) return
    const { channel, ...message } = next
    // The key stores the message once, even if it had arrived before a reload.
    streamOf(channel)
      .append([message], { key: message.id })
      .then((storedAt) =>
        setMessages((all) => all.map((each) => (each === next ? { ...next, storedAt } : each))),
      )
      .catch((error) => {
        onError(`“${message.text}” was not sent. ${error.message}`)
        remove(message.id)
      })
    // Unsent messages are lost when the tab closes, so the browser asks the user first.
    const warn = (event: Event) => event.preventDefault()
    addEventListener("beforeunload", warn)
    return () => removeEventListener("beforeunload", warn)
  }, [next, setMessages, remove, onError])
  const send = (channel: string, text: string) => {
    const message = { channel, id: crypto.randomUUID(), author: user, text }
    setMessages((all) => [...all, message])
  }
  return { messages, send, remove }
}
