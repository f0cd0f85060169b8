/**
 * The content of a stream of Loro updates, in a document of its own. The application's document
 * cannot stand for it: that one has other content too, and can be shallow.
 */

import type { ImportStatus, LoroDoc, VersionVector } from "loro-crdt"
import { Ranges } from "./ranges.js"

export class LoroHistory {
  readonly #create: () => LoroDoc
  #doc: LoroDoc
  /** Updates that wait for a dependency, by their bytes. `export` leaves them out. */
  readonly #leftOut = new Map<string, { update: Uint8Array; ids: Ranges }>()

  /** Takes the application's class, because each build of Loro has its own WebAssembly instance. */
  constructor(Doc: typeof LoroDoc) {
    this.#create = () => new Doc()
    this.#doc = this.#create()
  }

  /** Without updates that wait for a dependency. */
  get ids(): Ranges {
    return idsBefore(this.#doc.oplogVersion())
  }

  get isShallow(): boolean {
    return this.#doc.isShallow()
  }

  /** Begins again, because only an empty document can import every shallow snapshot. */
  load(snapshot: Uint8Array): Ranges {
    this.free()
    this.#doc = this.#create()
    if (this.#import(snapshot).pending) throw new Error("the snapshot lacks its own history")
    return this.ids
  }

  /** Returns the operations that are new or pending. Throws if Loro refuses the update. */
  add(update: Uint8Array): Ranges {
    return idsOfImport(this.#import(update))
  }

  /** Takes the operations that `base` has from there, where their content may be erased. */
  makeSnapshot(base?: Uint8Array): Uint8Array {
    return (base && this.#continue(base)) ?? this.#doc.export({ mode: "snapshot" })
  }

  /** Returns nothing if `base` is unreadable, or too shallow for this history's other edits. */
  #continue(base: Uint8Array): Uint8Array | undefined {
    const doc = this.#create()
    try {
      doc.import(base)
      doc.import(this.#updateSince(doc))
      const isComplete = this.ids.without(idsBefore(doc.oplogVersion())).isEmpty
      return isComplete ? doc.export({ mode: "snapshot" }) : undefined
    } catch {
      return undefined
    } finally {
      doc.free()
    }
  }

  /** What `doc` lacks. Nothing if it is empty or this history is shallow: that takes a snapshot. */
  updateFor(doc: LoroDoc): Uint8Array | undefined {
    return doc.opCount() === 0 || this.isShallow ? undefined : this.#updateSince(doc)
  }

  #updateSince(doc: LoroDoc): Uint8Array {
    const from = doc.oplogVersion()
    const update = this.#doc.export({ mode: "update", from })
    from.free()
    return update
  }

  /** Unlike `fork`, it has all operations of a detached document. */
  copyOf(original: LoroDoc): LoroDoc {
    const snapshot = original.export({ mode: "snapshot" })
    const copy = this.#create()
    copy.import(snapshot)
    return copy
  }

  /** The updates that a snapshot lacks. */
  leftOut(): Uint8Array[] {
    this.prune()
    return [...this.#leftOut.values()].map(({ update }) => update)
  }

  /** Forgets the pending updates whose dependencies have arrived. */
  prune(): void {
    if (this.#leftOut.size === 0) return
    const imported = this.ids
    for (const [key, { ids }] of this.#leftOut) {
      if (ids.without(imported).isEmpty) this.#leftOut.delete(key)
    }
  }

  /** Hands over the document, with the newest state, for editing. */
  attach(): LoroDoc {
    this.#doc.attach()
    return this.#doc
  }

  free(): void {
    this.#doc.free()
    this.#leftOut.clear()
  }

  #import(update: Uint8Array): ImportStatus {
    const status = this.#doc.import(update)
    if (status.pending) {
      this.#leftOut.set(update.join(), { update: update.slice(), ids: idsOfSpans(status.pending) })
    }
    // A detached document computes no state, but cannot begin with a shallow snapshot.
    if (status.success.size > 0 && !this.#doc.isDetached()) this.#doc.detach()
    return status
  }
}

/** The operations that an import has added, or left pending. */
export function idsOfImport({ success, pending }: ImportStatus): Ranges {
  return idsOfSpans(success).addAll(idsOfSpans(pending))
}

export function idsBefore(version: VersionVector): Ranges {
  const ids = new Ranges()
  for (const [peer, end] of version.toJSON()) ids.add(peer, 0, end)
  version.free()
  return ids
}

function idsOfSpans(spans: ImportStatus["pending"]): Ranges {
  const ids = new Ranges()
  for (const [peer, { start, end }] of spans ?? []) ids.add(peer, start, end)
  return ids
}

/** Loro throws strings. */
export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown))
}
