// The transactions of a recording as updates of Loro documents.

import { LoroDoc } from "loro-crdt"

/** One update for each transaction, in the recorded order. For one or two authors. */
export function updatesOf({ txns }) {
  const authors = [0, 1].map(() => ({ doc: new LoroDoc(), written: [], imported: 0 }))
  for (const [agent, { doc }] of authors.entries()) doc.setPeerId(BigInt(agent + 1))
  const seen = txns[0].parents && whatWasSeen(txns)
  return txns.map(({ agent = 0, patches }, number) => {
    const [author, count] = [authors[agent], seen?.[number][1 - agent] ?? 0]
    const unseen = authors[1 - agent].written.slice(author.imported, count)
    if (unseen.length > 0) author.doc.importBatch(unseen)
    author.imported = count
    author.written.push(edit(author.doc, patches))
    return author.written.at(-1)
  })
}

/** For each transaction, how many transactions of each agent its author had seen. */
export function whatWasSeen(txns) {
  const after = []
  const before = txns.map(({ parents, agent }) => {
    const seen = [0, 1].map((a) => Math.max(0, ...parents.map((parent) => after[parent][a])))
    after.push(seen.map((count, a) => (a === agent ? count + 1 : count)))
    return seen
  })
  return before
}

/** Applies one transaction, and returns its update. */
export function edit(doc, patches) {
  const from = doc.version()
  const text = textOf(doc)
  for (const [at, deleted, inserted] of patches) {
    // Loro counts UTF-16 units here, the recording counts code points.
    const start = text.convertPos(at, "unicode", "utf16")
    const end = text.convertPos(at + deleted, "unicode", "utf16")
    if (end > start) text.delete(start, end - start)
    if (inserted) text.insert(start, inserted)
  }
  doc.commit()
  return doc.export({ mode: "update", from })
}

export function textOf(doc) {
  return doc.getText("text")
}
