/** Joins the attempts of a resumed run into the one run that AG-UI expects. */

import { type BaseEvent, EventType, type Message } from "@ag-ui/client"

const UNFINISHED = "headwater.unfinished"

/** For each event that opens something: the event that closes it, and the member with its id. */
const PAIRS = [
  [EventType.TEXT_MESSAGE_START, EventType.TEXT_MESSAGE_END, "messageId"],
  [EventType.REASONING_START, EventType.REASONING_END, "messageId"],
  [EventType.REASONING_MESSAGE_START, EventType.REASONING_MESSAGE_END, "messageId"],
  [EventType.TOOL_CALL_START, EventType.TOOL_CALL_END, "toolCallId"],
  [EventType.STEP_STARTED, EventType.STEP_FINISHED, "stepName"],
] as const

export class Attempts {
  /** The last event is held back, because a worker can still die after it. */
  ending?: BaseEvent
  #hasStarted = false
  /** The events that would close all that is open. */
  #closers = new Map<string, BaseEvent>()
  /** The ids of the messages that the newest step has written. */
  #ofStep = new Set<unknown>()

  /** Returns the events to show for one of the agent. */
  add(event: BaseEvent): BaseEvent[] {
    const { type, subagentRunId } = event
    if (type === EventType.RUN_FINISHED || type === EventType.RUN_ERROR) {
      this.ending = event
      return []
    }
    if (type === EventType.RUN_STARTED && this.#hasStarted) return []
    this.#hasStarted = true
    if (type === EventType.STEP_STARTED || type === EventType.MESSAGES_SNAPSHOT) {
      this.#ofStep.clear()
    }
    this.#ofStep.add(event.messageId ?? event.parentMessageId ?? event.toolCallId)
    for (const [opener, closer, member] of PAIRS) {
      if (type !== opener && type !== closer) continue
      const key = `${closer} ${subagentRunId} ${event[member]}`
      if (type === closer) this.#closers.delete(key)
      else this.#closers.set(key, { type: closer, [member]: event[member], subagentRunId })
    }
    return [event]
  }

  /** The newest step may run again, so its messages go. The run's last snapshot has those that count. */
  resume(): BaseEvent[] {
    const closers = [...this.#closers.values()].reverse()
    const unfinished = { type: EventType.CUSTOM, name: UNFINISHED, value: [...this.#ofStep] }
    this.ending = undefined
    this.#closers.clear()
    this.#ofStep.clear()
    return this.#hasStarted ? [...closers, unfinished] : []
  }
}

type Custom = { event: { name: string; value?: unknown }; messages: readonly Readonly<Message>[] }

/** The subscriber that removes those messages. */
export function discardUnfinished({ event, messages }: Custom) {
  if (event.name !== UNFINISHED) return undefined
  const ids = event.value as unknown[]
  return { messages: messages.filter(({ id }) => !ids.includes(id)) }
}
