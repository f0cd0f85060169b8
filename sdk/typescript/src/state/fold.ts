/** Folds a stream into states, from its snapshot or from an earlier state. */

import { type Endpoint, pinned } from "../endpoint.js"
import { hasCode } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { Request } from "../http/connection.js"
import { nameStream } from "../http/stream-errors.js"
import { type Batch, batches } from "../read/reader.js"
import { retainedOffset } from "../read/retention.js"
import { annotate, describeEvent } from "./fold-error.js"

/** The state after the events before `offset`. */
export interface Loaded<S> {
  /** A copy that the caller may change, unless the definition is `immutable`. */
  state: S
  /** The offset after the last event that the state includes. */
  offset: string
  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  incarnation?: string
  /** Lets `useStreamState` check a result from a backend. */
  origin?: StateOrigin
}

/** The stream and the definition that a state comes from. */
export interface StateOrigin {
  /** The stream's path, such as `demo/board-1`. */
  stream: string
  /** The definition's name. */
  name: string
  /** The definition's version. */
  version: number
}

/** A state, with what a publisher has to know about the way to it. */
export interface Folded<S> extends Loaded<S> {
  /** The number of events since the restored snapshot or the beginning. */
  eventCount?: number
}

export interface Reducer<T, S> {
  initial(): S
  fold(state: S, event: T): S
  /** Protects a state that was passed in or yielded from `fold`. */
  copy(state: S): S
  /** With `undefined`, the stream is folded from its beginning. */
  restore(snapshot: Uint8Array, headers: Headers, isHistoryDiscarded: boolean): S | undefined
  /** The error if `restore` has declined a snapshot, and the beginning is discarded. */
  unusableSnapshot(headers: Headers): Error
  onBootstrap?(headers: Headers, snapshotBytes: number): void
}

/** Yields the state whenever it has reached the tail, until the stream is closed. */
export async function* states<T, S>(
  stream: Endpoint<T>,
  reducer: Reducer<T, S>,
  from: Folded<S> | undefined,
  request: Request,
): AsyncGenerator<Folded<S>, void> {
  const endpoint = pinned(stream)
  let declined = yield* foldFrom(endpoint, reducer, from, request)
  while (declined) {
    let loaded: Folded<S>
    try {
      loaded = await foldHistory(endpoint, reducer, request)
    } catch (error) {
      if (!hasCode(error, "OFFSET_TRIMMED")) throw error
      // The trim may have followed a new snapshot, and the reducer now accepts more snapshots.
      declined = yield* foldFrom(endpoint, reducer, undefined, request, true)
      if (declined) throw nameStream(reducer.unusableSnapshot(declined), endpoint.path.name)
      return
    }
    yield loaded
    declined = yield* foldFrom(endpoint, reducer, loaded, request)
  }
}

/** The state at the tail. */
export async function firstOf<S>(states: AsyncIterable<Folded<S>>): Promise<Folded<S>> {
  for await (const loaded of states) return loaded
  throw new Error("the read has ended before the tail")
}

/** Folds a writer's own events into a copy of the state, as a reader will see them. */
export function foldEncoded<T, S>(
  { codec }: Endpoint<T>,
  reducer: Reducer<T, S>,
  state: S,
  encoded: Bytes[],
): S {
  const step = (folded: S, bytes: Bytes) => reducer.fold(folded, codec.decode(bytes.slice()))
  return encoded.reduce(step, reducer.copy(state))
}

/** Folds a batch that begins at the offset of `from`. It may change the state of `from`. */
function foldBatch<T, S>(
  { codec, path }: Endpoint<T>,
  reducer: Reducer<T, S>,
  from: Folded<S>,
  batch: Batch<T>,
): Folded<S> {
  let { state, eventCount = 0 } = from
  let index = 0
  try {
    for (const event of batch.messages) {
      state = reducer.fold(state, event)
      index++
    }
  } catch (error) {
    annotate(`${describeEvent(codec, Number(from.offset), batch, index)} of ${path.name}`, error)
    throw error
  }
  const { offset, incarnation } = batch
  return { state, offset, incarnation, eventCount: eventCount + index }
}

/** Ends early at a snapshot that the reducer declines, and returns its headers. */
async function* foldFrom<T, S>(
  endpoint: Endpoint<T>,
  reducer: Reducer<T, S>,
  from: Folded<S> | undefined,
  request: Request,
  isHistoryDiscarded = false,
): AsyncGenerator<Folded<S>, Headers | undefined> {
  let folded = from ?? { state: reducer.initial(), offset: "0" }
  let isShared = from !== undefined
  let headers: Headers | undefined
  const onBootstrap = (received: Headers, snapshotBytes: number) => {
    headers = received
    reducer.onBootstrap?.(received, snapshotBytes)
  }
  const options = {
    offset: from?.offset,
    bootstrap: true,
    skipGaps: false,
    mayShareBootstrap: true,
    onBootstrap,
  }
  for await (const batch of batches(endpoint, options, request)) {
    if (batch.snapshot && headers) {
      isHistoryDiscarded ||= retainedOffset(headers) > 0
      let state: S | undefined
      try {
        state = reducer.restore(batch.snapshot, headers, isHistoryDiscarded)
      } catch (error) {
        throw nameStream(error, endpoint.path.name)
      }
      if (state === undefined) return headers
      folded = { state, offset: headers.get("stream-snapshot-offset") ?? "0" }
    }
    if (isShared && batch.messages.length > 0) {
      folded = { ...folded, state: reducer.copy(folded.state) }
      isShared = false
    }
    folded = foldBatch(endpoint, reducer, folded, batch)
    if (!batch.upToDate && !batch.closed) continue
    isShared = true
    yield folded
  }
}

/** Folds up to the tail without the snapshot. */
async function foldHistory<T, S>(
  endpoint: Endpoint<T>,
  reducer: Reducer<T, S>,
  request: Request,
): Promise<Folded<S>> {
  let folded: Folded<S> = { state: reducer.initial(), offset: "0" }
  for await (const batch of batches(endpoint, {}, request)) {
    folded = foldBatch(endpoint, reducer, folded, batch)
    if (batch.upToDate) break
  }
  return { ...folded, incarnation: endpoint.pin?.incarnation }
}
