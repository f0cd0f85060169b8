/**
 * The snapshot of an answer that has ended: its events, without the chunks that its message does not
 * need. The stream keeps all events, for live readers.
 */

import type { UIMessageChunk } from "ai"
import { utf8 } from "../codec.js"
import { hasCode, STREAM_ENDED } from "../errors.js"
import type { Position } from "../read/positions.js"
import { childController } from "../signals.js"
import type { Stream } from "../stream.js"
import { isReplaceable, isTransient, join, partKey, replaces } from "./chunks.js"
import type { ChatEvent } from "./events.js"

/** A snapshot has to save this much, and a third of the stream. */
export const MIN_SAVED_BYTES = 16 << 10
const PUBLISH_MS = 30_000
/** Tells this snapshot from one of the application. */
const PREFIX = '{"chatEvents":'

/** About as much as a snapshot can save of this chunk. */
export function savableBytes(chunk: UIMessageChunk): number {
  return isReplaceable(chunk) || isTransient(chunk) ? JSON.stringify(chunk).length : 0
}

/** The events of an answer up to `offset`, from its snapshot if it has one. */
export async function loadEvents(
  answer: Stream<ChatEvent>,
  signal?: AbortSignal,
  bootstrap = true,
): Promise<Position & { events: ChatEvent[] }> {
  const compacted = new CompactedEvents()
  let position: Position = { offset: "-1" }
  for await (const batch of answer.read({ bootstrap, signal })) {
    position = { offset: batch.offset, incarnation: batch.incarnation }
    if (batch.snapshot) {
      const json = new TextDecoder().decode(batch.snapshot)
      if (!json.startsWith(PREFIX)) return loadEvents(answer, signal, false)
      return { events: JSON.parse(json).chatEvents, ...position }
    }
    for (const event of batch.messages) compacted.add(event)
  }
  return { events: compacted.events, ...position }
}

/** A failure is only a warning, because the answer loads even without a snapshot. */
export async function publishSnapshot(answer: Stream<ChatEvent>): Promise<void> {
  const timeout = childController()
  const timer = setTimeout(() => timeout.abort(), PUBLISH_MS)
  try {
    const { events, offset, incarnation } = await loadEvents(answer, timeout.signal)
    const snapshot = utf8(JSON.stringify({ chatEvents: events }))
    const size = Number(offset)
    const savesEnough = size - snapshot.length >= Math.max(MIN_SAVED_BYTES, size / 3)
    if (!savesEnough || events.at(-1)?.type !== "end") return
    // A redaction since the read makes the server refuse the snapshot.
    await answer
      .withIncarnation(incarnation)
      .publishSnapshot(offset, snapshot, { signal: timeout.signal })
  } catch (error) {
    if (hasCode(error, "SNAPSHOT_CONFLICT", ...STREAM_ENDED)) return
    console.warn(`headwater: an answer got no snapshot, so its chat opens slowly: ${error}`)
  } finally {
    clearTimeout(timer)
  }
}

class CompactedEvents {
  readonly events: ChatEvent[] = []
  readonly #lastOfPart = new Map<string | undefined, { chunk: UIMessageChunk }>()

  add(event: ChatEvent): void {
    if (event.type === "chunk") this.#addChunk(event.chunk)
    else if (event.type !== "heartbeat") this.events.push(event)
  }

  #addChunk(chunk: UIMessageChunk): void {
    if (isTransient(chunk)) return
    if ((chunk.type as string) === "reset-step") this.#lastOfPart.clear()
    const key = partKey(chunk)
    const last = this.#lastOfPart.get(key)
    const both = replaces(chunk, last?.chunk) ? chunk : join(last?.chunk, chunk)
    if (last && both) {
      last.chunk = both
      return
    }
    const event = { type: "chunk" as const, chunk }
    this.events.push(event)
    if (key !== undefined) this.#lastOfPart.set(key, event)
  }
}
