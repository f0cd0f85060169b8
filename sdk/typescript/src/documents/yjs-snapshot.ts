/** The snapshot of a Yjs document. */

import { applyUpdate, ContentDeleted, Doc, encodeStateAsUpdate, type GC, Item } from "yjs"

/**
 * An `UndoManager` keeps deleted content in its document, and that content can be a secret. Unless
 * `doc.gc` is off, the snapshot comes from a copy, whose garbage collection removes it.
 */
export function encodeSnapshot(doc: Doc): Uint8Array {
  const update = encodeStateAsUpdate(doc)
  const hasGarbage = (structs: (Item | GC)[]) => structs.some(isGarbage)
  if (!doc.gc || ![...doc.store.clients.values()].some(hasGarbage)) return update
  const copy = new Doc({ gcFilter: doc.gcFilter })
  applyUpdate(copy, update)
  return encodeStateAsUpdate(copy)
}

const isGarbage = (struct: Item | GC) =>
  struct instanceof Item && struct.deleted && !(struct.content instanceof ContentDeleted)
