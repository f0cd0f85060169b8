// A StreamDB with two collections, for Node and for a page.

import { createStateSchema } from "@durable-streams/state"
import { createStreamDB } from "@durable-streams/state/db"

const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } }
export const state = createStateSchema({
  users: { schema, type: "user", primaryKey: "id" },
  todos: { schema, type: "todo", primaryKey: "id" },
})

/** All rows, in the order of their last changes. */
export function rowsOf(db) {
  const isData = ([name]) => !/^[$_]/.test(name)
  return Object.entries(db.collections)
    .flatMap(([name, collection]) => collection.toArray.map((row) => ({ name, ...row })))
    .sort((a, b) => a._seq - b._seq)
    .map((row) => Object.fromEntries(Object.entries(row).filter(isData)))
}

export async function openReader({ url, headers, live, fetch }) {
  const streamOptions = { url, headers, fetch, contentType: "application/json", warnOnHttp: false }
  const db = createStreamDB({ streamOptions, state, live })
  await db.preload()
  return { rows: () => rowsOf(db), offset: () => db.offset, close: () => db.close() }
}
