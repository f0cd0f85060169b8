// What the page remembers across a reload.

import { useEffect, useState } from "react"
import { streamOf, user } from "./session"
import type { Message } from "./team"

export function useStored<V>(storage: Storage, name: string, initial: V) {
  const key = `${user}.${name}`
  const [value, setValue] = useState<V>(() => JSON.parse(storage.getItem(key) ?? "null") ?? initial)
  useEffect(() => storage.setItem(key, JSON.stringify(value)), [storage, key, value])
  return [value, setValue] as const
}

export type Unsent = Message & { channel: string }

/** Sends the tab's messages in order, and keeps each until the server has responded. */
export function useOutbox(onError: (text: string) => void) {
  const [unsent, setUnsent] = useStored<Unsent[]>(sessionStorage, "unsent", [])
  const [next] = unsent
  useEffect(() => {
    if (!next) return
    const { channel, ...message } = next
    // The key stores the message once, even if it had arrived before a reload.
    streamOf(channel)
      .append([message], { key: message.id })
      .catch((error) => onError(`“${message.text}” was not sent. ${error.message}`))
      .then(() => setUnsent((all) => all.filter(({ id }) => id !== message.id)))
  }, [next, setUnsent, onError])
  const send = (channel: string, text: string) => {
    const message = { channel, id: crypto.randomUUID(), author: user, text }
    setUnsent((all) => [...all, message])
  }
  return { unsent, send }
}
