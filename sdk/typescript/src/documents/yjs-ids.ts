/** The content of Yjs updates and documents as `Ranges`, and updates made from those. */

import {
  type AbstractType,
  createDeleteSetFromStructStore,
  type Doc,
  decodeUpdate,
  findIndexSS,
  GC,
  getState,
  ID,
  Item,
  type Transaction,
  UpdateEncoderV1,
} from "yjs"
import { type Range, Ranges, span } from "./ranges.js"

/** A key is a client's number. With this prefix, it stands for the deletions of its items. */
const DELETED = "-"

type DeleteSet = Transaction["deleteSet"]

/** Throws for a malformed update. Yjs would apply a part of it before it throws. */
export function idsOfUpdate(update: Uint8Array): Ranges {
  const { structs, ds } = decode(update)
  const ids = new Ranges()
  for (const struct of structs) {
    const { client, clock } = struct.id
    if (struct instanceof Item || struct instanceof GC) {
      if (isImpossible(struct)) throw malformed(`the item ${client}:${clock} is impossible`)
      ids.add(String(client), clock, clock + struct.length)
    }
  }
  for (const [client, deletions] of ds.clients) {
    for (const { clock, len } of deletions) ids.add(DELETED + client, clock, clock + len)
  }
  return ids
}

function decode(update: Uint8Array) {
  try {
    return decodeUpdate(update)
  } catch (cause) {
    throw malformed(cause)
  }
}

const malformed = (cause: unknown) => new Error(`not a Yjs update: ${cause}`, { cause })

/** Whether it is empty, or refers to an item that its client made later. */
function isImpossible(struct: Item | GC): boolean {
  const { client, clock } = struct.id
  const isLater = (id: unknown) => id instanceof ID && id.client === client && id.clock >= clock
  if (struct.length === 0) return true
  return struct instanceof Item && [struct.origin, struct.rightOrigin, struct.parent].some(isLater)
}

export function idsOfDocument(doc: Doc): Ranges {
  const ids = deletedIds(doc, createDeleteSetFromStructStore(doc.store))
  for (const client of doc.store.clients.keys()) {
    ids.add(String(client), 0, getState(doc.store, client))
  }
  return ids
}

export function idsOfTransaction({ doc, beforeState, afterState, deleteSet }: Transaction): Ranges {
  const ids = deletedIds(doc, deleteSet)
  for (const [client, clock] of afterState) {
    ids.add(String(client), beforeState.get(client) ?? 0, clock)
  }
  return ids
}

/**
 * Leaves out the deletions that every client derives: of a map's replaced values, and of the
 * content of a deleted type. After concurrent edits no update has them, and none needs to.
 */
function deletedIds(doc: Doc, { clients }: DeleteSet): Ranges {
  const ids = new Ranges()
  for (const [client, deletions] of clients) {
    for (const { clock, len } of deletions) {
      for (const item of structsIn(doc, client, [clock, clock + len])) {
        if (!(item instanceof Item) || (item.parent as AbstractType<unknown>)._item?.deleted)
          continue
        const end = item.id.clock + item.length
        // In a map, only the last value of a key can have been deleted explicitly.
        const start = item.parentSub === null ? item.id.clock : item.right ? end : end - 1
        ids.add(DELETED + client, Math.max(start, clock), Math.min(end, clock + len))
      }
    }
  }
  return ids
}

function structsIn(doc: Doc, client: number, [start, end]: Range): (Item | GC)[] {
  const structs = doc.store.clients.get(client) ?? []
  return structs.slice(findIndexSS(structs, start), findIndexSS(structs, end - 1) + 1)
}

/** `encodeStateAsUpdate` cannot do this: it always writes all deletions of the document. */
export function encodeIds(doc: Doc, ids: Ranges): Uint8Array {
  const entries = [...ids.entries()]
  const inserted = entries.filter(([key]) => !key.startsWith(DELETED))
  const deleted = entries.filter(([key]) => key.startsWith(DELETED))
  const encoder = new UpdateEncoderV1()
  const write = (...numbers: number[]) => {
    for (const number of numbers) encoder.writeLen(number)
  }
  write(inserted.length)
  for (const [key, ranges] of inserted) {
    const [start, end] = span(ranges)
    const structs = structsIn(doc, Number(key), [start, end])
    write(structs.length, Number(key), start)
    for (const struct of structs) struct.write(encoder, Math.max(start - struct.id.clock, 0))
  }
  write(deleted.length)
  for (const [key, ranges] of deleted) {
    write(Number(key.slice(DELETED.length)), ranges.length)
    for (const [start, end] of ranges) write(start, end - start)
  }
  return encoder.toUint8Array()
}
