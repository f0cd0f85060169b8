/** One edit of a document that is not kept in sync: it is loaded, changed, and stored in one append. */

import { Timeout } from "../errors.js"
import { childController, throwIfAborted } from "../signals.js"
import type { Stream } from "../stream.js"
import { protectFromRule } from "../write/protection.js"
import type { SharedLog, SharedLogOptions } from "./shared-log.js"
import { sizeOf } from "./sizes.js"
import { SnapshotRequests } from "./snapshot-requests.js"
import { bytesUntilDue, warnOfNoSnapshot } from "./snapshots.js"

/** The longest that a stored edit waits for the snapshot that is due. */
const MAX_SNAPSHOT_MS = 30_000

/** The options of `editYDoc` and `editLoroDoc`. */
export interface EditOptions extends Pick<SharedLogOptions, "snapshotEvery" | "keep"> {
  /** Ends the call, which then throws the signal's reason. The edit may still be stored. */
  signal?: AbortSignal
  /** Called for each stored update that is malformed, and so skipped. Default: `console.error`. */
  onError?: (error: unknown) => void
}

/** What a bootstrap has returned. */
export interface Stored {
  snapshot?: Uint8Array
  updates: Uint8Array[]
}

/** A document with the stored content, which no log watches. */
export interface Draft<D> {
  doc: D
  /** One update with all that has changed since the load, if anything has. */
  changes(): Uint8Array | undefined
  free?(): void
}

export type Skip = (update: Uint8Array, error: unknown) => void

/** What an edit needs from Yjs or Loro. */
interface Library<D> {
  /** Passes malformed updates to `skip`, and throws for a malformed snapshot. */
  load(stored: Stored, skip: Skip): Draft<D>
  /** Syncs a new document, until the option `signal` aborts. */
  sync(stream: Stream<Uint8Array>, options: SharedLogOptions): SharedLog<Uint8Array>
}

export async function editDocument<D, R>(
  handle: Stream<Uint8Array>,
  edit: (doc: D) => R | PromiseLike<R>,
  options: EditOptions,
  library: Library<D>,
): Promise<R> {
  const { signal, onError = console.error } = options
  const stream = handle.withIncarnation()
  const { isJson, isText } = stream.endpoint.codec
  if (isJson || isText) {
    throw new TypeError(`a document's stream needs the contentType "application/octet-stream"`)
  }
  const stored = await readStored(stream, signal)
  let uncoveredBytes = sizeOf(stored.updates)
  const draft = library.load(stored, (skipped, error) => {
    // Each snapshot appends it again, so it must not make the next one due.
    uncoveredBytes -= skipped.length
    onError(error)
  })
  let result: R
  let update: Uint8Array | undefined
  try {
    result = await edit(draft.doc)
    update = draft.changes()
  } finally {
    draft.free?.()
  }
  if (!update) return result

  throwIfAborted(signal)
  if (!stored.snapshot) await protectFromRule(stream.endpoint, { signal })
  await stream.append([update], { signal })
  if (uncoveredBytes + update.length >= bytesUntilDue(stored.snapshot?.length ?? 0, options)) {
    await publish(stream, library, options)
  }
  return result
}

async function readStored(stream: Stream<Uint8Array>, signal?: AbortSignal): Promise<Stored> {
  let snapshot: Uint8Array | undefined
  let parts: Uint8Array[][] = []
  for await (const batch of stream.bootstrap({ signal })) {
    // A reader that falls behind a trim gets a newer snapshot, which covers all earlier updates.
    if (batch.snapshot) [snapshot, parts] = [batch.snapshot, []]
    parts.push(batch.messages)
  }
  return { snapshot, updates: parts.flat() }
}

/**
 * A document that only backends edit needs snapshots too. A log loads it again for that, since only
 * a log keeps the updates that a snapshot lacks.
 */
async function publish<D>(stream: Stream<Uint8Array>, library: Library<D>, options: EditOptions) {
  const ended = childController(options.signal)
  const { signal } = ended
  const timer = setTimeout(() => ended.abort(new Timeout()), MAX_SNAPSHOT_MS)
  try {
    await new SnapshotRequests(stream.endpoint).requirePermission(signal)
    const quiet = { snapshotEvery: Infinity, closeTimeoutMs: 0, onError() {} }
    const log = library.sync(stream, { ...quiet, keep: options.keep, signal })
    await log.whenLoaded
    await log.publish()
  } catch (error) {
    if (!options.signal?.aborted) warnOfNoSnapshot(stream, signal.aborted ? signal.reason : error)
  } finally {
    clearTimeout(timer)
    ended.abort()
  }
}
