import assert from "node:assert/strict"
import { BINARY, base64, range, received, receives, TEXT, until } from "./context.mjs"
import { buffered, cutAfter, refuse } from "./proxy.mjs"

const openRequests = (proxy) => proxy.requests.filter(({ isOpen }) => isOpen).length

/** Appends to each stream in turn, and waits until its follower has the message. */
async function deliver({ append }, paths, followers, count) {
  for (const number of range(count)) {
    await Promise.all(paths.map((path) => append(path, number)))
    for (const follower of followers) await receives(follower, range(number + 1))
  }
}

const WITHOUT_THE_ROUTE = {
  "an older server": refuse(404),
  "a proxy that allows no POST": refuse(403),
  "a proxy that returns its start page": refuse(200),
}

const forEachRefusal = Object.entries(WITHOUT_THE_ROUTE).map(([name, fault]) => [
  `followers long-poll behind ${name}`,
  async (context) => {
    const { client, proxy, streams } = context
    const [call, paths] = [await client(), await streams(3)]
    proxy.always(/\/-\/read/, fault)
    const followers = paths.map((path) => call("follow", { path }))
    await deliver(context, paths, followers, 10)
    assert.ok(proxy.matching(/\/-\/read/).length <= 3)
  },
])

export default {
  async "followers share a long-poll behind a proxy that buffers"(context) {
    const { client, proxy, streams } = context
    const [call, paths] = [await client(), await streams(10)]
    proxy.always(/./, buffered)
    const followers = paths.map((path) => call("follow", { path }))
    await deliver(context, paths, followers, 5)
    await until(() => openRequests(proxy) === 1)
  },

  async "the change feed long-polls behind a proxy that buffers"(context) {
    const { client, proxy, bucket, stream } = context
    proxy.always(/./, buffered)
    const changes = (await client())("changes", { bucket })
    for (const name of ["a", "b", "c"]) {
      await stream(name)
      await until(() => changes.items.flat().includes(name))
    }
  },

  ...Object.fromEntries(forEachRefusal),

  async "under /v1/stream, readers get the stored events in pages"(context) {
    const { client, proxy, bucket, direct, append } = context
    const path = `/v1/stream/${bucket}/events`
    const event = (key) => ({ key, value: "x".repeat(40_000), headers: { operation: "insert" } })
    const events = range(3).map(event)
    await direct("PUT", path, events)
    const plain = await context.stored(path)
    assert.equal(plain.filter(({ headers }) => headers.offset).length, 3, "both settings are on")

    const call = await client()
    assert.deepEqual((await call("read", { path })).messages, events)
    assert.equal(proxy.matching(/^GET/).length, 3)
    assert.deepEqual((await call("read", { path, times: true })).messages, events)
    assert.equal(proxy.matching(/^GET/).length, 6)

    const polling = await client({ multiplex: false })
    const followers = [call("follow", { path }), polling("follow", { path })]
    for (const key of [3, 4]) {
      for (const follower of followers) await receives(follower, events)
      events.push(event(key))
      await append(path, event(key))
      assert.deepEqual(await call("state_update", { path, messages: [] }), events)
    }
    for (const follower of followers) await receives(follower, events)
  },

  async "a read and a follower begin at the message with the Nth byte from the end"(context) {
    const { client, stream, append, direct } = context
    const offset = "tail-4"
    const json = await stream()
    await append(json, 1, 22, 3)
    const text = await stream(undefined, { "content-type": "text/plain" })
    const write = (number) => direct("POST", text, number, { "content-type": "text/plain" })
    for (const number of [1, 22, 333]) await write(number)

    const call = await client()
    const lines = ["22", "333"].map(base64)
    assert.deepEqual((await call("read", { path: json, offset })).messages, [22, 3])
    assert.deepEqual((await call("read", { path: text, offset, ...TEXT })).messages, lines)
    await direct("PUT", `/ds${text}/snapshot/1`, "the first message is discarded")
    const all = await call("read", { path: text, offset: "tail-99", ...TEXT })
    assert.deepEqual(all.messages, lines)
    const calls = [call, await client({ multiplex: false })]
    const ofJson = calls.map((call) => call("follow", { path: json, offset }))
    const ofText = calls.map((call) => call("follow", { path: text, offset, ...TEXT }))
    for (const follower of ofJson) await receives(follower, [22, 3])
    for (const follower of ofText) await receives(follower, lines)
    await append(json, 4)
    await write(4)
    for (const follower of ofJson) await receives(follower, [22, 3, 4])
    for (const follower of ofText) await receives(follower, [...lines, base64("4")])
  },

  async "40 messages take two requests, and the close ends the follower"(context) {
    const { client, proxy, stream, close } = context
    const path = await stream()
    const follower = (await client())("follow", { path })
    await deliver(context, [path], [follower], 40)
    await close(path)
    await follower
    assert.ok(proxy.requests.length <= 2)
  },

  async "20 changes of a feed that streams take no request"(context) {
    const { connectedClient, proxy, bucket, stream } = context
    let changes
    let created = 0
    async function requestsFor(count) {
      const before = proxy.requests.length
      for (const _ of range(count)) {
        const name = String(created++)
        await stream(name)
        await until(() => changes.items.flat().includes(name))
      }
      return proxy.requests.length - before
    }
    // A busy client long-polls if its first event is late, and reconnects if two come at once.
    await until(async () => {
      await changes?.cancel()
      changes = (await connectedClient())("changes", { bucket })
      await requestsFor(3)
      return (await requestsFor(2)) === 0
    })
    assert.equal(await requestsFor(20), 0)
  },

  async "50 streams share one connection, even if they join later"(context) {
    const { client, proxy, streams, isStreaming } = context
    const [call, paths] = [await client(), await streams(50)]
    const followers = []
    // Node accepts one connection in each turn of its event loop. On a busy machine, the SSE
    // request would wait behind the first pages of a larger group until the client long-polls.
    while (followers.length < paths.length) {
      await until(() => followers.every(({ items }) => items.length > 0))
      const group = paths.slice(followers.length, followers.length + 5)
      followers.push(...group.map((path) => call("follow", { path })))
      await isStreaming()
    }
    await deliver(context, paths, followers, 3)
    await until(() => openRequests(proxy) === 1)
    assert.equal(proxy.matching(/long-poll/).length, 0)
  },

  async "followers of one stream get the messages behind their own offsets"(context) {
    const { client, proxy, stream, append } = context
    const [call, path] = [await client(), await stream()]
    const followers = []
    for (const number of range(40)) {
      const { headers } = await append(path, number)
      const offset = headers.get("stream-next-offset")
      if (number % 5 === 0) followers.push([number + 1, call("follow", { path, offset })])
    }
    for (const [first, follower] of followers) await receives(follower, range(40).slice(first))
    await append(path, 40)
    for (const [first, follower] of followers) await receives(follower, range(41).slice(first))
    await until(() => openRequests(proxy) === 1)
  },

  async "streams of each surface are followed"(context) {
    const { client, bucket, direct } = context
    const paths = [`/${bucket}/ü ?%`, `/ds/${bucket}/__proto__`, `/v1/stream/${bucket}/a b/ü`]
    const encoded = paths.map((path) => path.split("/").map(encodeURIComponent).join("/"))
    for (const path of encoded) await direct("PUT", path)
    const call = await client()
    const followers = paths.map((path) => call("follow", { path }))
    await deliver(context, encoded, followers, 3)
    assert.equal(context.proxy.matching(/long-poll/).length, 0)
  },

  async "text and bytes arrive exactly, as separate messages"({ client, bucket, isStreaming }) {
    const call = await client()
    const cases = [
      [TEXT, ["a\r\n", "\r", " ü\n\ndata: x", "\uFEFF🐄"].map(base64)],
      [BINARY, [[0], [255, 10, 13], range(256)].map(base64)],
    ]
    for (const [index, [type, messages]] of cases.entries()) {
      const stream = { path: `/${bucket}/${index}`, ...type }
      await call("create", stream)
      const follower = call("follow", stream)
      await isStreaming()
      await call("write", { ...stream, messages })
      await receives(follower, messages)
    }
  },

  async "JSON with line breaks arrives as it was sent"({ client, stream, append, isStreaming }) {
    const path = await stream()
    const follower = (await client())("follow", { path })
    await isStreaming()
    const messages = [[1, 2], "a\nb\u2028c\u0085", null, { "data:": "🐄".repeat(30_000) }]
    await append(path, ...messages)
    await receives(follower, messages)
  },

  async "a response can break off inside any event"({ client, proxy, stream, append }) {
    const path = await stream()
    await append(path, 0)
    proxy.inject(/^GET/, cutAfter(1), cutAfter(4))
    const follower = (await client())("follow", { path })
    await receives(follower, [0])
    for (const [index, bytes] of [5, 30, 90, 140, 200, 260, 320, 380].entries()) {
      const unused = proxy.inject(/live=sse/, cutAfter(bytes))
      proxy.disconnect()
      await until(() => unused.length === 0)
      await append(path, index + 1)
      await receives(follower, range(index + 2))
    }
  },

  async "a deleted or replaced stream ends only its own follower"(context) {
    const { client, proxy, streams, direct, append } = context
    const [call, paths] = [await client(), await streams(3)]
    const followers = paths.map((path) => call("follow", { path }))
    await deliver(context, paths, followers, 1)
    await direct("DELETE", paths[0])
    await assert.rejects(followers[0], { status: 404 })
    const { rule } = proxy
    proxy.always(/./, refuse(502))
    proxy.disconnect()
    await direct("DELETE", paths[1])
    await direct("PUT", paths[1], [7, 8, 9])
    proxy.rule = rule
    await assert.rejects(followers[1], { code: "STREAM_REPLACED" })
    await append(paths[2], 1)
    await receives(followers[2], [0, 1])
    assert.deepEqual(received(followers[1]), [0])
  },

  async "messages that are discarded during an outage are an error or a gap"(context) {
    const { client, proxy, stream, direct, append } = context
    const [call, path] = [await client(), await stream()]
    const followers = [false, true].map((skip_gaps) => call("follow", { path, skip_gaps }))
    await deliver(context, [path], followers, 1)
    const { rule } = proxy
    proxy.always(/./, refuse(502))
    proxy.disconnect()
    const offset = (await append(path, 1)).headers.get("stream-next-offset")
    await direct("PUT", `${path}/snapshot/${offset}`, 1)
    await direct("PUT", `${path}/retention/${offset}`)
    await append(path, 2)
    proxy.rule = rule
    await assert.rejects(followers[0], { code: "OFFSET_TRIMMED" })
    await receives(followers[1], [0, 2])
    assert.equal(followers[1].items.filter(({ gap }) => gap).length, 1)
  },

  async "a slow follower gets all messages, and does not delay the others"(context) {
    const { client, streams, append, isStreaming } = context
    const [call, [busy, quiet]] = [await client(), await streams(2)]
    const slow = call("follow", { path: busy, pause_ms: 40 })
    const stuck = call("follow", { path: busy, pause_ms: 3_600_000 })
    const other = call("follow", { path: quiet })
    await isStreaming()
    const messages = range(60).map((number) => `${number}`.padEnd(60_000))
    for (const message of messages) await append(busy, message)
    await append(quiet, 1)
    await receives(other, [1])
    await receives(slow, messages)
    assert.equal(stuck.items.length, 1)
  },

  async "a follower from now misses nothing after its first batch"(context) {
    const { client, proxy, stream, append } = context
    const path = await stream()
    await append(path, 0)
    proxy.inject(/live=/, refuse(502), refuse(502))
    const follower = (await client())("follow", { path, offset: "now" })
    await until(() => follower.items.length > 0)
    await append(path, 1)
    await receives(follower, [1])
  },

  async "without multiplex, only the URLs of streams are used"(context) {
    const { client, proxy, streams } = context
    const [call, paths] = [await client({ multiplex: false }), await streams(10)]
    const followers = paths.map((path) => call("follow", { path }))
    await until(() => paths.every((path) => proxy.matching(new RegExp(path)).length > 0))
    await Promise.all(paths.map((path) => call("append", { path, messages: [1] })))
    for (const follower of followers) await receives(follower, [1])
    assert.deepEqual(proxy.matching(/\/-\//), [])
  },
}
