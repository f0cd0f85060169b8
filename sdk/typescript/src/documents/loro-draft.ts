/** The document of `editLoroDoc`. */

import type { LoroDoc } from "loro-crdt"
import type { Draft, Skip, Stored } from "./edit.js"
import { LoroHistory, toError } from "./loro-history.js"

export function loadLoroDraft(Doc: typeof LoroDoc, stored: Stored, skip: Skip): Draft<LoroDoc> {
  const history = new LoroHistory(Doc)
  try {
    if (stored.snapshot) history.load(stored.snapshot)
    for (const update of stored.updates) {
      try {
        history.add(update)
      } catch (error) {
        skip(update, toError(error))
      }
    }
  } catch (error) {
    history.free()
    throw toError(error)
  }
  const doc = history.attach()
  const from = doc.oplogVersion()
  const storedOps = doc.opCount()
  return {
    doc,
    changes() {
      doc.commit()
      return doc.opCount() > storedOps ? doc.export({ mode: "update", from }) : undefined
    },
    free() {
      from.free()
      doc.free()
    },
  }
}
