// Pages with a chat, their backend, and a server with `--auth`.

import assert from "node:assert/strict"
import { randomBytes, randomUUID } from "node:crypto"
import { isDeepStrictEqual } from "node:util"
import { Chat } from "@ai-sdk/react"
import { Headwater } from "headwater-client"
import { HeadwaterChatTransport } from "headwater-client/ai"
import { shown, startBackend } from "./chat-backend.mjs"
import { setUp, until } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
export const shared = await setUp("--auth")

export async function start(t, server = shared.server, url = server.url) {
  const scopes = ["demo:read,create,append,delete"]
  const key = await new Headwater(server.url, rootKey).keys.create({ scopes })
  const bucket = new Headwater(url, key.token, { retryForMs: 5000 }).bucket("demo")
  const [backend, id] = [await startBackend(t, bucket), randomUUID()]

  /** The chat of a new page. */
  function open({ sync = true, transport: options, ...init } = {}) {
    const transport = new HeadwaterChatTransport({ api: backend.api, ...options })
    const chat = new Chat({ id, transport, ...init })
    const onError = (syncError) => Object.assign(chat, { syncError })
    const onLoaded = () => Object.assign(chat, { syncError: undefined, isLoaded: true })
    if (sync) chat.leave = transport.sync(chat, { onError, onLoaded })
    t.after(() => chat.leave?.())
    return chat
  }

  async function ask(chat, text) {
    void chat.sendMessage({ text })
    return backend.call()
  }

  async function converse(chat, question, answer) {
    const sent = chat.sendMessage({ text: question })
    const call = await backend.call()
    call.say(answer)
    call.finish()
    // The chat also becomes ready when it has read the earlier answer of another tab.
    await Promise.all([sent, until(() => chat.status === "ready")])
  }
  return { backend, bucket, id, open, ask, converse }
}

export async function shows(chats, status, ...expected) {
  for (const chat of chats) {
    const actual = () => [chat.status, ...shown(chat.messages)]
    await until(() => isDeepStrictEqual(actual(), [status, ...expected])).catch(() => {})
    assert.deepEqual(actual(), [status, ...expected])
  }
}
