import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { join } from "node:path"
import { after, test } from "node:test"
import { build } from "esbuild"
import { Headwater } from "headwater-client"
import { startServer } from "../../tests/support/server.mjs"

async function importExample(name) {
  const outfile = join(import.meta.dirname, `../dist/${name}.js`)
  await build({ entryPoints: [join(import.meta.dirname, `../orders/${name}.ts`)], outfile })
  return import(outfile)
}

const { openAccounts, Refusal } = await importExample("accounts")
const { place } = await importExample("orders")
const server = await startServer(process.env.HEADWATER_BINARY, ["serve"])
after(() => server.stop())
const newBucket = () => new Headwater(server.url).bucket(randomUUID()).create()

async function openBank() {
  const bucket = await newBucket()
  const { account, transfer } = openAccounts(bucket)
  await account("ada").update(() => [100])
  await account("shop").update(() => [0])
  const balances = () =>
    Promise.all(["ada", "shop"].map(async (id) => (await account(id).load()).state))
  return { bucket, transfer, balances }
}

async function streamsOf(bucket) {
  const ids = []
  for await (const { id } of bucket.list()) ids.push(id)
  return ids
}

test("a transfer moves what the payer has, once for each key", async () => {
  const { transfer, balances } = await openBank()
  const outcomeOf = (key) =>
    transfer("ada", "shop", 40, key).then(
      ({ duplicate }) => (duplicate ? "duplicate" : "moved"),
      (error) => error.message,
    )
  const outcomes = await Promise.all(["a", "a", "b", "c"].map(outcomeOf))
  assert.deepEqual(outcomes, ["moved", "duplicate", "moved", "The balance is too low."])
  assert.equal(await outcomeOf("b"), "duplicate")
  assert.deepEqual(await balances(), [20, 80])
})

test("a transfer refuses a wrong amount or account, and stores nothing", async () => {
  const { bucket, transfer, balances } = await openBank()
  await bucket.stream("order-1").create()
  for (const cents of [-40, 0, 0.5, NaN, Infinity, 2 ** 53, "40", [40], null]) {
    await assert.rejects(transfer("shop", "ada", cents, "key"), Refusal)
    await assert.rejects(transfer("ada", "shop", cents, "key"), Refusal)
  }
  for (const to of ["shpo", "order-1", "ada", ["ada"], "a/../shop", "x".repeat(200)]) {
    await assert.rejects(transfer("ada", to, 40, "key"), Refusal)
  }
  await assert.rejects(transfer("nobody", "shop", 40, "key"), Refusal)
  assert.deepEqual(await balances(), [100, 0])
  assert.deepEqual(await streamsOf(bucket), ["account-ada", "account-shop", "order-1"])
})

test("an order with a value that a projection cannot process is refused", async () => {
  const bucket = await newBucket()
  const order = bucket.stream("order-1")
  for (const cents of [-1, 0, 0.5, NaN, 1e20, "1"]) {
    await assert.rejects(place(order, "Lamp", cents), RangeError)
  }
  for (const item of ["", "x".repeat(201), "\ud800", ["Lamp"]]) {
    await assert.rejects(place(order, item, 1), RangeError)
  }
  assert.deepEqual(await streamsOf(bucket), [])
  await place(order, "Lamp 💡", 1)
  assert.deepEqual(await streamsOf(bucket), ["order-1"])
})
