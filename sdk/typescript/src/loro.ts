import type { LoroDoc } from "loro-crdt"
import { openSharedLog, type SharedLogOptions } from "./shared-log.js"
import type { Stream } from "./stream.js"

/** Syncs a Loro document through a binary stream. Content that it already has is sent too. */
export function syncLoroDoc(
  doc: LoroDoc,
  stream: Stream<Uint8Array>,
  options: SharedLogOptions = {},
) {
  const log = openSharedLog(stream, {
    ...options,
    load: (snapshot) => doc.import(snapshot),
    apply: (updates) => doc.importBatch(updates),
    makeSnapshot: () => doc.export({ mode: "snapshot" }),
  })
  if (doc.opCount() > 0) log.send(doc.export({ mode: "update" }))
  const unsubscribe = doc.subscribeLocalUpdates((update) => log.send(update))
  log.signal.addEventListener("abort", () => unsubscribe())
  return log
}
