/** Converts shared content as an editor's binding does, to find what the binding would delete. */

import { XmlElement, type XmlFragment, XmlText } from "yjs"
import type { Attributes, Content, EditorNode, NodeType, Schema } from "./editor-schema.js"
import { findRepeatedBlanks } from "./repeated-blanks.js"

type TextRun = { insert: string; attributes?: Record<string, Attributes> }

/** The empty nodes that a parent lacks before each of its children, and after the last one. */
export type Fillers = EditorNode[][]

/** What the check may change, so that content fits the schema. */
export interface Repairs {
  mayFill: boolean
  /** Whether repeated blank nodes may be removed from this parent. */
  mayRemoveFrom(parent: XmlFragment): boolean
  /** Whether only this client has the node, so that nobody else can be typing in it. */
  isUnseen(node: XmlElement): boolean
}

/** The binding adds a hash to the name of a mark that can overlap itself. */
const MARK_HASH = /--[a-zA-Z0-9+/=]{8}$/

export class SchemaCheck {
  /** What has to be inserted so that the checked content fits the schema. */
  readonly fillers = new Map<XmlFragment, Fillers>()
  /** The repeated blank nodes that have to be removed for that. */
  readonly surplus = new Set<XmlElement>()
  readonly #root: XmlFragment
  readonly #schema: Schema
  readonly #repairs: Repairs

  constructor(root: XmlFragment, schema: Schema, repairs: Repairs) {
    this.#root = root
    this.#schema = schema
    this.#repairs = repairs
  }

  /** Throws unless the editor can show `parent`, which is the root or an element in it. */
  check(parent: XmlFragment): void {
    const isRemoved = this.#toNodes(parent).length === 0
    if (isRemoved && parent !== this.#root) this.check(parent.parent as XmlFragment)
  }

  /** Returns nothing for a blank node that the binding may remove. */
  #toNodes(parent: XmlFragment): EditorNode[] {
    const isElement = parent instanceof XmlElement && parent !== this.#root
    const name = isElement ? parent.nodeName : this.#schema.topNodeType.name
    const attributes = isElement ? parent.getAttributes() : {}
    const type = this.#schema.nodes[name]
    if (!type) throw new RangeError(`Unknown node type: ${name}`)
    const childless = requireAttributes(type.create(attributes), attributes)
    const children = parent.toArray().map((child) => {
      if (child instanceof XmlText) return child.toDelta().map((run: TextRun) => this.#toText(run))
      return child instanceof XmlElement ? this.#toNodes(child) : []
    })
    const isEmpty = children.every((nodes) => nodes.length === 0)
    if (isEmpty && !isElement) return []
    try {
      return [this.#schema.node(name, attributes, children.flat())]
    } catch (error) {
      const repaired =
        this.#fill(parent, type, attributes, children) ??
        this.#removeRepeated(parent, type, attributes, children)
      if (repaired) return [this.#schema.node(name, attributes, repaired)]
      // Concurrent deletions can empty a list. Nothing is lost with it, unless it has attributes.
      if (isEmpty && !type.hasRequiredAttrs() && childless.sameMarkup(type.create())) return []
      throw error
    }
  }

  /** Returns the valid children, or nothing. */
  #fill(parent: XmlFragment, type: NodeType, attributes: Attributes, children: EditorNode[][]) {
    const fillers = this.#repairs.mayFill && findFillers(type, attributes, children)
    if (!fillers) return undefined
    this.fillers.set(parent, fillers)
    return fillers.flatMap((nodes, index) => [...nodes, ...(children[index] ?? [])])
  }

  /** Returns the remaining children, or nothing if no blank ones are repeated. */
  #removeRepeated(
    parent: XmlFragment,
    type: NodeType,
    attributes: Attributes,
    children: EditorNode[][],
  ) {
    if (!this.#repairs.mayRemoveFrom(parent)) return undefined
    // Only elements are blank.
    const stored = parent.toArray() as XmlElement[]
    const isUnseen = (index: number) => this.#repairs.isUnseen(stored[index] as XmlElement)
    const indices = findRepeatedBlanks(type, attributes, children, isUnseen)
    if (indices.size === 0) return undefined
    for (const index of indices) this.surplus.add(stored[index] as XmlElement)
    const remaining = children.map((nodes, index) => (indices.has(index) ? [] : nodes))
    return this.#fill(parent, type, attributes, remaining) ?? remaining.flat()
  }

  #toText({ insert, attributes = {} }: TextRun): EditorNode {
    const marks = Object.entries(attributes).map(([name, ofMark]) =>
      requireAttributes(this.#schema.mark(name.replace(MARK_HASH, ""), ofMark), ofMark),
    )
    return this.#schema.text(insert, marks)
  }
}

/** Returns nothing if no empty nodes make the children valid. */
function findFillers(
  type: NodeType,
  attributes: Attributes,
  children: EditorNode[][],
): Fillers | undefined {
  const fillers: Fillers = []
  let match = type.contentMatch
  for (const nodes of [...children, []]) {
    const { content } = type.create(attributes, nodes)
    const filler = match.fillBefore(content, fillers.length === children.length)
    const next = filler && match.matchFragment(filler)?.matchFragment(content)
    if (!next) return undefined
    fillers.push(nodesOf(filler))
    match = next
  }
  return fillers
}

export function nodesOf(content: Content): EditorNode[] {
  const nodes: EditorNode[] = []
  content.forEach((node) => void nodes.push(node))
  return nodes
}

/** ProseMirror ignores an unknown attribute, and the next edit would remove it. */
function requireAttributes<Built extends { attrs: Attributes }>(built: Built, stored: Attributes) {
  for (const [name, value] of Object.entries(stored)) {
    if (value != null && !(name in built.attrs)) throw new RangeError(`Unknown attribute: ${name}`)
  }
  return built
}
