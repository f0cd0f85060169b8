/** Server-sent events in a body that arrives in chunks. A line ends with LF, CRLF or CR. */

export interface ServerEvent {
  /** Empty if the event has no name. */
  event: string
  data: string
}

export class EventParser {
  readonly #decoder = new TextDecoder()
  /** The line that has not ended yet. */
  #rest = ""
  #followsCr = false
  #event = ""
  #data: string[] = []

  /** Returns the events that end in this chunk. */
  feed(chunk: Uint8Array): ServerEvent[] {
    const events: ServerEvent[] = []
    for (const line of this.#lines(chunk)) {
      if (line.startsWith("data:")) this.#data.push(valueIn(line))
      else if (line.startsWith("event:")) this.#event = valueIn(line)
      if (line) continue
      if (this.#data.length > 0) events.push({ event: this.#event, data: this.#data.join("\n") })
      this.#event = ""
      this.#data = []
    }
    return events
  }

  #lines(chunk: Uint8Array): string[] {
    const text = this.#decoder.decode(chunk, { stream: true })
    if (!text) return []
    const start = this.#followsCr && text.startsWith("\n") ? 1 : 0
    this.#followsCr = text.endsWith("\r")
    const lines = text.slice(start).replace(/\r\n?/g, "\n").split("\n")
    lines[0] = this.#rest + lines[0]
    this.#rest = lines.pop() as string
    return lines
  }
}

/** One space behind the colon is not part of the value. */
function valueIn(line: string): string {
  const start = line.indexOf(":") + 1
  return line.slice(line[start] === " " ? start + 1 : start)
}
