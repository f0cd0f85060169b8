import {
  applyUpdate,
  applyUpdateV2,
  convertUpdateFormatV2ToV1,
  Doc,
  mergeUpdates,
  type Transaction,
  transact,
} from "yjs"
import { Backlog } from "./documents/backlog.js"
import type { Binding } from "./documents/binding.js"
import { type EditOptions, editDocument } from "./documents/edit.js"
import { FILLING, guardedDocs } from "./documents/schema-guard.js"
import { SharedLog, type SharedLogOptions } from "./documents/shared-log.js"
import { loadYjsDraft } from "./documents/yjs-draft.js"
import {
  encodeIds,
  idsHeldBack,
  idsOfDocument,
  idsOfTransaction,
  idsOfUpdate,
} from "./documents/yjs-ids.js"
import { encodeSnapshot } from "./documents/yjs-snapshot.js"
import type { Stream } from "./stream.js"

export { syncPresence } from "./documents/presence.js"
export { type EditorSchema, guardSchema } from "./documents/schema-guard.js"
export type { EditOptions }

/**
 * Syncs a Yjs document through a binary stream, until `close` or `doc.destroy`. Content from a
 * local copy or another provider is sent if the stream lacks it. That includes an update which Yjs
 * holds back because its dependency is missing. The stream holds updates in Yjs's format V1.
 *
 * @example
 * ```ts
 * import { syncYDoc } from "headwater-client/yjs"
 * import { Doc } from "yjs"
 *
 * const doc = new Doc()
 * const binary = { contentType: "application/octet-stream" }
 * const log = syncYDoc(doc, bucket.stream<Uint8Array>("doc-1", binary), { create: true })
 * await log.whenLoaded
 * doc.getText("text").insert(0, "Hello")
 * await log.flush()
 * log.close()
 * ```
 */
export function syncYDoc(doc: Doc, stream: Stream<Uint8Array>, options: SharedLogOptions = {}) {
  return new SharedLog<Uint8Array>(stream, options, (log) => bind(doc, log))
}

/**
 * Loads a Yjs document, lets `edit` change it, and stores all changes in one append. Returns the
 * result of `edit` once they are stored. If `edit` throws or changes nothing, nothing is stored.
 *
 * The document gets no updates while `edit` runs, and its changes merge with those of other
 * editors. To fence a pool's previous worker, take `stream` from `bucket.withLease`.
 *
 * @example
 * ```ts
 * import { editYDoc } from "headwater-client/yjs"
 *
 * const binary = { contentType: "application/octet-stream" }
 * const stream = await bucket.stream<Uint8Array>("doc-1", binary).create({ ifMissing: true })
 * await editYDoc(stream, (doc) => doc.getText("text").insert(0, "Approved. "))
 * ```
 */
export function editYDoc<R>(
  stream: Stream<Uint8Array>,
  edit: (doc: Doc) => R | PromiseLike<R>,
  options: EditOptions = {},
): Promise<R> {
  return editDocument(stream, edit, options, {
    load: loadYjsDraft,
    sync: (pinned, ofLog) => syncYDoc(new Doc(), pinned, ofLog),
  })
}

