// Live lists: the change feed with a filter.

import assert from "node:assert/strict"
import { until } from "./context.mjs"
import { buffered, through } from "./proxy.mjs"

// Each character that a query has to encode must arrive as it is.
const ADA = "ada+é&b=c"
const FILTER = { attr: `for=${ADA}`, prefix: "task-" }

/** The attributes of each stream, as a screen would show them after these changes. */
function rowsOf(items) {
  let rows = {}
  for (const { complete, streams, unmatched, deleted } of items) {
    rows = { ...(complete ? {} : rows), ...streams }
    for (const id of [...unmatched, ...deleted]) delete rows[id]
  }
  return rows
}

async function openList({ client, bucket, stream, direct }) {
  const assign = async (id, user) => direct("PUT", `${await stream(id)}/attrs`, { for: user })
  await Promise.all([assign("task-1", ADA), assign("task-2", "bob"), assign("other", ADA)])
  const list = (await client())("changes_by_attr", { bucket, ...FILTER })
  async function shows(...ids) {
    const shown = () => Object.keys(rowsOf(list.items)).sort().join()
    await until(() => list.isDone() || (list.items.length > 0 && shown() === ids.join()))
    if (list.isDone()) await list
    assert.deepEqual(rowsOf(list.items), Object.fromEntries(ids.map((id) => [id, { for: ADA }])))
  }
  await shows("task-1")
  return { list, assign, shows }
}

async function keepsItsRows(context) {
  const { list, assign, shows } = await openList(context)
  const first = { "task-1": { for: ADA } }
  assert.deepEqual(list.items[0], { complete: true, streams: first, unmatched: [], deleted: [] })
  await assign("task-2", ADA)
  await shows("task-1", "task-2")
  await assign("task-1", "bob")
  await shows("task-2")
  await context.direct("DELETE", `/${context.bucket}/task-2`)
  await shows()
  const all = (member) => [...new Set(list.items.flatMap((changes) => changes[member]))]
  assert.deepEqual([all("unmatched"), all("deleted")], [["task-1"], ["task-2"]])
}

/** Removes the member `attr`, which a server that ignores the filter does not send. */
const withoutFilter = through(async function* (chunks) {
  for await (const chunk of chunks) yield String(chunk).replace('"attr":', '"else":')
})

export default {
  "a filtered feed keeps the rows that leave apart from deleted streams": keepsItsRows,

  async "a filtered feed long-polls behind a proxy that buffers"(context) {
    context.proxy.always(/./, buffered)
    await keepsItsRows(context)
  },

  async "a filtered feed drops a row that has left before a kill -9"(context) {
    const { proxy, server } = context
    const { assign, shows } = await openList(context)
    proxy.rule = () => proxy.whenDown
    proxy.disconnect()
    await assign("task-1", "bob")
    await assign("task-3", ADA)
    await server.crash()
    proxy.rule = () => undefined
    await shows("task-3")
  },

  async "a filtered feed fails if the server does not repeat the filter"(context) {
    const { client, proxy, bucket, stream } = context
    await stream("task-1")
    proxy.always(/\/-\/changes/, withoutFilter)
    const list = (await client())("changes_by_attr", { bucket, ...FILTER })
    await assert.rejects(list, (error) => /filter/.test(error.detail ?? error.message))
    assert.deepEqual(list.items, [])
  },

  async "a filtered feed fails if a later response does not repeat the filter"(context) {
    const { list, assign } = await openList(context)
    context.proxy.always(/\/-\/changes/, withoutFilter)
    context.proxy.disconnect()
    await assign("task-1", "bob")
    await assert.rejects(list, (error) => /filter/.test(error.detail ?? error.message))
  },
}
