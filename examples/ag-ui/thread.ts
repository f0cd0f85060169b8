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
  let shownRun = ""
  const token = () => call<string>("GET", `/token?run=${encodeURIComponent(shownRun)}`)
  const client = new Headwater(streamUrl, token, { cacheToken: true })
  const agent = new StoredAgent(client.bucket("demo"), { stop: () => call("POST", "/stop") })
  const [nextRequest, nextRun] = [oneAtATime(), oneAtATime()]
  /** The runs since the last `load`, each with the promise of its end. */
  let turns = new Map<string, Promise<void>>()

  function show(runId: string, question?: Message): Promise<void> {
    const own = turns
    async function follow(): Promise<void> {
      if (own !== turns) return
      shownRun = runId
      client.forgetToken() // A link reads only one run.
      if (question && !agent.messages.some(({ id }) => id === question.id)) {
        agent.addMessage(question)
      }
      await agent.runAgent({ runId })
    }
    const turn = turns.get(runId) ?? nextRun(follow)
    turns.set(runId, turn)
    return turn
  }

  /** Shows the saved messages, and then the unfinished runs. Returns when these have ended. */
  async function load(): Promise<void> {
    const ends = await nextRequest(async () => {
      const { runIds, messages } = await call<{ runIds: string[]; messages: Message[] }>("GET", "")
      turns = new Map()
      await agent.detachActiveRun()
      await nextRun(async () => agent.setMessages(messages))
      return runIds.map((runId) => show(runId))
    })
    await Promise.all(ends)
  }

  /** Returns when the answer has ended. The next question need not wait for that. */
  async function ask(content: string): Promise<void> {
    const question: Message = { id: crypto.randomUUID(), role: "user", content }
    const { end } = await nextRequest(async () => {
      const { runId } = await call<{ runId: string }>("POST", "", question)
      return { end: show(runId, question) }
    })
    await end
  }

  return { agent, load, ask }
}

/** Returns a function that begins each task after the earlier ones have settled. */
function oneAtATime() {
  let last: Promise<unknown> = Promise.resolve()
  return <R>(task: () => Promise<R>): Promise<R> => {
    const result = last.then(task)
    last = result.catch(() => {})
    return result
  }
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
    // A question can arrive while `load` still follows an earlier run.
    if (messages.length > 0) load().catch(console.error)
  }
}