function bind(doc: Doc, log: SharedLog<Uint8Array>): Binding<Uint8Array> {
  const backlog = new Backlog(log, (ids) => encodeIds(doc, ids))
  backlog.add(idsOfDocument(doc))

  /** A local copy can lack a node that the stream has, so its repair waits for the stored content. */
  const repairs: Uint8Array[] = []
  function sendRepairs() {
    if (repairs.length > 0) log.offerRepair(mergeUpdates(repairs.splice(0)))
  }
  watch(doc, log, backlog, (repair) => {
    repairs.push(repair)
    if (log.loaded) sendRepairs()
    // A page that closes first sends the backlog, because the user's edits depend on the repair.
    else backlog.add(idsOfUpdate(repair))
  })

  const lacksHeldBack = () => !backlog.lacking(idsHeldBack(doc)).isEmpty

  /**
   * Yjs has no event for an update that it holds back. Until the reader is live, the stream may
   * still complete it, and only then is it known which of its deletions every client derives.
   */
  function findHeldBack() {
    if (log.readerStatus === "live") backlog.add(idsHeldBack(doc))
  }

  const apply = (update: Uint8Array) => {
    const ids = idsOfUpdate(update)
    applyUpdate(doc, update, log)
    backlog.markStored(ids)
  }

  let retried: Uint8Array | undefined
  const untried = () => {
    const update = doc.store.pendingStructs?.update
    return update === retried ? undefined : update
  }

  /** Yjs can overlook that the updates which it holds back complete each other. */
  function retryHeldBack() {
    const update = untried()
    try {
      if (update) applyUpdateV2(doc, update, log)
    } finally {
      retried = doc.store.pendingStructs?.update
    }
  }

  /** Observers run at the end of a transaction. Their exceptions are reported, not thrown. */
  function inTransaction(step: () => void) {
    let failure: { error: unknown } | undefined = { error: new Error("Yjs began no transaction") }
    const run = () => {
      try {
        step()
        failure = undefined
      } catch (error) {
        failure = { error }
      }
    }
    if (!log.guard(() => transact(doc, run, log, false))) {
      // After an exception of an `update` listener, Yjs would never emit an event again.
      doc._transactionCleanups = []
      backlog.add(idsOfDocument(doc))
    }
    if (failure) throw failure.error
  }

  function mergeAtOnce(snapshot: Uint8Array | undefined, updates: Uint8Array[]) {
    if (!snapshot && updates.length === 0 && !untried()) return
    const reports: (() => void)[] = []
    inTransaction(() => {
      if (snapshot) apply(snapshot)
      for (const update of updates) {
        try {
          apply(update)
        } catch (error) {
          reports.push(() => log.skip(update, error))
        }
      }
      try {
        retryHeldBack()
      } catch (error) {
        reports.push(() => log.report(error))
      }
    })
    for (const report of reports) report()
  }

  function markStored(update: Uint8Array) {
    try {
      backlog.markStored(idsOfUpdate(update))
    } catch {
      // An open log reports it when it merges it.
    }
  }

  return {
    loadsAtOnce: () => guardedDocs.has(doc),
    merge({ snapshot, messages }) {
      if (log.signal.aborted) {
        for (const update of snapshot ? [snapshot, ...messages] : messages) markStored(update)
        return
      }
      if (snapshot && !guardedDocs.has(doc)) {
        mergeAtOnce(snapshot, [])
        mergeAtOnce(undefined, messages)
      } else mergeAtOnce(snapshot, messages)
    },
    makeSnapshot: () => encodeSnapshot(doc),
    // A snapshot includes the updates that wait for a dependency, even those from a peer.
    appendBeforeSnapshot: () =>
      [doc.store.pendingStructs?.update, doc.store.pendingDs]
        .flatMap((update) => (update ? convertUpdateFormatV2ToV1(update) : []))
        .filter((update) => !backlog.lacking(idsOfUpdate(update)).isEmpty),
    onSend: markStored,
    onReaderStatus(status) {
      if (status === "live") sendRepairs()
      findHeldBack()
      backlog.onReaderStatus(status)
    },
    hasBacklog() {
      if (log.signal.aborted) return !backlog.lacking(idsOfDocument(doc)).isEmpty || lacksHeldBack()
      findHeldBack()
      return !backlog.isEmpty || lacksHeldBack()
    },
    async flushBacklog() {
      if (log.readerStatus !== "live" && lacksHeldBack()) await backlog.whenLive()
      findHeldBack()
      await backlog.flush()
    },
    takeBacklog(maxBytes) {
      if (!log.signal.aborted) backlog.add(idsHeldBack(doc))
      return backlog.take(maxBytes)
    },
    commit: findHeldBack,
    watchEdits: (onEdit) => watchUpdates(doc, onEdit),
  }
}

/** Sends this client's edits, passes on the guard's repairs, and gives the rest to the backlog. */
function watch(
  doc: Doc,
  log: SharedLog<Uint8Array>,
  backlog: Backlog,
  onRepair: (update: Uint8Array) => void,
) {
  const unwatch = watchUpdates(
    doc,
    (update, origin) => (origin === FILLING ? onRepair(update) : log.send(update)),
    // This includes the log's own transactions: they can complete a peer's pending update.
    (transaction) => backlog.add(idsOfTransaction(transaction)),
  )
  const close = () => log.close()
  doc.on("destroy", close)
  log.signal.addEventListener("abort", () => {
    // A log that closes within a transaction gets no event for it.
    backlog.add(idsOfDocument(doc).addAll(idsHeldBack(doc)))
    unwatch()
    doc.off("destroy", close)
  })
}

/** Tells this client's edits from other changes, until the returned function is called. */
function watchUpdates(
  doc: Doc,
  onEdit: (update: Uint8Array, origin: unknown) => void,
  onOther?: (transaction: Transaction) => void,
): () => void {
  let isMerging = false
  const onUpdate = (update: Uint8Array, origin: unknown, _doc: Doc, transaction: Transaction) => {
    const { local, beforeState, afterState } = transaction
    isMerging ||= !local
    // After a merge, each client deletes redundant formatting in a local transaction.
    const isCleanup = isMerging && beforeState.get(doc.clientID) === afterState.get(doc.clientID)
    if (origin === FILLING || (local && !isCleanup)) onEdit(update, origin)
    else onOther?.(transaction)
  }
  const onIdle = () => {
    isMerging = false
  }
  doc.on("update", onUpdate)
  doc.on("afterAllTransactions", onIdle)
  return () => {
    doc.off("update", onUpdate)
    doc.off("afterAllTransactions", onIdle)
  }
}
