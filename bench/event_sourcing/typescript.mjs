// The works with the TypeScript package.

import { strictEqual } from "node:assert"
import { Headwater } from "../../sdk/typescript/dist/index.js"
import { decide, fold, forEachAccount, serve, timed } from "./worker.mjs"

/** @typedef {import("../../sdk/typescript/dist/index.js").Stream<import("./worker.mjs").Deposit>} Account */

const client = new Headwater(process.argv[2])

/** @param {Account} stream */
const handleOf = (stream) => stream.state({ version: 1, initial: 0, fold }, { snapshots: true })

/**
 * A function that deposits a cent, and returns the balance.
 * @type {(stream: Account, way: string) => Promise<() => Promise<number>>}
 */
async function commandOf(stream, way) {
  if (way === "update") return () => update(stream)
  const kept = way === "kept" ? handleOf(stream) : undefined
  await kept?.load()
  return async () => (await (kept ?? handleOf(stream)).update(decide)).state
}

/** @param {Account} stream */
async function update(stream) {
  let before = 0
  const stored = await stream.update({
    initial: 0,
    fold,
    decide(cents) {
      before = cents
      return decide()
    },
  })
  return stored.reduce(fold, before)
}

await serve({
  async commands({ bucket, streams, events, way }) {
    const commands = new Map()
    await forEachAccount(streams, async (id) => {
      commands.set(id, await commandOf(client.bucket(bucket).stream(id), way))
    })
    return forEachAccount(streams, async (id) => strictEqual(await commands.get(id)(), events))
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

  rebuild: ({ bucket, events }) =>
    timed(async () => {
      let cents = 0
      for await (const { messages } of client.bucket(bucket).follow()) {
        cents = /** @type {import("./worker.mjs").Deposit[]} */ (messages).reduce(fold, cents)
        if (cents >= events) break
      }
      strictEqual(cents, events)
    }),
})
