/** Read, decide and append on a condition. */

import { parseJson } from "../codec.js"
import { copy } from "../copy.js"
import type { Endpoint } from "../endpoint.js"
import { Conflict, HeadwaterError, hasCode, hasStatus, isTimeout, unreachable } from "../errors.js"
import type { Bytes } from "../frames.js"
import { isTemporary } from "../http/retry.js"
import { childController, throwIfAborted } from "../signals.js"
import { append } from "../write/append.js"
import { keyed, keyOf } from "../write/producer.js"
import type { Appended } from "../write/shared-append.js"
import { firstOf, type Loaded, type Reducer, states } from "./fold.js"
import { isRealFailure } from "./network-failure.js"
import { findKey, type StoredKey, storedMessages, take, warnOfUnknownKey } from "./stored-key.js"

export const MAX_ATTEMPTS = 1000
/** How long the lookup of a key is tried on what may be a mock, which fails it for good. */
const LOOKUP_DEADLINE_MS = 4000
const OUTAGE_STATUSES = [502, 503, 504]

/** The options of `stream.update`. Its successor is the handle that `stream.state` returns. */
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
  /** Returns the state after a message. */
  fold: (state: S, message: T) => S
  /** Returns the messages to append. Runs again after a conflict, up to 1,000 times. */
  decide: (state: S) => T[] | Promise<T[]>
  /**
   * Idempotency key: a later update with the same key stores nothing. If `decide` refuses, the call
   * asks whether the key is stored, and throws in an outage.
   *
   * A mock need not serve that lookup. If the load has had no `Stream-Incarnation`, or `fetch` throws
   * no error of the network, the call warns after 4 seconds, and reports the refusal.
   */
  key?: string
  /** Ends the call, which then throws the signal's reason. The messages may have been stored. */
  signal?: AbortSignal
}

export async function update<T, S>(endpoint: Endpoint<T>, options: Update<T, S>): Promise<T[]> {
  const { initial, restore = parseState<S>, fold, decide, key, signal } = options
  const reducer: Reducer<T, S> = {
    initial: () => copy(initial),
    restore: (snapshot) => restore(snapshot),
    fold,
    copy: (state) => state,
  }
  let loaded: Loaded<S> | undefined
  const messagesOfKey = async () => {
    const stored = key !== undefined && (await lookUp(endpoint, key, loaded?.incarnation, signal))
    return stored ? storedMessages(endpoint, stored, signal) : undefined
  }
  const throwUnlessStored = async (error: unknown) =>
    (await messagesOfKey()) ?? Promise.reject(error)
  for (let attempt = 1; ; attempt++) {
    loaded = await firstOf(states(endpoint, reducer, loaded, { signal }))
    const { state, offset } = loaded
    let messages: T[]
    try {
      messages = await decide(state)
    } catch (error) {
      return throwUnlessStored(error)
    }
    if (!Array.isArray(messages)) throw new TypeError("decide returns an array of messages")
    if (messages.length === 0) return (await messagesOfKey()) ?? messages
    const encoded = messages.map((message) => endpoint.codec.encode(message))
    let appended: Appended
    try {
      appended = await append(endpoint, encoded, { expectOffset: offset, signal }, keyed(key))
    } catch (error) {
      if (error instanceof Conflict && attempt < MAX_ATTEMPTS) continue
      if (hasCode(error, "STREAM_CLOSED")) return throwUnlessStored(error)
      throw error
    }
    if (keyOf(key) === undefined || appended.isDuplicate === false) return messages
    if (endpoint.codec.isJson) return storedMessages(endpoint, appended, signal)
    // Other streams do not show where the first append went, only whether it was this one.
    const found = await take(endpoint, { offset, signal }, messages.length)
    const isSame = (bytes: Bytes, index: number) =>
      index < found.length && `${endpoint.codec.encode(found[index] as T)}` === `${bytes}`
    return encoded.every(isSame) ? messages : []
  }
}

/** Undefined unless the server says that the key is stored. `incarnation` is that of the load. */
async function lookUp<T>(
  endpoint: Endpoint<T>,
  key: string,
  incarnation: string | undefined,
  signal?: AbortSignal,
): Promise<StoredKey | undefined> {
  const lookup = childController(signal)
  // Undefined until the first failure. A mock fails at once, so a real server's silence counts too.
  let isOutage: boolean | undefined
  const noteFailure = (error: unknown) => {
    isOutage ||= hasStatus(error, ...OUTAGE_STATUSES) || (!!incarnation && isRealFailure(error))
  }
  const timer = setTimeout(() => {
    if (!(isOutage ?? incarnation)) lookup.abort(unreachable(new Error("no response")))
  }, LOOKUP_DEADLINE_MS)
  try {
    const id = keyOf(key)
    if (id === undefined) return undefined
    const stored = await findKey(endpoint, id, { signal: lookup.signal, onRetry: noteFailure })
    // Without its messages, a stored command would look like one that `decide` has refused.
    const failure = stored?.failure
    if (hasStatus(failure, ...OUTAGE_STATUSES) || isTimeout(failure)) throw failure
    return stored
  } catch (error) {
    throwIfAborted(signal)
    noteFailure(error)
    if (isOutage) throw error
    if (isTemporary(error)) warnOfUnknownKey(endpoint, error, "use stream.state(definition).update")
  } finally {
    clearTimeout(timer)
    lookup.abort()
  }
}

function parseState<S>(snapshot: Uint8Array): S {
  if (snapshot.length > 0) return parseJson(snapshot)
  throw new HeadwaterError(410, "OFFSET_TRIMMED", "history is discarded, and the snapshot is empty")
}
