import { createParser, type EventSourceMessage } from "eventsource-parser"

/** Returns a function that takes a body's next chunk, and returns the events that end in it. */
export function eventParser(): (chunk: Uint8Array) => EventSourceMessage[] {
  const decoder = new TextDecoder()
  const events: EventSourceMessage[] = []
  const parser = createParser({ onEvent: (event) => events.push(event) })
  return (chunk) => {
    parser.feed(decoder.decode(chunk, { stream: true }))
    return events.splice(0)
  }
}
