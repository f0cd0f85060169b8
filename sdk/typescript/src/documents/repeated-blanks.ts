/** Tabs that load a document at the same time each insert the node that it lacks. One has to stay. */

import type { Attributes, ContentMatch, EditorNode, NodeType } from "./editor-schema.js"

/** The indices of the removed children, from the last to the first. */
type Removed = { index: number; rest?: Removed }
type Choice = { cost: number; removed?: Removed }

/** Of two blank nodes, the one that no other client has seen goes, or else the later one. */
const UNSEEN_COST = 0.99

/**
 * The indices of the fewest blank children without which the others fit `type`, once missing nodes
 * are filled in. Each has a sibling of its type that stays. A child is a node, or the runs of a text.
 */
export function findRepeatedBlanks(
  type: NodeType,
  attributes: Attributes,
  children: EditorNode[][],
  isUnseen: (index: number) => boolean,
): Set<number> {
  // The cheapest way to each state of the automaton that matches the content of `type`.
  let choices = new Map<ContentMatch, Choice>([[type.contentMatch, { cost: 0 }]])
  for (const [index, nodes] of children.entries()) {
    const next = new Map<ContentMatch, Choice>()
    const offer = (match: ContentMatch | null | undefined, choice: Choice) => {
      if (match && choice.cost < (next.get(match)?.cost ?? Infinity)) next.set(match, choice)
    }
    const { content } = type.create(attributes, nodes)
    if (isBlank(nodes[0])) {
      const cost = isUnseen(index) ? UNSEEN_COST : 1
      for (const [match, earlier] of choices) {
        offer(match, { cost: earlier.cost + cost, removed: { index, rest: earlier.removed } })
      }
    }
    for (const [match, choice] of choices) {
      const filler = match.fillBefore(content)
      offer(filler && match.matchFragment(filler)?.matchFragment(content), choice)
    }
    choices = next
  }
  const [best] = [...choices.values()].sort((one, other) => one.cost - other.cost)
  const indices = new Set<number>()
  for (let node = best?.removed; node; node = node.rest) indices.add(node.index)
  const kept = new Set(children.map(([node], index) => !indices.has(index) && node?.type))
  return [...indices].every((index) => kept.has(children[index]?.[0]?.type)) ? indices : new Set()
}

function isBlank(node: EditorNode | undefined): boolean {
  if (!node || node.type.isText || node.type.hasRequiredAttrs()) return false
  return node.type.createAndFill()?.eq(node) ?? false
}
