// The summary of a state, which each update stores as attributes.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { Headwater, updateAll } from "headwater-client"
import { afterServer, drop, openProxy, pass, refuse } from "../../scenarios/tests/proxy.mjs"
import { startProgram } from "./pool-support.mjs"
import { SUM } from "./state-support.mjs"
import { all, messagesOf, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const SUMMARIZED = { ...SUM, attrs: (sum) => ({ sum, debt: sum < 0 ? "yes" : undefined }) }

async function newBucket(definition = SUMMARIZED, through = client) {
  const bucket = await client.bucket(`b-${randomUUID()}`).create()
  const state = through.bucket(bucket.id).states(definition, { create: true })
  return { bucket, state, attrs: (id) => bucket.stream(id).attrs() }
}

test("an update sets and removes its attributes, and leaves the others", async () => {
  const { bucket, state, attrs } = await newBucket()
  await bucket.stream("a").create({ attrs: { title: "Ada" } })
  await updateAll([state("a"), state("b")], () => [[-5], [5]])
  assert.deepEqual(await attrs("a"), { title: "Ada", sum: -5, debt: "yes" })
  const listed = await all(bucket.list({ attr: "debt=yes" }))
  assert.deepEqual(
    listed.map(({ id }) => id),
    ["a"],
  )
  await state("a").update(() => [6])
  assert.deepEqual([await attrs("a"), await attrs("b")], [{ title: "Ada", sum: 1 }, { sum: 5 }])
})

test("a duplicate restores no old summary, and the next update repairs a fork", async () => {
  const { bucket, state, attrs } = await newBucket()
  await state("a").update(() => [1], { key: "first" })
  await state("a").update(() => [1])
  const { duplicate } = await state("a").update(() => [10], { key: "first" })
  assert.deepEqual([duplicate, await attrs("a")], [true, { sum: 2 }])
  await bucket.stream("a").fork(`/${bucket.id}/fork`)
  await state("fork").update(() => [1])
  assert.deepEqual(await attrs("fork"), { sum: 3 })
})

test("competing handles, and a lost response, leave the summary exact", async (t) => {
  const proxy = await openProxy(t, server.url)
  const { bucket, state, attrs } = await newBucket(SUMMARIZED, new Headwater(proxy.url))
  proxy.inject(/append/, afterServer(drop))
  await state("a").update(() => [1])
  await Promise.all(
    range(4).map(() =>
      bucket
        .stream("a")
        .state(SUMMARIZED)
        .update(() => [1]),
    ),
  )
  assert.deepEqual(await attrs("a"), { sum: 5 })
})

for (const [name, attrs, error] of [
  ["throws", () => assert.fail(), { code: "ERR_ASSERTION" }],
  ["is asynchronous", async () => ({}), TypeError],
  ["returns no object", () => [], TypeError],
  ["returns a set", () => ({ tags: new Set([1]) }), TypeError],
  ["is too large", () => ({ text: "x".repeat(20_000) }), { code: "INVALID_ATTRIBUTES" }],
]) {
  test(`nothing is stored if attrs ${name}`, async () => {
    const { bucket, state } = await newBucket({ ...SUM, attrs })
    const stream = await bucket.stream("a").create()
    await assert.rejects(
      state("a").update(() => [1]),
      error,
    )
    assert.deepEqual([await messagesOf(stream.read()), await stream.attrs()], [[], {}])
  })
}

test("concurrent updates share a request, and only one with too long a summary fails", async (t) => {
  const proxy = await openProxy(t, server.url)
  const definition = { ...SUM, attrs: (sum) => ({ bar: "x".repeat(sum) }) }
  const { state, attrs } = await newBucket(definition, new Headwater(proxy.url))
  const sums = [1, 2, 20_000, 3]
  const addNothing = () => Promise.all(sums.map((sum) => state(`s${sum}`).update(() => [0])))
  await addNothing()
  const before = proxy.matching(/\/-\/append/).length
  await addNothing()
  assert.equal(proxy.matching(/\/-\/append/).length - before, 1)
  const updates = await Promise.allSettled(sums.map((sum) => state(`s${sum}`).update(() => [sum])))
  const codes = updates.map(({ reason }) => reason?.code)
  assert.deepEqual(codes, [undefined, undefined, "INVALID_ATTRIBUTES", undefined])
  const bars = await Promise.all(sums.map(async (sum) => (await attrs(`s${sum}`)).bar))
  assert.deepEqual(bars, ["x", "xx", "", "xxx"])
})

test("several events of a text stream are stored with their summary, once for a key", async () => {
  const { bucket, attrs } = await newBucket()
  const stream = await bucket.stream("log", { contentType: "text/plain" }).create()
  const lines = stream.state({ ...SUMMARIZED, fold: (count) => count + 1 })
  for (const key of [undefined, undefined, "a", "a"]) await lines.update(() => ["x", "y"], { key })
  assert.deepEqual(await messagesOf(stream.read()), [..."xyxyxy"])
  assert.deepEqual(await attrs("log"), { sum: 6 })
})

test("if a proxy refuses /-/append, the update fails and takes no other route", async (t) => {
  const proxy = await openProxy(t, server.url)
  const { state } = await newBucket(SUMMARIZED, new Headwater(proxy.url))
  proxy.always(/\/-\/append/, refuse(404))
  await assert.rejects(
    state("a").update(() => [1]),
    { status: 404 },
  )
  assert.equal((await state("a").load()).state, 0)
})

test("the feed has the attributes, and fails if the server leaves them out", async (t) => {
  const { bucket, state } = await newBucket()
  await state("a").update(() => [1])
  await bucket.stream("b").create()
  const feed = bucket.changes({ attrs: true, signal: t.signal })
  const next = async () => (await feed.next()).value
  assert.deepEqual((await next()).streams.find(({ id }) => id === "a").attrs, { sum: 1 })
  await bucket.stream("b").delete()
  assert.deepEqual((await next()).deleted, ["b"])
  await state("a").update(() => [1])
  assert.deepEqual((await next()).streams[0].attrs, { sum: 2 })

  const proxy = await openProxy(t, server.url)
  proxy.rule =
    ({ url }) =>
    ({ response, forward }) =>
      pass({ response, forward: () => forward(url.replace("attrs=true", "")) })
  const without = new Headwater(proxy.url).bucket(bucket.id).changes({ attrs: true })
  await assert.rejects(without.next(), /has no attributes/)
})

const COUNTER = `
  import { Headwater } from "headwater-client"
  const fold = (sum, amount) => sum + amount
  const definition = { name: "sum", version: 1, initial: 0, fold, attrs: (sum) => ({ sum }) }
  const state = new Headwater(process.argv[1]).bucket(process.argv[2]).states(definition, { create: true })
  for (const id of "abcd") (async () => {
    for (;;) console.log(id, (await state(id).update(() => [1])).state)
  })()`

test("the attributes equal the summary after kills of the writer and the server", async (t) => {
  const { bucket } = await newBucket()
  for (const count of [20, 33]) {
    const { lines, kill } = startProgram(t, COUNTER, server.url, bucket.id)
    await until(() => lines.length >= count && new Set(lines.map(([id]) => id)).size === 4)
    // The restart also ends the requests that the writer has left behind.
    await (count === 20 ? server.crash(kill) : kill().then(() => server.crash()))
    const entries = await all(bucket.list({ attrs: true }))
    assert.equal(entries.length, 4)
    for (const { id, attrs } of entries) {
      assert.deepEqual(attrs, { sum: (await messagesOf(bucket.stream(id).read())).length })
    }
  }
})
