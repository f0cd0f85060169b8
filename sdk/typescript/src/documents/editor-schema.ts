/** The parts of ProseMirror's model that `guardSchema` uses, so that it need not import them. */

export type Attributes = Record<string, unknown>

export interface EditorNode {
  type: NodeType
  attrs: Attributes
  content: Content
  sameMarkup(other: EditorNode): boolean
  eq(other: EditorNode): boolean
}

/** A `Fragment`: the children of a node. */
export interface Content {
  forEach(visit: (node: EditorNode) => void): void
}

export interface ContentMatch {
  validEnd: boolean
  matchFragment(content: Content): ContentMatch | null
  fillBefore(after: Content, toEnd?: boolean): Content | null
}

export interface NodeType {
  name: string
  isText: boolean
  contentMatch: ContentMatch
  hasRequiredAttrs(): boolean
  /** Does not check the children. */
  create(attributes?: Attributes, children?: EditorNode[]): EditorNode
  /** The node with default attributes, and only the children that it requires. */
  createAndFill(): EditorNode | null
}

export interface Schema {
  nodes: Record<string, NodeType>
  topNodeType: { name: string }
  /** Throws if the type is unknown, or does not allow the children. */
  node(name: string, attributes: Attributes, children: EditorNode[]): EditorNode
  mark(name: string, attributes: Attributes): { attrs: Attributes }
  text(text: string, marks: unknown): EditorNode
}
