import assert from "node:assert/strict"
import { generateKeyPairSync, sign } from "node:crypto"
import { text } from "node:stream/consumers"
import { PATIENT, range, received, receives, STALLED_REQUESTS, sleep, until } from "./context.mjs"
import { afterServer, drop, listen, refuse } from "./proxy.mjs"

/** A pull-wake subscription for the streams `job-*`. */
async function subscribe({ client, bucket, stream }, lease_ms) {
  const [call, subscription] = [await client(), { bucket, subscription: "jobs" }]
  await stream("wakes")
  await call("subscribe", { ...subscription, pattern: "job-*", wake_stream: "wakes", lease_ms })
  return (options) => call("work", { ...subscription, ...options })
}

const isAcknowledged = ({ direct, bucket }) =>
  until(async () => {
    const { body } = await direct("GET", `/-/subscriptions/${bucket}/jobs`)
    return body.pending_streams === 0
  })

/** The key set of a cluster, and its webhooks. */
function signer(kid) {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519")
  function webhook(bucket_id) {
    const wake = { subscription_id: "hook", wake_id: "w", generation: 1, callback_token: "t" }
    const body = JSON.stringify({ ...wake, bucket_id, streams: [] })
    const time = Math.floor(Date.now() / 1000)
    const proof = sign(null, Buffer.from(`${time}.${body}`), privateKey).toString("base64url")
    return { body, signature: `t=${time},kid=${kid},ed25519=${proof}` }
  }
  const keySet = JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid }] })
  return { keySet, webhook }
}

