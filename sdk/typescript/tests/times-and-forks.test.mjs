// Times in shared reads, and projections that skip what forks have inherited.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { openProxy, through } from "../../scenarios/tests/proxy.mjs"
import { all, BINARY, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

async function newBucket(t) {
  const bucket = await client.bucket(`b-${randomUUID()}`).create()
  const proxy = await openProxy(t, server.url)
  async function stream(id, ...messages) {
    const created = await bucket.stream(id).create()
    if (messages.length > 0) await created.append(messages)
    return created
  }
  return { bucket, proxy, stream, proxied: new Headwater(proxy.url).bucket(bucket.id) }
}

/** Collects the batches of a loop until the test ends. */
function collect(t, open) {
  const batches = []
  const read = async () => {
    for await (const batch of open({ signal: t.signal })) batches.push(batch)
  }
  const ended = read()
  const of = (member, id) => batches.filter((it) => it.id === id).flatMap((it) => it[member] ?? [])
  return { batches, of, ended }
}

/** The batches up to the first time that a projection has caught up. */
function caughtUp(bucket, options) {
  const stop = new AbortController()
  return all(bucket.follow({ ...options, signal: stop.signal, onCaughtUp: () => stop.abort() }))
}

const storedTimes = async (stream) =>
  (await all(stream.read({ times: true }))).flatMap(({ times }) => times)

test("followers with times share a second connection", async (t) => {
  const { proxy, proxied, stream } = await newBucket(t)
  const streams = await Promise.all(range(12).map((id) => stream(id, 1)))
  const follow = (id, times) => collect(t, (rest) => proxied.stream(id).follow({ times, ...rest }))
  const [timed, plain] = [range(12).map((id) => follow(id, true)), follow(0, false)]
  const open = () => proxy.requests.filter(({ isOpen }) => isOpen).map(({ url }) => url)
  await until(() => [plain, ...timed].every(({ batches }) => batches.length > 0))
  await Promise.all(streams.map((each) => each.append([2, 3])))
  await until(() => [plain, ...timed].every(({ of }) => of("messages").length === 3))
  await until(() => open().length === 2)
  assert.deepEqual(
    open()
      .map((url) => url.includes("times=true"))
      .sort(),
    [false, true],
  )
  assert.equal(proxy.matching(/^GET/).length, 13)
  for (const [id, { of }] of timed.entries()) {
    assert.deepEqual(of("times"), await storedTimes(streams[id]))
  }
  assert.ok(plain.batches.every((batch) => !("times" in batch)))
})

test("a projection has times", async (t) => {
  const { bucket, proxied, stream } = await newBucket(t)
  // It takes several pages.
  const long = range(5).map((number) => `${number}`.padEnd(30_000))
  const streams = { a: await stream("a", ...long), b: await stream("b", ...long) }
  await (await bucket.stream("binary", BINARY).create()).append([Uint8Array.of(1)])
  const { of } = collect(t, (rest) => proxied.follow({ times: true, ...rest }))
  await until(() => ["a", "b"].every((id) => of("messages", id).length === 5))
  await streams.b.append([6])
  await until(() => of("messages", "b").length === 6 && of("messages", "binary").length === 1)
  for (const id of ["a", "b"]) assert.deepEqual(of("times", id), await storedTimes(streams[id]))
  assert.deepEqual(of("times", "binary"), [])
})

test("skipInherited yields each message once, also for a fork of a fork", async (t) => {
  const { bucket, stream } = await newBucket(t)
  const source = await stream("source", 1, 2)
  const fork = await source.fork(`/${bucket.id}/fork`)
  await fork.append([3])
  await (await fork.fork(`/${bucket.id}/second`)).append([4])
  await source.fork(`/${bucket.id}/unused`)
  const messages = async (options) =>
    (await caughtUp(bucket, options)).flatMap((batch) => batch.messages).sort()
  assert.deepEqual(await messages({ skipInherited: true }), [1, 2, 3, 4])
  const positions = { fork: "oldest", second: (await bucket.stream("second").head()).offset }
  assert.deepEqual(await messages({ skipInherited: true, positions }), [1, 2, 3])
  assert.equal((await messages()).length, 11)
})

test("a fork that replaces a stream begins behind its inherited messages", async (t) => {
  const { bucket, stream } = await newBucket(t)
  const source = await stream("source", 1, 2)
  const earlier = await stream("fork", 0)
  const positions = { fork: await earlier.head() }
  await earlier.delete()
  await (await source.fork(`/${bucket.id}/fork`)).append([3])
  const batches = await caughtUp(bucket, { prefix: "fork", positions, skipInherited: true })
  assert.deepEqual(
    batches.map(({ messages, replaced }) => [messages, replaced]),
    [[[3], true]],
  )
})

test("a gap counts from a fork's own messages, and its error names the stream", async (t) => {
  const { bucket, stream } = await newBucket(t)
  const fork = await (await stream("source", 1)).fork(`/${bucket.id}/fork`)
  const { offset: from } = await fork.head()
  const to = await fork.append([2])
  await fork.publishSnapshot(to, 0)
  await fork.retain(to)
  const options = { prefix: "fork", skipInherited: true }
  const [{ gap }] = await caughtUp(bucket, { ...options, skipGaps: true })
  assert.deepEqual(gap, { from, to })
  const error = { code: "OFFSET_TRIMMED", message: /while reading fork from offset/ }
  await assert.rejects(caughtUp(bucket, options), error)
})

test("both options refuse bootstrap, and skipInherited a feed without fork offsets", async (t) => {
  const { bucket, proxy, proxied, stream } = await newBucket(t)
  for (const option of ["times", "skipInherited"]) {
    await assert.rejects(caughtUp(bucket, { bootstrap: true, [option]: true }), TypeError)
  }
  await stream("a", 1)
  async function* renameMember(chunks) {
    for await (const chunk of chunks) yield `${chunk}`.replace("fork_offset", "lost_offset")
  }
  proxy.always(/changes/, through(renameMember))
  await assert.rejects(caughtUp(proxied, { skipInherited: true }), /no fork_offset for a/)
})

test("a refused fork names the stream that is the cause", async (t) => {
  const { bucket, stream } = await newBucket(t)
  const fork = () => bucket.stream("source ü").fork(`${bucket.id}/copy`)
  await assert.rejects(fork(), /FORK_SOURCE_NOT_FOUND.*\(stream [^/]+\/source ü\)$/)
  await Promise.all([stream("source ü"), stream("copy")])
  await assert.rejects(fork(), /STREAM_EXISTS.*\(stream [^/]+\/copy\)$/)
})
