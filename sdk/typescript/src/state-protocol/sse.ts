/** Server-sent events in a form after which the official client always reconnects. */

import { utf8 } from "../codec.js"
import { eventParser } from "../event-parser.js"

export const SSE_TYPE = "text/event-stream"
/** The official client stops for good after three connections of less than a second. */
const MIN_CONNECTION_MS = 1100

/** A `control` event, with the `data` events before it. */
export interface SseBatch {
  data: string[]
  control: { streamNextOffset: string; upToDate?: boolean; streamClosed?: boolean }
}

/**
 * Yields complete batches. A broken connection only ends them, since the official client
 * reconnects after an end, but not after an error.
 */
export async function* readBatches(body: ReadableStream<Uint8Array>): AsyncGenerator<SseBatch> {
  const reader = body.getReader()
  const eventsIn = eventParser()
  const data: string[] = []
  try {
    for (;;) {
      const chunk = await reader.read().catch(() => undefined)
      if (!chunk || chunk.done) return
      for (const { event, data: text } of eventsIn(chunk.value)) {
        if (event === "data") data.push(text)
        if (event === "control") yield { data: data.splice(0), control: JSON.parse(text) }
      }
    }
  } finally {
    reader.cancel().catch(() => {})
  }
}

export function writeBatches(
  batches: AsyncIterator<SseBatch> | Iterator<SseBatch>,
  signal?: AbortSignal | null,
  onBatch?: (batch: SseBatch) => void,
): ReadableStream<Uint8Array> {
  const earliestEnd = Date.now() + MIN_CONNECTION_MS
  let isClosed = false

  async function pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    const next = await batches.next()
    if (!next.done) {
      onBatch?.(next.value)
      isClosed = next.value.control.streamClosed === true
      controller.enqueue(utf8(formatBatch(next.value)))
      return
    }
    const waitMs = Math.min(earliestEnd - Date.now(), MIN_CONNECTION_MS)
    if (!isClosed && !signal?.aborted) await new Promise((resolve) => setTimeout(resolve, waitMs))
    // The client aborts in a hidden tab, and must not reconnect until the tab is visible.
    if (signal?.aborted) controller.error(signal.reason)
    else controller.close()
  }

  const cancel = (): void => void batches.return?.()
  return new ReadableStream({ pull, cancel }, { highWaterMark: 0 })
}

function formatBatch({ data, control }: SseBatch): string {
  const events = data.map((text) => formatEvent("data", text))
  return events.join("") + formatEvent("control", JSON.stringify(control))
}

function formatEvent(name: string, text: string): string {
  return `event: ${name}\ndata: ${text.replaceAll("\n", "\ndata: ")}\n\n`
}
