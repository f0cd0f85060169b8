/** The content of Yjs updates and documents as `Ranges`, and updates made from those. */

import {
  type AbstractType,
  createDeleteSetFromStructStore,
  type Doc,
  decodeUpdate,
  decodeUpdateV2,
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

/** In an update, the kind of struct that stands for a gap between two others. */
const SKIP = 10

type DeleteSet = Transaction["deleteSet"]
type Struct = Item | GC

/** By the encoded update, which Yjs replaces when it changes. */
const heldBackIds = new WeakMap<Uint8Array, Ranges>()

/** Throws for a malformed update. Yjs would apply a part of it before it throws. */
export function idsOfUpdate(update: Uint8Array): Ranges {
  const { structs, ds } = decode(update)
  const content = structs.filter(isContent)
  const id = content.find(isImpossible)?.id
  if (id) throw malformed(`the item ${id.client}:${id.clock} is impossible`)
  return idsOf(content, ds)
}

const isContent = (struct: unknown): struct is Struct =>
  struct instanceof Item || struct instanceof GC

function idsOf(structs: Struct[], ds: DeleteSet): Ranges {
  const ids = new Ranges()
  for (const { id, length } of structs) ids.add(String(id.client), id.clock, id.clock + length)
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
function isImpossible(struct: Struct): boolean {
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

/** The insertions and deletions that Yjs holds back, because they depend on missing content. */
export function idsHeldBack({ store }: Doc): Ranges {
  const all = new Ranges()
  for (const update of [store.pendingStructs?.update, store.pendingDs]) {
    if (!update) continue
    const ids = heldBackIds.get(update) ?? idsOf(...decodeHeldBack(update))
    heldBackIds.set(update, ids)
    all.addAll(ids)
  }
  return all
}

/** Leaves out a peer's impossible items: readers would skip the whole update that has one. */
function decodeHeldBack(update: Uint8Array): [Struct[], DeleteSet] {
  const { structs, ds } = decodeUpdateV2(update)
  return [structs.filter(isContent).filter((struct) => !isImpossible(struct)), ds]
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

function structsIn(doc: Doc, client: number, [start, end]: Range): Struct[] {
  const structs = doc.store.clients.get(client) ?? []
  return structs.slice(findIndexSS(structs, start), findIndexSS(structs, end - 1) + 1)
}

/**
 * `ids` can be in the document, or held back. `encodeStateAsUpdate` cannot do this: it always
 * writes all deletions of the document.
 */
export function encodeIds(doc: Doc, ids: Ranges): Uint8Array {
  const entries = [...ids.entries()]
  const inserted = entries.filter(([key]) => !key.startsWith(DELETED))
  const deleted = entries.filter(([key]) => key.startsWith(DELETED))
  const encoder = new UpdateEncoderV1()
  const write = (...numbers: number[]) => {
    for (const number of numbers) encoder.writeLen(number)
  }
  const pending = doc.store.pendingStructs?.update
  const [heldBack] = pending ? decodeHeldBack(pending) : [[]]
  write(inserted.length)
  for (const [key, ranges] of inserted) {
    const client = Number(key)
    const [start, end] = span(ranges)
    const applied = Math.min(end, getState(doc.store, client))
    const structs = start < applied ? structsIn(doc, client, [start, applied]) : []
    const later = heldBack.filter(({ id }) => id.client === client && id.clock < end)
    writeStructs(encoder, client, start, structs.concat(later))
  }
  write(deleted.length)
  for (const [key, ranges] of deleted) {
    write(Number(key.slice(DELETED.length)), ranges.length)
    for (const [start, end] of ranges) write(start, end - start)
  }
  return encoder.toUint8Array()
}

/** Writes one client's structs from the clock `start` on. They can overlap, and leave gaps. */
function writeStructs(encoder: UpdateEncoderV1, client: number, start: number, structs: Struct[]) {
  /** A negative offset is the length of the gap before the struct. */
  const parts: { struct: Struct; offset: number }[] = []
  let clock = start
  for (const struct of structs) {
    const offset = clock - struct.id.clock
    if (offset >= struct.length) continue
    parts.push({ struct, offset })
    clock = struct.id.clock + struct.length
  }
  const gaps = parts.filter(({ offset }) => offset < 0).length
  for (const number of [parts.length + gaps, client, start]) encoder.writeLen(number)
  for (const { struct, offset } of parts) {
    if (offset < 0) {
      encoder.writeInfo(SKIP)
      encoder.writeLen(-offset)
    }
    struct.write(encoder, Math.max(offset, 0))
  }
}
