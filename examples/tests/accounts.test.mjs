import assert from "node:assert/strict"
import { join } from "node:path"
import { test } from "node:test"
import { build } from "esbuild"
import { Headwater } from "headwater-client"
import { startServer } from "../../tests/support/server.mjs"

const outfile = join(import.meta.dirname, "../dist/accounts.js")
await build({ entryPoints: [join(import.meta.dirname, "../orders/accounts.ts")], outfile })
const { openAccounts } = await import(outfile)

test("a transfer moves what the payer has, once for each key", async (t) => {
  const server = await startServer(process.env.HEADWATER_BINARY, ["serve", "--bucket", "bank"])
  t.after(() => server.stop())
  const { account, transfer } = openAccounts(new Headwater(server.url).bucket("bank"))
  await account("ada").update(() => [100])
  await Promise.all(["a", "a", "b", "c"].map((key) => transfer("ada", "shop", 40, key)))
  assert.equal((await account("ada").load()).state, 20)
  assert.equal((await account("shop").load()).state, 80)
})
