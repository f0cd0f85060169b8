import type { LoroDoc, PeerID } from "loro-crdt"
import { Backlog } from "./documents/backlog.js"
import type { Binding } from "./documents/binding.js"
import { type EditOptions, editDocument } from "./documents/edit.js"
import { loadLoroDraft } from "./documents/loro-draft.js"
import { idsBefore, idsOfImport, LoroHistory, toError } from "./documents/loro-history.js"
import { Ranges, span } from "./documents/ranges.js"
import { SharedLog, type SharedLogOptions } from "./documents/shared-log.js"
import { onAbort } from "./signals.js"
import type { Stream } from "./stream.js"

export type { EditOptions }

/** Loro has no event for an import that is detached, or that leaves the state as it was. */
const IMPORT_POLL_MS = 250

/**
 * Syncs a Loro document through a binary stream. Content that the document imports, before or
 * later, is sent if the stream lacks it. The log cannot see an import that waits for a dependency,
 * so import saved updates after `whenLoaded`, or also pass them to `send`.
 *
 * @example
 * ```ts
 * import { syncLoroDoc } from "headwater-client/loro"
 * import { LoroDoc } from "loro-crdt"
 *
 * const doc = new LoroDoc()
 * const binary = { contentType: "application/octet-stream" }
 * syncLoroDoc(doc, bucket.stream<Uint8Array>("doc-1", binary), { create: true })
 * doc.getText("text").insert(0, "Hello")
 * doc.commit()
 * ```
 */
export function syncLoroDoc(
  doc: LoroDoc,
  stream: Stream<Uint8Array>,
  options: SharedLogOptions = {},
) {
  return new SharedLog<Uint8Array>(stream, options, (log) => bind(doc, log))
}

/**
 * Like `editYDoc`, for Loro. `Doc` is the class `LoroDoc` of the build that you use. The document
 * is freed when `edit` has ended.
 *
 * @example
 * ```ts
 * import { editLoroDoc } from "headwater-client/loro"
 * import { LoroDoc } from "loro-crdt"
 *
 * const binary = { contentType: "application/octet-stream" }
 * const stream = await bucket.stream<Uint8Array>("doc-1", binary).create({ ifMissing: true })
 * await editLoroDoc(LoroDoc, stream, (doc) => doc.getText("text").insert(0, "Approved. "))
 * ```
 */
export function editLoroDoc<R>(
  Doc: typeof LoroDoc,
  stream: Stream<Uint8Array>,
  edit: (doc: LoroDoc) => R | PromiseLike<R>,
  options: EditOptions = {},
): Promise<R> {
  return editDocument(stream, edit, options, {
    load: (stored, skip) => loadLoroDraft(Doc, stored, skip),
    sync(pinned, ofLog) {
      const doc = new Doc()
      const log = syncLoroDoc(doc, pinned, ofLog)
      onAbort(ofLog.signal, () => doc.free())
      return log
    },
  })
}

