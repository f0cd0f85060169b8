/** Keeps a ProseMirror editor, such as Tiptap, from deleting shared content that it cannot show. */

import { isParentOf, type Transaction, XmlElement, type XmlFragment, XmlText } from "yjs"
import { SharedLog } from "./shared-log.js"

type Attributes = Record<string, unknown>
type NodeOrMark = { attrs: Attributes }
type TextRun = { insert: string; attributes?: Record<string, Attributes> }

/** The binding adds a hash to the name of a mark that can overlap itself. */
const MARK_HASH = /--[a-zA-Z0-9+/=]{8}$/

/** The `Schema` of ProseMirror. */
export interface EditorSchema {
  /** The types of nodes, by their name. */
  nodes: Record<
    string,
    {
      contentMatch: { validEnd: boolean }
      create?(attributes: Record<string, unknown>): { attrs: Record<string, unknown> }
    }
  >
  /** Creates a node, and throws if its type is unknown or does not allow the children. */
  node(
    name: string,
    attributes: Record<string, unknown>,
    children: unknown,
  ): { attrs: Record<string, unknown> }
  /** Creates a mark, and throws if its type is unknown. */
  mark(name: string, attributes: Record<string, unknown>): { attrs: Record<string, unknown> }
  /** Creates a text node. */
  text(text: string, marks: unknown): { attrs: Record<string, unknown> }
}

/** The options of `guardSchema`. */
export interface GuardOptions {
  /**
   * By default, the editor deletes wrong nesting while the document loads, so a reload helps if
   * concurrent edits leave some. With `true`, that locks the document until you correct it, but a
   * tab with an old schema cannot delete new nesting. Without `syncYDoc`, only `true` checks nesting.
   */
  strictNesting?: boolean
}

/**
 * Destroys the document, which ends its sync, as soon as `fragment` gets content that does not fit
 * `schema`, and then calls `onMismatch`. Call it before the document has content.
 */
export function guardSchema(
  fragment: XmlFragment,
  schema: EditorSchema,
  onMismatch: (error: Error) => void,
  { strictNesting = false }: GuardOptions = {},
): void {
  const { doc } = fragment
  if (!doc) throw new TypeError("guardSchema needs a fragment of a document")
  let log: SharedLog<unknown> | undefined
  // The editor's binding deletes such content in its observer.
  doc.on("beforeObserverCalls", (transaction) => {
    if (transaction.origin instanceof SharedLog) log = transaction.origin
    if (transaction.local) return
    // Concurrent edits can also leave wrong nesting, so a reload has to get past it.
    const checksNesting = strictNesting || !!log?.loaded
    try {
      for (const type of changedTypes(fragment, transaction)) toNodes(type, schema, checksNesting)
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

/** Throws for content of another schema. Returns nothing for a node that the binding may remove. */
function toNodes(type: unknown, schema: EditorSchema, checksNesting: boolean): NodeOrMark[] {
  if (type instanceof XmlText) return type.toDelta().map((run: TextRun) => toText(run, schema))
  if (!(type instanceof XmlElement)) return []
  const children = type.toArray().flatMap((child) => toNodes(child, schema, checksNesting))
  const nodeType = schema.nodes[type.nodeName]
  // Concurrent deletions can empty a list. No version can show that.
  if (nodeType?.contentMatch.validEnd === false && children.length === 0) return []
  const attributes = type.getAttributes()
  try {
    return [requireAttributes(schema.node(type.nodeName, attributes, children), attributes)]
  } catch (error) {
    if (!nodeType?.create || checksNesting) throw error
    // `create` does not check the children, so this passes only if they were the cause.
    requireAttributes(nodeType.create(attributes), attributes)
    console.warn(`headwater: the editor deletes a ${type.nodeName} node, whose nesting is wrong`)
    return []
  }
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
