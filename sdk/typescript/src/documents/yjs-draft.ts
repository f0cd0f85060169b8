/** The document of `editYDoc`. */

import { applyUpdate, applyUpdateV2, Doc, transact } from "yjs"
import type { Draft, Skip, Stored } from "./edit.js"
import { encodeIds, idsHeldBack, idsOfDocument, idsOfUpdate } from "./yjs-ids.js"

export function loadYjsDraft({ snapshot, updates }: Stored, skip: Skip): Draft<Doc> {
  const doc = new Doc()

  function apply(update: Uint8Array) {
    // This throws for a malformed update, before Yjs applies a part of it.
    idsOfUpdate(update)
    applyUpdate(doc, update)
  }

  function applyAll() {
    if (snapshot) apply(snapshot)
    for (const update of updates) {
      try {
        apply(update)
      } catch (error) {
        skip(update, error)
      }
    }
    // Yjs can overlook that the updates which it holds back complete each other.
    const heldBack = doc.store.pendingStructs?.update
    if (heldBack) applyUpdateV2(doc, heldBack)
  }

  transact(doc, applyAll, null, false)
  const content = () => idsOfDocument(doc).addAll(idsHeldBack(doc))
  const stored = content()
  return {
    doc,
    changes() {
      const ids = content().without(stored)
      return ids.isEmpty ? undefined : encodeIds(doc, ids)
    },
  }
}
