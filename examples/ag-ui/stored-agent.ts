/** An AG-UI agent whose `runAgent({ runId })` replays a stored run, and then follows it. */

import {
  AbstractAgent,
  type AgentConfig,
  type AgentSubscriber,
  type BaseEvent,
  EventType,
  type Message,
  type RunAgentInput,
  type RunAgentParameters,
} from "@ag-ui/client"
import { type Bucket, type Run, RunStore } from "headwater-client"
import { finalize, from, type Observable } from "rxjs"
import { Attempts, discardUnfinished } from "./attempts.js"

type Stop = (runId: string) => Promise<unknown>
type Replay = { runId?: string; stateBefore?: unknown; texts: Set<string> }
type Change<E> = { agent: AbstractAgent; event: E; messages: readonly Readonly<Message>[] }

export class StoredAgent extends AbstractAgent {
  runs: RunStore<BaseEvent>
  stop: Stop
  replay: Replay = { texts: new Set() }
  reading?: AbortController

  /** Without `stop`, the browser stops a run itself, which needs the action `append`. */
  constructor(bucket: Bucket, { stop, ...config }: AgentConfig & { stop?: Stop } = {}) {
    super(config)
    this.runs = new RunStore(bucket)
    this.stop = stop ?? ((runId) => this.runs.get(runId).stop())
    this.subscribe({
      onTextMessageStartEvent: rewindText,
      onReasoningMessageStartEvent: rewindText,
      onToolCallResultEvent: rewindResult,
      onMessagesSnapshotEvent: insertMissed,
      onCustomEvent: discardUnfinished,
    })
  }

  override runAgent(parameters: RunAgentParameters = {}, subscriber?: AgentSubscriber) {
    const { runId } = parameters
    if (runId && this.replay.runId === runId) this.state = this.replay.stateBefore
    this.replay = { runId, stateBefore: this.state, texts: new Set() }
    return super.runAgent(parameters, subscriber)
  }

  override run({ runId }: RunAgentInput): Observable<BaseEvent> {
    const reading = new AbortController()
    this.reading = reading
    const events = eventsOf(this.runs.get(runId), reading.signal)
    return from(events).pipe(finalize(() => reading.abort()))
  }

  override abortRun(): void {
    if (!this.isRunning || !this.replay.runId) return
    this.stop(this.replay.runId).catch(console.error)
    this.reading?.abort()
  }

  override clone(): StoredAgent {
    const { runs, stop, replay } = this
    return Object.assign(super.clone(), { runs, stop, replay })
  }
}

/** AG-UI needs a last event, which a run lacks after a stop or a crash. */
async function* eventsOf(run: Run<BaseEvent>, signal: AbortSignal): AsyncGenerator<BaseEvent> {
  let reason = "stopped"
  const attempts = new Attempts()
  for await (const item of run.follow({ signal, waitForCreation: true })) {
    if (item.type === "event") yield* attempts.add(item.event)
    else if (item.type === "resumed") yield* attempts.resume()
    else reason = item.reason === "complete" ? "interrupted" : item.reason
  }
  const message = `The run ended: ${reason}`
  yield attempts.ending ?? { type: EventType.RUN_ERROR, code: reason, message }
}

/** A replay sends each text again, even one that the agent already has. */
function rewindText({ agent, event: { messageId }, messages }: Change<{ messageId: string }>) {
  const { texts } = (agent as StoredAgent).replay
  if (texts.has(messageId)) return undefined
  texts.add(messageId)
  const rewind = (message: Message) =>
    message.id === messageId ? ({ ...message, content: "" } as Message) : message
  return { messages: messages.map(rewind) }
}

/** A checkpoint can have the result of a tool under another id than the event. */
function rewindResult({ event, messages }: Change<{ toolCallId: string; messageId: string }>) {
  const isCopy = (message: Message) =>
    message.role === "tool" &&
    message.toolCallId === event.toolCallId &&
    message.id !== event.messageId
  return { messages: messages.filter((message) => !isCopy(message)) }
}

/** AG-UI would put the messages that this browser tab has missed after the newest answer. */
function insertMissed({ event, messages }: Change<{ messages: Message[] }>) {
  const merged = [...messages]
  let at = -1
  for (const message of event.messages) {
    const found = merged.findIndex(({ id }) => id === message.id)
    if (found >= 0) at = found
    else merged.splice(++at, 0, message)
  }
  return { messages: merged }
}
