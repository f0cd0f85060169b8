// The works with the TypeScript package.

import { strictEqual } from "node:assert"
import { randomUUID } from "node:crypto"
import { Headwater } from "../../sdk/typescript/dist/index.js"
import { decide, fold, forEachAccount, serve, timed } from "./worker.mjs"

/** @typedef {import("../../sdk/typescript/dist/index.js").Stream<import("./worker.mjs").Deposit>} Account */

const client = new Headwater(process.argv[2], process.argv[3])

const BALANCE = { name: "balance", version: 1, initial: 0, fold }
const WITH_ATTRS = { ...BALANCE, attrs: (/** @type {number} */ cents) => ({ cents }) }

/**
 * A function that deposits a cent, and returns the balance.
 * @type {(stream: Account, way: string) => Promise<() => Promise<number>>}
 */
async function commandOf(stream, way) {
  const handle = () => stream.state(way === "attrs" ? WITH_ATTRS : BALANCE, { snapshots: true })
  const kept = way === "new" ? undefined : handle()
  await kept?.load()
  return async () => (await (kept ?? handle()).update(decide)).state
}

await serve({
  async commands({ bucket, streams, events, way, writers }) {
    const commands = new Map()
    await forEachAccount(streams, async (id) => {
      commands.set(id, await commandOf(client.bucket(bucket).stream(id), way))
    })
    /** @param {string} id */
    const deposit = async (id) => strictEqual(await commands.get(id)(), events)
    return forEachAccount(streams, deposit, writers)
  },

  async command({ bucket, account, events }) {
    const command = await commandOf(client.bucket(bucket).stream(`account-${account}`), "new")
    return timed(async () => strictEqual(await command(), events))
  },

  async concurrent({ bucket, updates, way }) {
    const command = await commandOf(client.bucket(bucket).stream("account-0"), way)
    return timed(async () => {
      const balances = await Promise.all(Array.from({ length: updates }, command))
      strictEqual(new Set(balances).size, updates)
    })
  },

  /** Returns processor seconds. */
  async large({ bucket, entries, immutable, way, updates }) {
    const stream = await client.bucket(bucket).stream(randomUUID()).create()
    const items = Array.from({ length: entries }, (_, no) => [
      `item-${no}`,
      { no, title: "An item" },
    ])
    await stream.append([{ items: Object.fromEntries(items) }])
    const handle = stream.state({
      name: "shop",
      version: 1,
      immutable,
      initial: { visits: 0 },
      fold: (state, event) => Object.assign({}, state, event),
    })
    const states = handle.follow()
    await states.next()
    const before = process.cpuUsage()
    for (let visits = 1; visits <= updates; visits++) {
      if (way === "update") await handle.update((state) => [{ visits: state.visits + 1 }])
      else await stream.append([{ visits }]).then(() => states.next())
    }
    const { user, system } = process.cpuUsage(before)
    await states.return()
    strictEqual((await handle.load()).state.visits, updates)
    return (user + system) / 1e6
  },

  work: ({ bucket, streams, concurrency }) =>
    timed(async () => {
      const done = new AbortController()
      const seen = new Set()
      /** @param {{ id: string }} batch */
      const handler = ({ id }) => seen.add(id).size === streams && done.abort()
      const options = { concurrency, signal: done.signal }
      await client.bucket(bucket).subscription("jobs").work(handler, options)
    }),

  rebuild: ({ bucket, events, times }) =>
    timed(async () => {
      let cents = 0
      for await (const { messages } of client.bucket(bucket).follow({ times })) {
        cents = /** @type {import("./worker.mjs").Deposit[]} */ (messages).reduce(fold, cents)
        if (cents >= events) break
      }
      strictEqual(cents, events)
    }),
})
