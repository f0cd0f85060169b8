/** Keeps a ProseMirror editor, such as Tiptap, from deleting shared content that it cannot show. */

import { isParentOf, type Transaction, XmlElement, type XmlFragment, XmlText } from "yjs"

type Attributes = Record<string, unknown>
type NodeOrMark = { attrs: Attributes }
type TextRun = { insert: string; attributes?: Record<string, Attributes> }

/** The binding adds a hash to the name of a mark that can overlap itself. */
const MARK_HASH = /--[a-zA-Z0-9+/=]{8}$/

/** The `Schema` of ProseMirror. */
export interface EditorSchema {
  nodes: Record<string, { contentMatch: { validEnd: boolean } }>
  node(name: string, attributes: Attributes, children: unknown): NodeOrMark
  mark(name: string, attributes: Attributes): NodeOrMark
  text(text: string, marks: unknown): NodeOrMark
}

/**
 * Destroys the document, which ends its sync, as soon as `fragment` gets content that does not fit
 * `schema`, and then calls `onMismatch`. Call it before the document has content.
 */
export function guardSchema(
  fragment: XmlFragment,
  schema: EditorSchema,
  onMismatch: (error: Error) => void,
): void {
  const { doc } = fragment
  if (!doc) throw new TypeError("guardSchema needs a fragment of a document")
  // The editor's binding deletes such content in its observer.
  doc.on("beforeObserverCalls", (transaction) => {
    if (transaction.local) return
    try {
      for (const type of changedTypes(fragment, transaction)) toNodes(type, schema)
    } catch (cause) {
      // The closed log may still have to send content that the binding is about to delete.
      doc.gc = false
      doc.destroy()
      const error = new Error("This editor cannot show the document. Reload the page.", { cause })
      queueMicrotask(() => onMismatch(error))
    }
  })
}

/** For a text, it returns the element, whose type says which marks the text may have. */
function changedTypes(fragment: XmlFragment, { changed }: Transaction): unknown[] {
  const types = [...changed.keys()]
  if (types.some((type) => Object.is(type, fragment))) return fragment.toArray()
  return types
    .filter(({ _item: item }) => !item?.deleted && isParentOf(fragment, item))
    .map((type) => (type instanceof XmlText ? type.parent : type))
}

/** Throws if the editor would lose something. */
function toNodes(type: unknown, schema: EditorSchema): NodeOrMark[] {
  if (type instanceof XmlText) return type.toDelta().map((run: TextRun) => toText(run, schema))
  if (!(type instanceof XmlElement)) return []
  const children = type.toArray().flatMap((child) => toNodes(child, schema))
  // Concurrent deletions can empty a list. No version can show that, and the binding may remove it.
  const needsChildren = schema.nodes[type.nodeName]?.contentMatch.validEnd === false
  if (needsChildren && children.length === 0) return []
  const attributes = type.getAttributes()
  return [requireAttributes(schema.node(type.nodeName, attributes, children), attributes)]
}

function toText({ insert, attributes = {} }: TextRun, schema: EditorSchema): NodeOrMark {
  const marks = Object.entries(attributes).map(([name, ofMark]) =>
    requireAttributes(schema.mark(name.replace(MARK_HASH, ""), ofMark), ofMark),
  )
  return schema.text(insert, marks)
}

/** ProseMirror ignores an unknown attribute, and the next edit would remove it. */
function requireAttributes(built: NodeOrMark, stored: Attributes): NodeOrMark {
  for (const [name, value] of Object.entries(stored)) {
    if (value != null && !(name in built.attrs)) throw new RangeError(`Unknown attribute: ${name}`)
  }
  return built
}