export default {
  async "a handler that outlasts the lease gets its messages once"(context) {
    const work = await subscribe(context, 6000)
    const workers = [work({ pause_ms: 9000 }), work({ pause_ms: 9000 })]
    await context.append(await context.stream("job-1"), 1)
    await isAcknowledged(context)
    assert.deepEqual(workers.flatMap(received), [1])
  },

  async "a worker gets the messages again after its handler throws"(context) {
    const worker = (await subscribe(context))({ fail_once: true })
    await context.append(await context.stream("job-1"), 1)
    await receives(worker, [1])
    await isAcknowledged(context)
  },

  async "a worker processes and acknowledges each stream through failures"(context) {
    const { proxy, stream, append } = context
    const work = await subscribe(context)
    const [first, second] = [await stream("job-1"), await stream("job-2")]
    await append(first, 1, 2)
    proxy.inject(/\/claim/, refuse(502))
    proxy.inject(/\/ack/, afterServer(drop))
    const worker = work()
    await receives(worker, [1, 2])
    await append(second, 3)
    await receives(worker, [1, 2, 3])
    await isAcknowledged(context)
    assert.deepEqual(
      worker.items.map(({ stream }) => stream),
      ["job-1", "job-2"],
    )
  },

  async "a webhook is accepted only with its signature"({ t, client, bucket, stream, append }) {
    const webhooks = []
    const webhook_url = await listen(t, async (request, response) => {
      webhooks.push({ body: await text(request), signature: request.headers["webhook-signature"] })
      response.end('{"done":true}')
    })
    const call = await client()
    await call("subscribe", { bucket, subscription: "hook", pattern: "*", webhook_url })
    await append(await stream("ü"), 1)
    await until(() => webhooks.length > 0)
    const [{ body, signature }] = webhooks
    assert.deepEqual(await call("verify_webhook", { body, signature }), ["ü"])
    const forged = [
      { body: body.replace("hook", "hoop"), signature },
      { body, signature: signature.replace(/t=\d+/, `t=${Math.floor(Date.now() / 1000) + 100}`) },
      { body, signature: signature.replace(/kid=/, "kid=x") },
      { body, signature: "" },
    ]
    for (const webhook of forged) {
      await assert.rejects(call("verify_webhook", webhook), { code: "INVALID_SIGNATURE" })
    }
  },

  async "webhooks of two clusters are verified with the keys of their buckets"({ client, proxy }) {
    const clusters = { east: signer("east"), west: signer("west") }
    proxy.rule = ({ line }) => {
      const { keySet } = clusters[/bucket=(\w+)/.exec(line)?.[1]] ?? clusters.east
      return ({ response }) =>
        response.writeHead(200, { "content-type": "application/jwk-set+json" }).end(keySet)
    }
    const call = await client()
    for (const bucket of ["east", "west", "east", "west"]) {
      assert.deepEqual(await call("verify_webhook", clusters[bucket].webhook(bucket)), [])
    }
    assert.equal(proxy.requests.length, 2)

    const stranger = signer("stranger")
    const start = Date.now()
    for (let number = 0; number < 40; number++) {
      const verified = call("verify_webhook", stranger.webhook(`forged-${number}`))
      await assert.rejects(verified, { code: "INVALID_SIGNATURE" })
    }
    assert.ok(proxy.requests.length <= 2 + 8 * Math.ceil((Date.now() - start + 1) / 1000))
  },

  async "a fork has its source up to an offset"({ client, bucket, stream, append, stored }) {
    const [call, path] = [await client(), await stream()]
    const offset = (await append(path, 1)).headers.get("stream-next-offset")
    await append(path, 2)
    await call("fork", { path, to: `/${bucket}/part`, offset })
    await call("fork", { path, to: `/${bucket}/whole` })
    assert.deepEqual(await stored(`/${bucket}/part`), [1])
    assert.deepEqual(await stored(`/${bucket}/whole`), [1, 2])
  },

  async "a conditional delete spares a stream that has grown"({ client, stream, append, exists }) {
    const [call, path] = [await client(), await stream()]
    const seen = (await append(path, 1)).headers.get("stream-next-offset")
    const tail = (await append(path, 2)).headers.get("stream-next-offset")
    for (const expect_offset of [seen, "-1"]) {
      await assert.rejects(call("delete", { path, expect_offset }), { code: "OFFSET_MISMATCH" })
    }
    await assert.rejects(call("delete", { path, expect_offset: "" }), { status: 400 })
    assert.ok(await exists(path))
    await call("delete", { path, expect_offset: tail })
    assert.ok(!(await exists(path)))
    // A missing stream is no conflict.
    await call("delete", { path, expect_offset: seen })
  },

  async "a conditional delete succeeds even if its response is lost"(context) {
    const { client, proxy, stream, append, exists } = context
    const [call, path] = [await client(), await stream()]
    const expect_offset = (await append(path, 1)).headers.get("stream-next-offset")
    proxy.inject(/^DELETE/, afterServer(drop))
    await call("delete", { path, expect_offset })
    assert.equal(proxy.requests.filter(({ line }) => line.startsWith("DELETE")).length, 2)
    assert.ok(!(await exists(path)))
  },

  async "the retry of a conditional delete spares a new stream of another length"(context) {
    const { client, proxy, stream, append, stored } = context
    const [call, path] = [await client(), await stream("note")]
    const expect_offset = (await append(path, 1)).headers.get("stream-next-offset")
    const createAgain = async (exchange) => {
      await append(await stream("note"), "new")
      drop(exchange)
    }
    proxy.inject(/^DELETE/, afterServer(createAgain))
    await assert.rejects(call("delete", { path, expect_offset }), { code: "OFFSET_MISMATCH" })
    assert.deepEqual(await stored(path), ["new"])
  },

  async "the last records are read, over several pages"({ client, stream, append }) {
    const [call, path] = [await client(), await stream()]
    const messages = range(10).map((number) => `${number}`.padEnd(30_000))
    await append(path, ...messages)
    assert.deepEqual((await call("read", { path, last: 7 })).messages, messages.slice(3))
    assert.deepEqual((await call("read", { path, last: 99 })).messages, messages)
    assert.deepEqual((await call("read", { path, last: 0 })).messages, [])
  },

  async "messages have times, and a read starts at a time"({ client, stream, append }) {
    const [call, path, start] = [await client(), await stream(), Date.now()]
    await append(path, 1)
    await sleep(20)
    await append(path, "a\nb", [3])
    const { messages, times } = await call("read", { path, times: true })
    assert.deepEqual(messages, [1, "a\nb", [3]])
    assert.ok(start - 1000 <= times[0] && times[0] < times[1] && times[2] <= Date.now() + 1000)
    assert.deepEqual((await call("read", { path, since_ms: times[1] })).messages, ["a\nb", [3]])
  },

  async "attributes are created, replaced and read"({ client, bucket }) {
    const [call, path] = [await client(), `/${bucket}/a`]
    await call("create", { path, attrs: { title: "Grüße 🐄" } })
    assert.deepEqual(await call("attrs", { path }), { title: "Grüße 🐄" })
    await call("set_attrs", { path, attrs: { pinned: true } })
    assert.deepEqual(await call("attrs", { path }), { pinned: true })
  },

  async "a merge changes only the attributes that it names"({ client, bucket }) {
    const [call, path] = [await client(), `/${bucket}/a`]
    await call("create", { path, attrs: { owner: "ada", draft: true, view: { zoom: 2 } } })
    await call("merge_attrs", { path, attrs: { title: "Grüße", draft: null, view: { page: 1 } } })
    const merged = { owner: "ada", title: "Grüße", view: { page: 1 } }
    assert.deepEqual(await call("attrs", { path }), merged)

    const added = range(20).map((n) => ({ [`member-${n}`]: n }))
    await Promise.all(added.map((attrs) => call("merge_attrs", { path, attrs })))
    assert.deepEqual(await call("attrs", { path }), Object.assign(merged, ...added))

    await call("create", { path, attrs: { owner: "ada" } })
    await assert.rejects(call("create", { path, attrs: { owner: "bob" } }), {
      code: "STREAM_EXISTS",
    })
    const elsewhere = call("merge_attrs", { path: `${path}-missing`, attrs: { a: 1 } })
    await assert.rejects(elsewhere, { code: "STREAM_NOT_FOUND" })
  },

  async "errors about a stream name it"(context) {
    const { client, bucket, stream, append, close, direct } = context
    const [call, present, closed] = [await client(), await stream(), await stream()]
    const missing = `/${bucket}/missing ü`
    const fails = (result, path, code) =>
      assert.rejects(result, (error) => {
        if (code) assert.equal(error.code, code)
        assert.equal(error.detail.split(`(stream ${path.slice(1)})`).length, 2, error.detail)
        return true
      })
    for (const op of ["read", "follow", "attrs", "bootstrap", "close", "append", "state_update"]) {
      await fails(call(op, { path: missing, messages: [1] }), missing, "STREAM_NOT_FOUND")
    }
    await fails(call("head", { path: missing }), missing)
    await fails(call("read", { path: `/ds${missing}` }), missing)
    await fails(call("attrs", { path: `/v1/stream/${bucket}/a/b` }), `//${bucket}/a/b`)

    await close(closed)
    for (const [path, code] of [
      [missing, "STREAM_NOT_FOUND"],
      [closed, "STREAM_CLOSED"],
    ]) {
      const command = { paths: [present, path], events: [[1], [1]] }
      await fails(call("state_update_all", command), path, code)
    }

    const trimmed = await stream("trimmed")
    const offset = (await append(trimmed, 1)).headers.get("stream-next-offset")
    await direct("PUT", `${trimmed}/snapshot/${offset}`, {})
    await direct("PUT", `${trimmed}/retention/${offset}`)
    await fails(call("read", { path: trimmed }), trimmed, "OFFSET_TRIMMED")
    await fails(call("project", { bucket, prefix: "trimmed" }), trimmed, "OFFSET_TRIMMED")
  },

  async "each append of a shared request gets the name of its own stream"(context) {
    const { client, bucket, proxy, stream, stall } = context
    const call = await client(PATIENT)
    await stall(call, await stream(), STALLED_REQUESTS)
    const names = range(4).map((n) => `${bucket}/missing-${n}`)
    const fails = (name) =>
      assert.rejects(call("append", { path: `/${name}`, messages: [1] }), {
        code: "STREAM_NOT_FOUND",
        detail: new RegExp(`\\(stream ${name}\\)`),
      })
    await Promise.all(names.map(fails))
    assert.ok(proxy.matching(/^POST \/-\/append/).length > 0)
  },

  async "a create if missing leaves an existing stream as it is"({ client, bucket, close }) {
    const [call, path] = [await client(), `/${bucket}/a`]
    const first = { path, attrs: { status: "new" } }
    await call("create", { ...first, if_missing: true })
    assert.deepEqual(await call("attrs", { path }), { status: "new" })
    await call("set_attrs", { path, attrs: { status: "done" } })
    await close(path)
    await assert.rejects(call("create", first), { code: "STREAM_EXISTS" })
    await call("create", { ...first, if_missing: true })
    assert.deepEqual(await call("attrs", { path }), { status: "done" })
    const elsewhere = call("create", { path: "/missing/a", if_missing: true })
    await assert.rejects(elsewhere, { code: "BUCKET_NOT_FOUND" })
  },

  async "a key is created once, listed and revoked"({ client, proxy, bucket, stream }) {
    const [call, path] = [await client(), await stream()]
    const wanted = { scopes: [`${bucket}:read`], label: bucket }
    const { id, token } = await call("create_key", wanted)
    const reader = await client({ token })
    await reader("read", { path })
    assert.ok((await call("list_keys")).includes(bucket))
    await call("revoke_key", { key_id: id })
    await assert.rejects(reader("read", { path }), { status: 401 })
    proxy.inject(/^POST/, afterServer(drop))
    await assert.rejects(call("create_key", wanted))
    assert.equal((await call("list_keys")).filter((label) => label === bucket).length, 1)
  },
}
