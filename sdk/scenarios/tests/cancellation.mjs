// The waits of these scenarios would last an hour, so a wait that ignores its cancellation fails.

import assert from "node:assert/strict"
import { range, receives, sleep, until } from "./context.mjs"
import { hang, heldUntil, refuse } from "./proxy.mjs"

const PATIENT = { timeout_ms: 3_600_000, retry_for_ms: 3_600_000 }
const GUARD_MS = 40_000

async function ends(call) {
  await sleep(100)
  assert.equal(call.isDone(), false)
  const start = Date.now()
  await call.cancel()
  assert.ok(Date.now() - start < GUARD_MS)
}

const WAITS = { "a response": hang, "a retry": refuse(503, { "retry-after": "50" }) }

const forEachWait = ["append", "read", "follow"].flatMap((op) => [
  ...Object.entries(WAITS).map(([name, fault]) => [
    `${op} ends while it waits for ${name}`,
    async ({ client, proxy, stream }) => {
      proxy.always(/./, fault)
      const call = (await client(PATIENT))(op, { path: await stream(), messages: [1] })
      await until(() => proxy.requests.length > 0)
      await ends(call)
    },
  ]),
  [
    `${op} ends while it waits for a token`,
    async ({ client, stream, tokenEndpoint }) => {
      const endpoint = await tokenEndpoint(hang)
      const options = { ...PATIENT, token_url: endpoint.token_url }
      const call = (await client(options))(op, { path: await stream(), messages: [1] })
      await until(() => endpoint.calls > 0)
      await ends(call)
    },
  ],
])

export default {
  ...Object.fromEntries(forEachWait),

  async "the connection stays for other followers, and closes with the last"(context) {
    const { client, proxy, streams, append, isStreaming } = context
    const [call, paths] = [await client(PATIENT), await streams(2)]
    const [first, second] = paths.map((path) => call("follow", { path }))
    await isStreaming()
    await ends(first)
    for (const path of paths) await append(path, 1)
    await receives(second, [1])
    await ends(second)
    await until(() => proxy.requests.every(({ isOpen }) => !isOpen))
  },

  async "the other appends of a shared request are stored"(context) {
    const { client, proxy, stall, stream, streams, stored } = context
    const [call, paths] = [await client(PATIENT), await streams(20)]
    await stall(call, await stream())
    let hasCancelled = false
    const hold = heldUntil(() => hasCancelled)
    proxy.always(/^POST/, hold)
    const appends = paths.map((path) => call("append", { path, messages: [1] }))
    await until(() => proxy.matching(/\/-\/append/).length > 0)
    const isCancelled = (index) => index % 2 === 0
    for (const index of range(20).filter(isCancelled)) await appends[index].cancel()
    hasCancelled = true
    for (const index of range(20).filter((index) => !isCancelled(index))) {
      await appends[index]
      assert.deepEqual(await stored(paths[index]), [1])
    }
  },
}
