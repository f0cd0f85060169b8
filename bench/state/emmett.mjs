// The works with Emmett. A bucket is a database.

import { strictEqual } from "node:assert"
import { CommandHandler } from "@event-driven-io/emmett"
import { getPostgreSQLEventStore } from "@event-driven-io/emmett-postgresql"
import pg from "pg"
import { decide, fold, forEachAccount, serve, timed } from "./worker.mjs"

const PAGE =
  "SELECT * FROM emt_messages WHERE global_position > $1 ORDER BY global_position LIMIT 1000"

const url = process.argv[2]
const handle = CommandHandler({ evolve: fold, initialState: () => 0 })
/** @type {ReturnType<typeof getPostgreSQLEventStore>} That of the newest database. */
let store

/** @type {(database: string, work: (client: pg.Client) => Promise<unknown>) => Promise<number>} */
async function timedWithClient(database, work) {
  const client = new pg.Client(`${url}/${database}`)
  await client.connect()
  return timed(() => work(client)).finally(() => client.end())
}

await serve({
  async fill({ bucket, streams, events }) {
    await store?.close()
    await timedWithClient("postgres", (client) => client.query(`CREATE DATABASE ${bucket}`))
    store = getPostgreSQLEventStore(`${url}/${bucket}`)
    await store.schema.migrate()
    const deposits = Array.from({ length: events }, decide).flat()
    return forEachAccount(streams, (id) => store.appendToStream(id, deposits))
  },

  commands: ({ streams, events }) =>
    forEachAccount(streams, async (id) => {
      strictEqual((await handle(store, id, decide)).newState, events)
    }),

  index: ({ bucket }) =>
    timedWithClient(bucket, (client) =>
      client.query("CREATE INDEX ON emt_messages (global_position); ANALYZE"),
    ),

  // Emmett's consumer pauses between its pages, so this reads its table.
  rebuild: ({ bucket, events }) =>
    timedWithClient(bucket, async (client) => {
      let cents = 0
      for (let after = 0; cents < events; ) {
        const { rows } = await client.query(PAGE, [after])
        for (const row of rows) cents += row.message_data.cents
        after = rows.at(-1).global_position
      }
      strictEqual(cents, events)
    }),
})
