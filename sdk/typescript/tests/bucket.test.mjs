import assert from "node:assert/strict"
import { test } from "node:test"
import { all, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

test("a bucket is created, listed in pages and deleted", async () => {
  const bucket = await client.bucket("listed").create()
  await bucket.create()
  const ids = ["a&2", "a&3", "a&1", "b"]
  for (const id of ids) {
    await bucket.stream(id).create({ attrs: { title: `🐄${id}` } })
    const created = Date.now()
    await until(() => Date.now() > created + 1)
  }
  const list = (options) => all(bucket.list({ prefix: "a&", pageSize: 2, ...options }))
  const byId = (await list()).map(({ id }) => id)
  assert.deepEqual(byId, ["a&1", "a&2", "a&3"])
  const titles = (await list({ attrs: true, newestFirst: true })).map(({ attrs }) => attrs.title)
  assert.deepEqual(titles, ["🐄a&1", "🐄a&3", "🐄a&2"])
  await assert.rejects(bucket.delete(), { code: "BUCKET_NOT_EMPTY" })
  for (const id of ids) await bucket.stream(id).delete()
  await bucket.delete()
  await bucket.delete()
  await assert.rejects(list(), { code: "BUCKET_NOT_FOUND" })
})

test("changes report writes and deletions, even after kill -9", async () => {
  const bucket = await client.bucket("changed").create()
  const stream = await bucket.stream("one").create()
  const feed = bucket.changes()
  const { value: first } = await feed.next()
  assert.deepEqual([first.complete, first.streams[0].id], [true, "one"])
  await Promise.all([feed.next(), server.crash()])
  const [{ value: written }, offset] = await Promise.all([feed.next(), stream.append([1])])
  assert.equal(written.streams[0].offset, offset)
  await stream.delete()
  assert.deepEqual((await bucket.changes({ after: written.next }).next()).value.deleted, ["one"])
})

test("a projection continues at its positions", async () => {
  const bucket = await client.bucket("projected").create()
  const [one, two, other] = await Promise.all(
    ["a1", "a2", "b"].map((id) => bucket.stream(id).create()),
  )
  const positions = {}
  const seen = []
  const project = async (count) => {
    for await (const batch of bucket.follow({ prefix: "a", positions, bootstrap: true })) {
      positions[batch.id] = batch.offset
      if (seen.push(...(batch.snapshot ?? []), ...batch.messages) >= count) break
    }
  }
  await Promise.all([project(3), one.append([1, 2]), two.append([3]), other.append([9])])
  const offset = await two.append([0])
  await two.publishSnapshot(offset, Uint8Array.of(4))
  await two.retain(offset)
  await Promise.all([project(5), server.crash().then(() => one.append([5]))])
  assert.deepEqual(seen.sort(), [1, 2, 3, 4, 5])
})
