/** Read, decide and append on a condition. */

import { parseJson } from "../codec.js"
import { copy } from "../copy.js"
import type { Endpoint } from "../endpoint.js"
import { Conflict, HeadwaterError, ignore } from "../errors.js"
import type { Bytes } from "../frames.js"
import { type ReadOptions, read } from "../read/reader.js"
import { append } from "./append.js"
import { keyed } from "./producer.js"
import type { Appended } from "./shared-append.js"

const MAX_ATTEMPTS = 1000

export interface Update<T, S> {
  /**
   * The state of an empty stream. `fold` gets a copy of its objects, arrays, maps and sets, but not
   * of instances of other classes.
   */
  initial: S
  /**
   * Returns the state in a snapshot. Default: the snapshot, parsed as JSON. If it returns
   * `undefined`, such as for an older shape, `update` folds the stream from its beginning.
   */
  restore?: (snapshot: Uint8Array) => S | undefined | Promise<S | undefined>
  fold: (state: S, message: T) => S
  /** Returns the messages to append. Runs again after a conflict, up to 1,000 times. */
  decide: (state: S) => T[] | Promise<T[]>
  /** Idempotency key: a later update with the same key stores nothing. */
  key?: string
  signal?: AbortSignal
}

/** The state after the messages before `offset`. */
interface Loaded<S> {
  state: S
  offset?: string
}

export async function update<T, S>(endpoint: Endpoint<T>, options: Update<T, S>): Promise<T[]> {
  const { decide, key, signal } = options
  let loaded: Loaded<S> = { state: copy(options.initial) }
  for (let attempt = 1; ; attempt++) {
    loaded = await catchUp(endpoint, options, loaded)
    const { state, offset } = loaded
    const messages = await decide(state)
    if (!Array.isArray(messages)) throw new TypeError("decide returns an array of messages")
    if (messages.length === 0) return messages
    const encoded = messages.map((message) => endpoint.codec.encode(message))
    let appended: Appended
    try {
      appended = await append(endpoint, encoded, { expectOffset: offset, signal }, keyed(key))
    } catch (error) {
      if (error instanceof Conflict && attempt < MAX_ATTEMPTS) continue
      throw error
    }
    if (key === undefined || appended.isDuplicate === false) return messages
    if (endpoint.codec.isJson) {
      const { start = NaN, next = NaN } = appended.records ?? {}
      return take(endpoint, { record: start, signal }, next - start)
    }
    // Other streams do not show where the first append went, only whether it was this one.
    const found = await take(endpoint, { offset, signal }, messages.length)
    const isSame = (bytes: Bytes, index: number) =>
      index < found.length && `${endpoint.codec.encode(found[index] as T)}` === `${bytes}`
    return encoded.every(isSame) ? messages : []
  }
}

/** Folds the messages up to the tail into the state. */
async function catchUp<T, S>(
  endpoint: Endpoint<T>,
  options: Update<T, S>,
  { state, offset }: Loaded<S>,
): Promise<Loaded<S>> {
  const { restore = parseState<S>, fold, signal } = options
  let isDeclined = false
  for await (const batch of read(endpoint, { offset, bootstrap: true, skipGaps: false, signal })) {
    if (batch.snapshot) {
      const restored = await restore(batch.snapshot)
      isDeclined = restored === undefined
      if (restored === undefined) break
      state = restored
    }
    for (const message of batch.messages) state = fold(state, message)
    offset = batch.offset
  }
  return isDeclined ? foldAll(endpoint, options) : { state, offset }
}

/** Folds the stream without its snapshot. Throws `OFFSET_TRIMMED` if messages are discarded. */
async function foldAll<T, S>(endpoint: Endpoint<T>, options: Update<T, S>): Promise<Loaded<S>> {
  const loaded: Loaded<S> = { state: copy(options.initial) }
  for await (const batch of read(endpoint, { signal: options.signal })) {
    for (const message of batch.messages) loaded.state = options.fold(loaded.state, message)
    loaded.offset = batch.offset
  }
  return loaded
}

/** The first messages from a position on. None if they are discarded. */
async function take<T>(endpoint: Endpoint<T>, from: ReadOptions, count: number): Promise<T[]> {
  let taken: T[] = []
  if (!(count > 0)) return taken
  try {
    for await (const { messages } of read(endpoint, from)) {
      taken = taken.concat(messages.slice(0, count - taken.length))
      if (taken.length === count) break
    }
    return taken
  } catch (error) {
    return ignore("OFFSET_TRIMMED")(error) ?? []
  }
}

function parseState<S>(snapshot: Uint8Array): S {
  if (snapshot.length > 0) return parseJson(snapshot)
  throw new HeadwaterError(410, "OFFSET_TRIMMED", "history is discarded, and the snapshot is empty")
}
