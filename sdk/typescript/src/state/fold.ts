/** Folds a stream into states, from its snapshot or from an earlier state. */

import { type Endpoint, pinned } from "../endpoint.js"
import { hasCode } from "../errors.js"
import type { Bytes } from "../frames.js"
import type { Request } from "../http/connection.js"
import { batches } from "../read/reader.js"

/** The state after the events before `offset`. */
export interface Loaded<S> {
  state: S
  offset: string
  /** Identifies the stream of `offset`: see `Stream.withIncarnation`. */
  incarnation?: string
}

export interface Reducer<T, S> {
  initial(): S
  fold(state: S, event: T): S
  /** Protects a state that was passed in or yielded from `fold`. */
  copy(state: S): S
  /** With `undefined`, the stream is folded from its beginning. */
  restore(snapshot: Uint8Array, headers: Headers): S | undefined | Promise<S | undefined>
  /** The error if `restore` has declined a snapshot, and the beginning is discarded. */
  unusableSnapshot?(headers: Headers): Error
  onBootstrap?(headers: Headers, snapshotBytes: number): void
}

/** Yields the state whenever it has reached the tail, until the stream is closed. */
export async function* states<T, S>(
  stream: Endpoint<T>,
  reducer: Reducer<T, S>,
  from: Loaded<S> | undefined,
  request: Request,
): AsyncGenerator<Loaded<S>, void> {
  const endpoint = pinned(stream)
  let declined = yield* foldFrom(endpoint, reducer, from, request)
  while (declined) {
    let loaded: Loaded<S>
    try {
      loaded = await foldHistory(endpoint, reducer, request)
    } catch (error) {
      if (!hasCode(error, "OFFSET_TRIMMED")) throw error
      // The trim may have followed a new snapshot that can be restored.
      declined = yield* foldFrom(endpoint, reducer, undefined, request)
      if (declined) throw reducer.unusableSnapshot?.(declined) ?? error
      return
    }
    yield loaded
    declined = yield* foldFrom(endpoint, reducer, loaded, request)
  }
}

/** The state at the tail. */
export async function firstOf<S>(states: AsyncIterable<Loaded<S>>): Promise<Loaded<S>> {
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

/** Ends early at a snapshot that the reducer declines, and returns its headers. */
async function* foldFrom<T, S>(
  endpoint: Endpoint<T>,
  reducer: Reducer<T, S>,
  from: Loaded<S> | undefined,
  request: Request,
): AsyncGenerator<Loaded<S>, Headers | undefined> {
  let state = from ? from.state : reducer.initial()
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
    sharesLoad: true,
    onBootstrap,
  }
  for await (const batch of batches(endpoint, options, request)) {
    if (batch.snapshot && headers) {
      const restored = await reducer.restore(batch.snapshot, headers)
      if (restored === undefined) return headers
      state = restored
    }
    for (const event of batch.messages) {
      state = reducer.fold(isShared ? reducer.copy(state) : state, event)
      isShared = false
    }
    if (!batch.upToDate && !batch.closed) continue
    isShared = true
    yield { state, offset: batch.offset, incarnation: batch.incarnation }
  }
}

/** Folds up to the tail without the snapshot. */
async function foldHistory<T, S>(
  endpoint: Endpoint<T>,
  reducer: Reducer<T, S>,
  request: Request,
): Promise<Loaded<S>> {
  let state = reducer.initial()
  let offset = "-1"
  for await (const batch of batches(endpoint, {}, request)) {
    for (const event of batch.messages) state = reducer.fold(state, event)
    offset = batch.offset
    if (batch.upToDate) break
  }
  return { state, offset, incarnation: endpoint.pin?.incarnation }
}
