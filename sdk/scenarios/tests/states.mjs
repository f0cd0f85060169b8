// State handles: idempotency keys, stored snapshots, and retention rules.

import assert from "node:assert/strict"
import { afterServer, drop, refuse } from "./proxy.mjs"

const RULE = { "stream-retention": "max-messages=2" }
const START = "0".repeat(20)

/** A command with a key, which `decide` refuses once the stream has `limit` events. */
const book = (call, path, limit) =>
  call("state_update_all", { paths: [path], events: [["seat"]], key: "request-1", limit })

async function snapshotOffset({ direct }, path) {
  return (await direct("HEAD", path)).headers.get("stream-snapshot-offset")
}

/** The events 1 and 2, a snapshot with this label that says otherwise, and the event 3. */
async function withSnapshot({ stream, append, direct }, label) {
  const path = await stream()
  const offset = (await append(path, 1, 2)).headers.get("stream-next-offset")
  const headers = { "content-type": `application/json; ${label}` }
  await direct("PUT", `${path}/snapshot/${offset}`, ["snapshot"], headers)
  await append(path, 3)
  return { path, discard: () => direct("PUT", `${path}/retention/${offset}`) }
}

const load = async ({ client }, path) => (await client())("state_update", { path, messages: [] })

export default {
  async "a repeated update returns the events of the first time"({ client, stream, stored }) {
    const [call, path] = [await client(), await stream()]
    assert.equal((await book(call, path)).duplicate, false)
    for (const limit of [undefined, 1]) {
      const { duplicate, events } = await book(call, path, limit)
      assert.deepEqual([duplicate, events], [true, [["seat"]]])
    }
    assert.deepEqual(await stored(path), ["seat"])
  },

  async "an update returns its events if its response is lost"({ client, proxy, stream }) {
    const [call, path] = [await client(), await stream()]
    proxy.inject(/^POST/, afterServer(drop))
    assert.deepEqual((await book(call, path)).events, [["seat"]])
  },

  async "a refused command fails if the lookup of its key does"({ client, proxy, stream }) {
    const [call, path] = [await client(), await stream()]
    await book(call, path)
    const isLookup = ({ url, headers }) => url.includes("/producers") || headers["producer-id"]
    proxy.rule = (request) => (isLookup(request) ? refuse(405) : undefined)
    await assert.rejects(book(call, path, 1), /may be a duplicate/)
  },

  async "a credential that may only read gets the plain refusal of a command"(context) {
    const call = await context.client({
      token: (await context.key(`${context.bucket}:read`)).token,
    })
    const { duplicate, events } = await book(call, await context.stream(), 0)
    assert.deepEqual([duplicate, events], [false, [[]]])
  },

  async "a snapshot without a name is used once the history is discarded"(context) {
    const { path, discard } = await withSnapshot(context, "state-version=1")
    assert.deepEqual(await load(context, path), [1, 2, 3])
    await discard()
    assert.deepEqual(await load(context, path), ["snapshot", 3])
  },

  async "the snapshot of another state is never used"(context) {
    const { path, discard } = await withSnapshot(context, "state-version=1; state-name=other")
    assert.deepEqual(await load(context, path), [1, 2, 3])
    await discard()
    await assert.rejects(load(context, path), { code: "OFFSET_TRIMMED" })
  },

  async "a handle protects its events from a retention rule, once"(context) {
    const [call, path] = [await context.client(), await context.stream(undefined, RULE)]
    await call("state_update", { path, messages: [] })
    assert.equal(await snapshotOffset(context, path), null)
    for (const event of [1, 2, 3]) await call("state_update", { path, messages: [event] })
    assert.equal(await snapshotOffset(context, path), START)
    const writes = context.proxy.matching(/^(PUT|POST)/).map(({ method }) => method)
    assert.deepEqual(writes, ["PUT", "POST", "POST", "POST"])
  },

  async "a command protects each stream that it creates"(context) {
    const { bucket, direct } = context
    await direct("PUT", `/-/retention-rule/${bucket}`, undefined, RULE)
    const paths = [`/${bucket}/one`, `/${bucket}/other`]
    await (await context.client())("state_update_all", { paths, events: [[1], [2]], create: true })
    for (const path of paths) assert.equal(await snapshotOffset(context, path), START)
  },

  async "a handle that may not publish appends once its events are safe"(context) {
    const { bucket, stream, direct } = context
    const call = await context.client({ token: (await context.key(`${bucket}:read,append`)).token })
    const remedies = [
      (path) => direct("PUT", `${path}/retention-rule`, undefined, { "stream-retention": "none" }),
      (path) => direct("PUT", `${path}/snapshot/${START}`),
    ]
    for (const remedy of remedies) {
      const path = await stream(undefined, RULE)
      await assert.rejects(call("state_update", { path, messages: [1] }), { status: 403 })
      await remedy(path)
      assert.deepEqual(await call("state_update", { path, messages: [2] }), [2])
    }
  },

  async "without the action publish, a handle appends only where no rule discards"(context) {
    const { bucket, stream, stored } = context
    const call = await context.client({ token: (await context.key(`${bucket}:read,append`)).token })
    const path = await stream(undefined, RULE)
    for (const event of [1, 2]) {
      const refused = call("state_update", { path, messages: [event] })
      await assert.rejects(refused, { status: 403, detail: /allow the action publish/ })
    }
    assert.deepEqual(await stored(path), [])
    for (const headers of [{}, { "stream-retention": "delete-after=1d" }]) {
      const path = await stream(undefined, headers)
      assert.deepEqual(await call("state_update", { path, messages: [1] }), [1])
    }
  },
}
