// The page's connections: to the backend, and with the user's token to Headwater.

import { Headwater } from "headwater-client"
import type { Message } from "./team"

export async function ask(method: string, path: string, body?: string): Promise<string> {
  const response = await fetch(path, { method, body })
  if (!response.ok) throw new Error(await response.text())
  return response.text()
}

const session: { server: string; user: string } = JSON.parse(await ask("GET", "/session"))
const headwater = new Headwater(session.server, () => ask("GET", "/token"), {
  cacheToken: true,
  retryForMs: Infinity,
})

export const { user } = session
export const bucket = headwater.bucket("team")
export const streamOf = (channel: string) => bucket.stream<Message>(`channel.${channel}`)
