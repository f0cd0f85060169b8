// Writing a user's scope stream.

import assert from "node:assert/strict"
import { range, sleep, until } from "./context.mjs"
import { afterServer, drop, listen, pass, refuse } from "./proxy.mjs"

const MAX_LIST_BYTES = 256 * 1024

const share = (name, ...actions) =>
  name.endsWith("*") ? { prefix: name.slice(0, -1), actions } : { stream: name, actions }
const reading = (...names) => names.map((stream) => ({ stream, actions: ["read"] }))
const isClientError = ({ status, code }) => !status && !code

/** A scope stream, and the database from which `write` loads its list. */
async function user({ t, bucket, client, direct, exists }, path = `/${bucket}/scopes.ada`) {
  /** Each of `delays` holds one load, which has read its list already. */
  const database = { list: { scopes: [] }, loads: 0, delays: [] }
  const loadPath = `/load/${bucket}`
  const origin = await listen(t, async ({ url }, response) => {
    // A client of an earlier scenario can still retry at this port.
    if (url !== loadPath) return response.writeHead(404).end()
    const list = JSON.stringify(database.list)
    database.loads++
    await database.delays.shift()?.()
    response.writeHead(list ? 200 : 500).end(list)
  })
  const load_url = origin + loadPath
  const call = await client()
  const write = (writer = call, members = {}) =>
    writer("write_scopes", { path, load_url, ...members })
  return {
    path,
    database,
    write,
    commit(scopes, members) {
      database.list = { scopes, ...members }
      return write()
    },
    /** Makes the next load wait for `release`. */
    holdNextLoad() {
      const held = {}
      database.delays.push(() => new Promise((release) => Object.assign(held, { release })))
      return held
    },
    last: async () =>
      (await exists(`${path}?tail_records=1`))
        ? (await direct("GET", `${path}?tail_records=1`)).body[0]
        : "deleted",
    /** The list that allows reading these streams. */
    listOf: (...names) => ({ scopes: names.map((name) => `${bucket}/${name}:read`) }),
  }
}

