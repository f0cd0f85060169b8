/** The response to a bootstrap: a snapshot, and the messages after it. */

import { formatOffset } from "../codec.js"
import { type Endpoint, nextOffset } from "../endpoint.js"
import { hasCode, unreachable } from "../errors.js"
import { type Bytes, FRAMES_TYPE, PREFIX_BYTES } from "../frames.js"
import { STREAM_CLOSED_HEADER } from "../headers.js"
import type { Request } from "../http/connection.js"
import type { Incoming } from "../http/incoming.js"
import { incarnationOf } from "../pin.js"
import { frameSize, Unframer } from "../unframer.js"
import type { Batch, ReadOptions } from "./batch.js"
import { decodeFrames, requireType } from "./page.js"
import { gapBetween, hasPlaceholder, retainedOffset } from "./retention.js"

/** One attempt. The caller has to read or cancel the response. */
export function openBootstrap<T>({ connection, path, pin }: Endpoint<T>, signal: AbortSignal) {
  const request = { headers: { accept: FRAMES_TYPE }, pin, signal }
  return connection.attempt(`${path.resources}/bootstrap`, request, async (incoming) => incoming)
}

/** Yields a batch for each chunk. Ends early if the connection breaks behind the snapshot. */
export async function* bootstrap<T>(
  endpoint: Endpoint<T>,
  { offset: wanted, onBootstrap, opened }: ReadOptions,
  request: Request,
): AsyncGenerator<Batch<T>, void> {
  const { connection, path, codec } = endpoint
  const start =
    (opened && (await readSnapshot(opened).catch(opened.cancel))) ||
    (await connection.open(`${path.resources}/bootstrap`, request, readSnapshot))
  const { headers, chunks, unframer } = start
  const snapshotOffset = Number(headers.get("stream-snapshot-offset"))
  let position = Math.max(snapshotOffset, retainedOffset(headers))
  // An empty snapshot at offset 0 only makes a retention rule wait.
  const hasState = (snapshotOffset > 0 || start.snapshot.length > 0) && !hasPlaceholder(headers)
  const snapshot = hasState ? start.snapshot : undefined
  const gap = snapshot ? undefined : gapBetween(wanted, position)
  const batch = (frames: Bytes): Batch<T> => {
    const { messages, length } = decodeFrames(frames, codec, headers)
    position += length
    const offset = formatOffset(position)
    const upToDate = offset === nextOffset(headers)
    const closed = upToDate && headers.has(STREAM_CLOSED_HEADER)
    return { messages, offset, incarnation: incarnationOf(headers), upToDate, closed }
  }
  try {
    onBootstrap?.(headers, start.snapshot.length)
    yield { ...batch(start.frames), snapshot, ...(gap && { gap }) }
    for await (const chunk of chunks) yield batch(unframer.completeFrames(chunk))
  } catch (error) {
    if (!hasCode(error, "UNREACHABLE")) throw error
  } finally {
    await chunks.return()
  }
}

async function readSnapshot(incoming: Incoming) {
  const { headers, chunks } = incoming
  requireType(incoming, FRAMES_TYPE)
  const unframer = new Unframer()
  for (let chunk = await chunks.next(); !chunk.done; chunk = await chunks.next()) {
    const frames = unframer.completeFrames(chunk.value)
    if (frames.length === 0) continue
    const end = frameSize(frames)
    const snapshot = frames.slice(PREFIX_BYTES, end)
    return { headers, chunks, unframer, snapshot, frames: frames.subarray(end) }
  }
  throw unreachable("the response ended inside the snapshot")
}
