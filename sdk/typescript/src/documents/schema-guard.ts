/** Keeps a ProseMirror editor, such as Tiptap, from deleting shared content that it cannot show. */

import { type Doc, isParentOf, type Transaction, XmlElement, XmlFragment, XmlText } from "yjs"
import type { EditorNode, Schema } from "./editor-schema.js"
import { type Fillers, nodesOf, SchemaCheck } from "./schema-check.js"
import { SharedLog } from "./shared-log.js"

/** The origin of the transactions that insert or remove empty nodes. They are no edits of the user. */
export const FILLING = Symbol("guardSchema")

/** The guard must not see a state of these documents that later stored updates have corrected. */
export const guardedDocs = new WeakSet<Doc>()

/** The `Schema` of ProseMirror. */
export interface EditorSchema {
  /** The types of nodes, by their name. */
  nodes: object
  /** The type of the document's root. */
  topNodeType: object
}

/**
 * Destroys the document, which ends its sync, as soon as `fragment` gets content that does not fit
 * `schema`, and then calls `onMismatch`. If the content only lacks nodes when the document loads,
 * the guard inserts empty ones instead, and it removes empty ones that are repeated. Call it before
 * the document has content.
 */
export function guardSchema(
  fragment: XmlFragment,
  schema: EditorSchema,
  onMismatch: (error: Error) => void,
): void {
  const { doc } = fragment
  if (!doc) throw new TypeError("guardSchema needs a fragment of a document")
  guardedDocs.add(doc)
  let log: SharedLog<unknown> | undefined
  let hasReceivedContent = false
  const filled = new WeakSet<XmlFragment>()
  // The editor's binding deletes such content in its observer.
  doc.on("beforeObserverCalls", (transaction) => {
    if (transaction.origin instanceof SharedLog) log = transaction.origin
    if (transaction.local) return
    // If open editors also filled, two versions could answer each other's nodes without end.
    const isLoading = log ? !log.loaded : !hasReceivedContent
    hasReceivedContent ||= fragment.length > 0
    const check = new SchemaCheck(fragment, schema as Schema, {
      mayFill: isLoading,
      // Another tab may have filled the same parent at the same time.
      mayRemoveFrom: (parent) => isLoading || filled.has(parent),
      // A log sends its repairs only once it has loaded.
      isUnseen: ({ _item: item }) =>
        item?.id.client === doc.clientID && (isLoading || Boolean(log?.isReadOnly)),
    })
    try {
      for (const parent of changedParents(fragment, transaction)) check.check(parent)
    } catch (cause) {
      // The closed log may still have to send content that the binding is about to delete.
      doc.gc = false
      doc.destroy()
      const error = new Error("This editor cannot show the document. Reload the page.", { cause })
      queueMicrotask(() => onMismatch(error))
      return
    }
    if (check.fillers.size + check.surplus.size === 0) return
    for (const parent of check.fillers.keys()) filled.add(parent)
    doc.transact(() => {
      check.fillers.forEach(insertFillers)
      check.surplus.forEach(remove)
    }, FILLING)
  })
}

function remove(element: XmlElement) {
  const parent = element.parent as XmlFragment
  // The element has gone already if its parent was surplus too.
  if (!element._item?.deleted) parent.delete(parent.toArray().indexOf(element))
}

/** For a text, it returns the element, whose type says which marks the text may have. */
function changedParents(fragment: XmlFragment, { changed }: Transaction): XmlFragment[] {
  const types = [...changed.keys()]
  if (types.some((type) => Object.is(type, fragment))) return [fragment]
  return types
    .filter(({ _item: item }) => !item?.deleted && isParentOf(fragment, item))
    .map((type): unknown => (type instanceof XmlText ? type.parent : type))
    .filter((type) => type instanceof XmlFragment)
}

function insertFillers(fillers: Fillers, parent: XmlFragment) {
  // From the end, so that each index still counts only the stored children.
  for (const [index, nodes] of [...fillers.entries()].reverse()) {
    if (nodes.length > 0) parent.insert(index, nodes.map(toElement))
  }
}

function toElement({ type, attrs, content }: EditorNode): XmlElement {
  const element = new XmlElement(type.name)
  for (const [name, value] of Object.entries(attrs)) {
    if (value !== null) element.setAttribute(name, value as string)
  }
  element.insert(0, nodesOf(content).map(toElement))
  return element
}