export default {
  async "names are escaped, and the stream keeps only the last list"(context) {
    const { bucket, direct, proxy } = context
    const { path, commit, last } = await user(context)
    const shares = [
      ...reading("*", "a:b,c%2A", 'Zoë "1"'),
      share("p*3.*", "read", "append", "read"),
    ]
    const scopes = ["%2A:read", "a%3Ab%2Cc%252A:read", 'Zoë "1":read', "p%2A3.*:read,append"]
    proxy.inject(/^POST/, afterServer(drop))
    await commit([...shares, share("nothing")], { titles: ["Plan"] })
    const expected = { scopes: scopes.map((scope) => `${bucket}/${scope}`), titles: ["Plan"] }
    assert.deepEqual(await last(), expected)
    // Even an unchanged list is appended.
    await commit(shares, { titles: ["Plan"] })
    const { headers } = await direct("HEAD", path)
    assert.equal(headers.get("stream-retention"), "max-messages=1")
    assert.equal(headers.get("stream-record-next"), "2")
  },

  async "under /v1/stream, names are paths"(context) {
    const { commit, last } = await user(context, `/v1/stream/scopes/${context.bucket}`)
    const longest = `${"é".repeat(84)}ab`
    await commit([...reading("orders/7", "/orders/8", longest), share("a/*", "read")])
    const scopes = ["/orders/7:read", "/orders/8:read", `/${longest}:read`, "/a/*:read"]
    assert.deepEqual(await last(), { scopes })
    await assert.rejects(commit(reading(`${longest}c`)), /longer than 512 bytes/)
    await assert.rejects(commit([share("/*", "read")]), /empty name/)
  },

  async "a load that fails stores nothing"(context) {
    const { database, commit, write, last, listOf } = await user(context)
    await commit(reading("a"))
    database.list = undefined
    await assert.rejects(write())
    assert.deepEqual([await last(), database.loads], [listOf("a"), 2])
  },

  async "a flawed share is left out, and blocks no removal"(context) {
    const { commit, last, listOf } = await user(context)
    const actions = ["write", "admin", "subscribe", "read,append"]
    const flawed = actions.map((action) => share("b", "read", action))
    for (const entry of [...flawed, share("*", "read"), ...reading("", `${context.bucket}/b`)]) {
      await commit(reading("kept", "removed"))
      await assert.rejects(commit([entry, ...reading("kept")], { n: 1 }), isClientError)
      assert.deepEqual(await last(), { ...listOf("kept"), n: 1 })
    }
  },

  async "a list above 256 KiB loses its further members, and then its last scopes"(context) {
    const { commit, last, listOf } = await user(context)
    const bytesOf = (list) => Buffer.byteLength(JSON.stringify(list))
    const text = "x".repeat(MAX_LIST_BYTES - bytesOf({ ...listOf("a"), text: "" }))
    await commit(reading("a"), { text })
    await assert.rejects(commit(reading("é"), { text }), /larger than 256 KiB/)
    assert.deepEqual(await last(), listOf("é"))

    const names = range(6000).map((id) => `é${id}`)
    await assert.rejects(commit(reading(...names), { text: "" }), /larger than 256 KiB/)
    const list = await last()
    assert.deepEqual(list, listOf(...names.slice(0, list.scopes.length)))
    assert.ok(bytesOf(list) <= MAX_LIST_BYTES)
    assert.ok(bytesOf(listOf(...names.slice(0, list.scopes.length + 1))) > MAX_LIST_BYTES)
    // A flawed share does not hide this loss.
    await assert.rejects(commit(reading("", ...names)), /larger than 256 KiB/)
  },

  async "after a 507, the stream is deleted only if the list takes a right away"(context) {
    const { bucket, proxy, direct, append } = context
    const { path, commit, last } = await user(context)
    proxy.always(/^POST/, refuse(507))
    const cases = [
      ["stays", ["/a:read"], [share("a", "append", "read"), share("b", "read")]],
      ["stays", ["/a:read,append"], [share("a", "read"), share("a", "append")]],
      ["stays", ["/ab:read", "/ac*:read"], [share("a*", "read")]],
      ["stays", ["/a:publish"], [share("a", "snapshot")]],
      ["stays", ["/%C3%A9%3a%:read"], [share("é:%", "read")]],
      ["stays", ["/a:write", "/a:read,admin", "2/a:read", "*:read", "/a*b:read", "/%ff:read"], []],
      ["goes", ["/a:read", "/b:read"], [share("a", "read")]],
      ["goes", ["/a:read,append"], [share("a", "read")]],
      ["goes", ["/a:snapshot"], [share("a", "publish")]],
      ["goes", ["/a*:read"], [share("a", "read"), share("ab*", "read")]],
      ["goes", [":read"], [share("a*", "read")]],
      ["goes", ["/a:read"], [share("a", "read", "write")]],
    ]
    for (const [expected, endings, shares] of cases) {
      const list = { scopes: [7, ...endings.map((ending) => bucket + ending)] }
      await direct("PUT", path)
      await append(path, list)
      await assert.rejects(commit(shares), { status: 507 })
      assert.deepEqual(await last(), expected === "stays" ? list : "deleted", String(endings))
    }
  },

  async "after a 507, a list that another writer has just stored is not deleted"(context) {
    const { path, commit, last, listOf } = await user(context)
    await commit(reading("a", "b"))
    context.proxy.always(/^POST/, refuse(507))
    context.proxy.inject(/^DELETE/, async (exchange) => {
      await context.append(path, listOf("a"))
      await pass(exchange)
    })
    await assert.rejects(commit(reading("a")), { status: 507 })
    assert.deepEqual(await last(), listOf("a"))
  },

  async "a full bucket blocks no removal"(context) {
    const { commit, last, listOf } = await user(context)
    await commit(reading("a", "b"))
    // No template names the stream, so the server gives it no extra room.
    await context.direct("PUT", `/-/limits/${context.bucket}`, { max_bytes: 1 })
    const code = "BUCKET_BYTES_LIMIT"
    await assert.rejects(commit(reading("a", "b", "c")), { code, message: /^(?!.*no shares)/ })
    assert.deepEqual(await last(), listOf("a", "b"))
    await assert.rejects(commit(reading("a")), {
      code,
      message: /deleted, so the user has no shares/,
    })
    assert.equal(await last(), "deleted")
  },

  async "the list is loaded again if the stream was changed, deleted or replaced"(context) {
    const { path, database, commit, holdNextLoad, last, listOf } = await user(context)
    const { append, direct } = context
    const changes = [
      () => append(path, listOf("b")),
      () => direct("DELETE", path),
      // The new stream ends at the same offset.
      () => direct("DELETE", path).then(() => direct("PUT", path, [listOf("b")])),
    ]
    for (const change of changes) {
      await direct("PUT", path, [listOf("a")])
      const held = holdNextLoad()
      const call = commit(reading("stale"))
      await until(() => held.release)
      database.list = { scopes: reading("fresh") }
      await change()
      held.release()
      await call
      assert.deepEqual(await last(), listOf("fresh"))
      await direct("DELETE", path)
    }
  },

  async "calls wait only briefly for a load that hangs, and then share one"(context) {
    const { database, commit, holdNextLoad, last, listOf } = await user(context)
    const held = holdNextLoad()
    const hung = commit(reading("removed"))
    await until(() => held.release)
    await Promise.all(range(50).map(() => commit([])))
    assert.ok(database.loads <= 10, `${database.loads} loads`)
    held.release()
    await hung
    assert.deepEqual(await last(), listOf())
  },

  async "no call of several clients leaves a stale list, even during deletions"(context) {
    const { path, database, write } = await user(context)
    const clients = await Promise.all(range(4).map(() => context.client()))
    const versions = []
    // The proxy sees each stored list, even if it is deleted at once.
    const record = (body) => async (exchange) => {
      const version = Number(/"version":(\d+)/.exec(await body)[1])
      const upstream = await exchange.forward()
      const { "stream-incarnation": stream, "stream-record-next": next } = upstream.headers
      if (upstream.statusCode === 200) versions.push({ version, stream, next: Number(next) })
      await pass({ ...exchange, forward: () => upstream })
    }
    context.proxy.rule = ({ method, body }) => (method === "POST" ? record(body) : undefined)
    let newest = 0
    async function change(writer) {
      const version = ++newest
      database.list = { scopes: [], version }
      database.delays.push(() => sleep(version % 20))
      await write(writer)
      assert.ok(versions.some((stored) => stored.version >= version))
    }
    const remove = () => clients[0]("delete", { path })
    for (const round of range(4)) {
      const calls = range(15).flatMap(() => clients.map(change))
      const deletions = round % 2 ? [] : calls.slice(0, 3).map((call) => call.then(remove))
      await Promise.all([...calls, ...deletions])
    }
    for (const one of versions) {
      const later = versions.filter((it) => it.stream === one.stream && it.next > one.next)
      assert.ok(later.every(({ version }) => version >= one.version))
    }
    assert.deepEqual(await context.stored(`${path}?tail_records=1`), [database.list])
    assert.ok(database.loads < newest, `${database.loads} loads for ${newest} calls`)
  },

  async "a cancelled call does not cancel the others"(context) {
    const { commit, last, listOf } = await user(context)
    const arrived = new Promise((resolve) => context.proxy.inject(/^POST/, resolve))
    const first = commit(reading("a"))
    await arrived
    const [cancelled, other] = [commit(reading("b")), commit(reading("b"))]
    await Promise.all([first.cancel(), cancelled.cancel(), other])
    assert.deepEqual(await last(), listOf("b"))
  },

  async "calls share nothing if each has its own credential"(context) {
    const { bucket, key, client } = context
    const { write } = await user(context)
    const keys = [await key(`${bucket}:admin`), await key(`${bucket}:read`)]
    for (const per_caller of ["token", "http"]) {
      const backend = await client({ per_caller, token: undefined })
      const calls = range(10).map((n) => write(backend, { caller: keys[n % 2].token }))
      const statuses = await Promise.all(calls.map((call) => call.catch(({ status }) => status)))
      assert.deepEqual(
        statuses,
        range(5).flatMap(() => [null, 403]),
      )
    }
  },
}
