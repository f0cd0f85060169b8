/** Connects a `StoredAgent` to the backend of docs/guides/agent-runs.md. */

import type { Message } from "@ag-ui/client"
import { type Bucket, Headwater } from "headwater-client"
import { StoredAgent } from "./stored-agent.js"

/** `api` is a thread's endpoint, such as `/threads/support-7`. `streamUrl` is that of Headwater. */
export function openThread(api: string, streamUrl: string) {
  async function call<R>(method: string, path: string, body?: object): Promise<R> {
    const headers = { "Content-Type": "application/json" }
    const response = await fetch(api + path, { method, headers, body: JSON.stringify(body) })
    if (!response.ok) throw new Error(await response.text())
    return response.json()
  }
  const client = new Headwater(streamUrl, () => call<string>("GET", "/token"), { cacheToken: true })
  const agent = new StoredAgent(client.bucket("demo"), { stop: () => call("POST", "/stop") })

  async function show(runId: string | null, messages: Message[]): Promise<void> {
    await agent.detachActiveRun()
    client.forgetToken() // A link reads only one run.
    agent.setMessages(messages)
    if (runId) await agent.runAgent({ runId })
  }

  async function load(): Promise<void> {
    const { runId, messages } = await call<{ runId: string | null; messages: Message[] }>("GET", "")
    await show(runId, messages)
  }

  async function ask(content: string): Promise<void> {
    const question: Message = { id: crypto.randomUUID(), role: "user", content }
    const { runId } = await call<{ runId: string }>("POST", "", question)
    await show(runId, [...agent.messages.filter(({ id }) => id !== question.id), question])
  }

  return { agent, load, ask }
}

/** Calls `load` for each new run, even from other devices. The client needs a user's token. */
export async function watchThread(
  bucket: Bucket,
  threadId: string,
  load: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const thread = bucket.stream(`thread-${threadId}`)
  for await (const { messages } of thread.follow({ last: 1, waitForCreation: true, signal })) {
    if (messages.length > 0) await load().catch(console.error)
  }
}