function bind(doc: LoroDoc, log: SharedLog<Uint8Array>): Binding<Uint8Array> {
  const history = new LoroHistory(doc.constructor as typeof LoroDoc)
  const backlog = new Backlog(log, encode)
  /** The document's `opCount` when the backlog last had all of its operations. */
  let seenOps = 0
  /** Has the backlog. A copy if that is needed after `close`: the application can free `doc`. */
  let source = doc

  const commit = () => doc.getPendingTxnLength() > 0 && doc.commit()
  const lacksBase = () =>
    source.isShallow() && !backlog.lacking(idsBefore(source.shallowSinceVV())).isEmpty

  function findImports() {
    if (doc.opCount() === seenOps) return
    const ids = idsBefore(doc.oplogVersion())
    // The version includes uncommitted operations. Their commit sends them.
    const end = ownCounter(doc)
    const uncommitted = new Ranges().add(doc.peerIdStr, end - doc.getPendingTxnLength(), end)
    backlog.add(ids.without(uncommitted))
    seenOps = uncommitted.isEmpty ? doc.opCount() : -1
  }

  function encode(ids: Ranges): Uint8Array {
    if (lacksBase()) {
      // Only a snapshot has the state that stands for the discarded operations.
      const snapshot = source.export({ mode: "snapshot" })
      if (history.ids.isEmpty && history.leftOut().length === 0) return snapshot
      throw new Error("the document is shallow, and the stream lacks its earlier history")
    }
    const spans = [...ids.entries()].map(([peer, ranges]) => {
      const [counter, end] = span(ranges)
      return { id: { peer: peer as PeerID, counter }, len: end - counter }
    })
    return source.export({ mode: "updates-in-range", spans })
  }

  /** Throws unless the document then has all that the stream has. */
  function importAll(updates: Uint8Array[]) {
    if (log.signal.aborted) return
    // `importBatch` leaves a shallow snapshot pending, even in an empty document.
    const alone = updates.length === 1 || doc.opCount() === 0 ? updates.slice(0, 1) : []
    const rest = updates.slice(alone.length)
    const statuses = alone.map((update) => doc.import(update))
    if (rest.length > 0) statuses.push(doc.importBatch(rest))
    if (statuses.every(({ pending }) => !pending) || log.signal.aborted) return
    if (history.ids.without(idsBefore(doc.oplogVersion())).isEmpty) return
    throw new Error("the stream's history is shallow, and the document has other content")
  }

  function merge(snapshot: Uint8Array | undefined, updates: Uint8Array[]) {
    if (snapshot) {
      backlog.markStored(history.load(snapshot))
      // Loro 1.17 can panic on a snapshot if the document has begun with another one.
      importAll([(!log.signal.aborted && history.updateFor(doc)) || snapshot])
    }
    const refused = new Map<Uint8Array, unknown>()
    for (const update of updates) {
      try {
        backlog.markStored(history.add(update))
      } catch (error) {
        refused.set(update, error)
      }
    }
    history.prune()
    importAll(updates.filter((update) => !refused.has(update)))
    for (const [update, error] of refused) {
      // The snapshots come from the history, so they lack the update even if the document has it.
      if (importOlder(update)) log.skipped.add(update)
      else log.skip(update, toError(error))
    }
  }

  /** A shallow history refuses an edit from before its start, but a full document can take it. */
  function importOlder(update: Uint8Array): boolean {
    if (log.signal.aborted || !history.isShallow || doc.isShallow()) return false
    try {
      backlog.markStored(idsOfImport(doc.import(update)))
      return true
    } catch {
      return false
    }
  }

  commit()
  findImports()
  const unsubscribe = doc.subscribeLocalUpdates((update) => {
    // A shallow document can fill only an empty stream, so no edit may precede its snapshot.
    if (lacksBase()) findImports()
    else log.send(update)
  })

  const poll = () => {
    try {
      findImports()
    } catch (error) {
      // Loro has no event for `doc.free` either.
      log.fail(error)
    }
  }
  const timer = setInterval(poll, IMPORT_POLL_MS)
  log.signal.addEventListener("abort", () => {
    clearInterval(timer)
    unsubscribe()
    if (log.loaded || backlog.isEmpty) return
    unlessFreed(() => {
      source = history.copyOf(doc)
    })
  })

  return {
    merge({ snapshot, messages }) {
      try {
        merge(snapshot, messages)
      } catch (error) {
        throw toError(error)
      }
    },
    buildsOnSnapshot: true,
    makeSnapshot: (base) => history.makeSnapshot(base),
    appendBeforeSnapshot: () => history.leftOut(),
    onSend(update) {
      try {
        backlog.markStored(history.add(update))
      } catch {
        // It is reported when it is read.
      }
    },
    onReaderStatus(status) {
      if (status === "live") findImports()
      backlog.onReaderStatus(status)
    },
    hasBacklog() {
      const hasNewOps = unlessFreed(() => {
        if (log.signal.aborted) return !backlog.lacking(idsBefore(doc.oplogVersion())).isEmpty
        findImports()
        return doc.getPendingTxnLength() > 0
      })
      return hasNewOps || !backlog.isEmpty
    },
    takeBacklog: (maxBytes) => backlog.take(maxBytes),
    commit() {
      unlessFreed(() => {
        commit()
        findImports()
      })
    },
    watchEdits(onEdit) {
      const unwatch = unlessFreed(() => doc.subscribeLocalUpdates(onEdit))
      return () => unwatch?.()
    },
    free() {
      history.free()
      if (source !== doc) source.free()
    },
    async flushBacklog() {
      if (log.signal.aborted) return
      commit()
      findImports()
      await backlog.flush()
    },
  }
}

/** Each method of a freed document throws. */
function unlessFreed<R>(step: () => R): R | undefined {
  try {
    return step()
  } catch {
    return undefined
  }
}

function ownCounter(doc: LoroDoc): number {
  const version = doc.oplogVersion()
  const end = version.get(doc.peerIdStr) ?? 0
  version.free()
  return end
}
