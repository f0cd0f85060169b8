import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { execFile } from "node:child_process"
import { generateKeyPairSync, randomBytes, randomUUID, sign } from "node:crypto"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { Conflict, Headwater, writeScopes } from "headwater-client"
import { openProxy, pass, refuse } from "../../scenarios/tests/proxy.mjs"
import { messagesOf, range, setUp, until } from "./support.mjs"

const MAX_LIST_BYTES = 256 * 1024
const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { publicKey, privateKey } = generateKeyPairSync("ed25519")
const folder = mkdtempSync(join(tmpdir(), "headwater-scopes-"))
after(() => rmSync(folder, { recursive: true }))
const keys = join(folder, "jwks.json")
writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }))
const templates = ["--jwt-scope-stream", "demo/scopes.{sub} /scopes/{sub}"]
const { server } = await setUp("--auth", "--jwt-keys", keys, ...templates)
const bucketCreatedBy = Date.now()
const client = new Headwater(server.url, rootKey)

const newPath = () => `/demo/scopes.${randomUUID()}`
const reading = (...names) => names.map((stream) => ({ stream, actions: ["read"] }))
const write = (stream, scopes, members) => writeScopes(stream, () => ({ scopes, ...members }))
const listIn = async (stream) => (await messagesOf(stream.read({ last: 1 }))).at(-1)
const scopesIn = async (stream) => (await listIn(stream)).scopes

/** Asks the server whether the user may read a path. */
async function mayRead(sub, path) {
  // A token must not be older than its bucket, and its time has whole seconds.
  await until(() => Date.now() > bucketCreatedBy + 1000)
  const iat = Math.floor(Date.now() / 1000)
  const parts = [{ alg: "EdDSA" }, { aud: "headwater", sub, iat, exp: iat + 900 }]
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".")
  const token = `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`
  const stream = new Headwater(server.url, token).stream(path)
  const { status } = await stream.head().catch((error) => error)
  assert.ok([403, 404].includes(status), `status ${status}`)
  return status === 404
}

/** A `load` whose first call waits for `release`. Later calls return `later`. */
function heldLoad(first, later = first) {
  const held = { calls: 0 }
  held.load = async () => {
    if (++held.calls > 1) return { scopes: later }
    await new Promise((release) => Object.assign(held, { release }))
    return { scopes: first }
  }
  return held
}

/** A stream behind a proxy that refuses each append with 507. */
async function withoutRoom(t, path) {
  const proxy = await openProxy(t, server.url)
  proxy.always(/^POST/, refuse(507))
  return { proxy, stream: new Headwater(proxy.url, rootKey).stream(path) }
}

test("the server takes the names literally, and the stream keeps only the last list", async () => {
  const stream = client.stream("/demo/scopes.ada")
  const names = ["*", "a:b,c%2A", 'Zoë "1"']
  const project = { prefix: "p*3.", actions: ["read", "append", "read"] }
  await write(stream, [...reading(...names), project, { stream: "a", actions: [] }], { n: [1] })
  assert.deepEqual(await listIn(stream), {
    scopes: [
      "demo/%2A:read",
      "demo/a%3Ab%2Cc%252A:read",
      'demo/Zoë "1":read',
      "demo/p%2A3.*:read,append",
    ],
    n: [1],
  })
  for (const name of [...names, "p*3.x"]) assert.ok(await mayRead("ada", `/demo/${name}`), name)
  for (const name of ["a", "p13.x"]) assert.ok(!(await mayRead("ada", `/demo/${name}`)), name)
  assert.equal((await stream.head()).retentionRule, "max-messages=1")
})

test("under /v1/stream, names are paths, of which the longest still works", async () => {
  const stream = client.stream("/v1/stream/scopes/bob")
  const longest = `${"é".repeat(84)}ab`
  const shares = [...reading("orders/7", "/orders/8", longest), { prefix: "a/", actions: ["read"] }]
  await write(stream, shares)
  for (const path of ["orders/7", "orders/8", longest, "a/b/c"]) {
    assert.ok(await mayRead("bob", `/v1/stream/${path}`), path)
  }
  await assert.rejects(write(stream, reading(`${longest}c`)), /longer than 512 bytes/)
  await assert.rejects(write(stream, [{ prefix: "/", actions: ["read"] }]), /empty name/)
})

test("an existing stream keeps its rule, and gets even an unchanged list", async () => {
  const stream = await client.stream(newPath()).create()
  await write(stream, reading("a"))
  await write(stream, reading("a"))
  assert.equal((await messagesOf(stream.read())).length, 2)
  assert.equal((await stream.head()).retentionRule, null)
})

test("nothing is stored if load throws, or returns no list of shares", async () => {
  const stream = client.stream(newPath())
  await write(stream, reading("a"))
  const { offset } = await stream.head()
  for (const list of [
    undefined,
    [],
    {},
    { scopes: "a" },
    { scopes: [...reading("b"), "b:read"] },
  ]) {
    await assert.rejects(
      writeScopes(stream, () => list),
      { name: "TypeError", message: /nothing was stored/ },
    )
  }
  // A database in Headwater throws errors that look like those of the scope stream.
  const conflict = new Conflict(409, "OFFSET_MISMATCH", "of the database")
  const load = test.mock.fn(() => Promise.reject(conflict))
  await assert.rejects(writeScopes(stream, load), conflict)
  assert.deepEqual([load.mock.callCount(), (await stream.head()).offset], [1, offset])
})

test("a flawed entry is left out, and blocks no removal", async () => {
  const stream = client.stream(newPath())
  const flawed = [
    ...["write", "admin", "subscribe", "read,append", undefined].map((action) => ({
      stream: "b",
      actions: ["read", action],
    })),
    ...reading("", "demo/b", "\ud83d", 7, undefined),
    { prefix: "", actions: ["read"] },
    { stream: "b", prefix: "b", actions: ["read"] },
    { stream: "b", actions: "read" },
    null,
  ]
  for (const share of flawed) {
    await write(stream, reading("kept", "removed"))
    const expected = { name: "TypeError", message: /without scopes\[0\]/ }
    await assert.rejects(write(stream, [share, ...reading("kept")], { n: 1 }), expected)
    assert.deepEqual(await listIn(stream), { scopes: ["demo/kept:read"], n: 1 })
  }
  await assert.rejects(write(stream, reading("a"), { n: 1n }), TypeError)
  assert.deepEqual(await listIn(stream), { scopes: ["demo/a:read"] })
})

test("a list above 256 KiB loses its further members, and then its last scopes", async () => {
  const stream = client.stream("/demo/scopes.cy")
  const room = MAX_LIST_BYTES - JSON.stringify({ scopes: ["demo/a:read"], text: "" }).length
  await write(stream, reading("a"), { text: "x".repeat(room) })
  assert.ok(await mayRead("cy", "/demo/a"))
  await assert.rejects(
    write(stream, reading("b"), { text: `é${"x".repeat(room - 1)}` }),
    RangeError,
  )
  assert.deepEqual(await listIn(stream), { scopes: ["demo/b:read"] })

  const names = range(6000).map((id) => `é${id}`.padEnd(40, "x"))
  await assert.rejects(write(stream, reading(...names), { text: "" }), RangeError)
  const list = await listIn(stream)
  const scopes = names.map((name) => `demo/${name}:read`)
  assert.deepEqual(list, { scopes: scopes.slice(0, list.scopes.length) })
  const longer = { scopes: scopes.slice(0, list.scopes.length + 1) }
  assert.ok(Buffer.byteLength(JSON.stringify(longer)) > MAX_LIST_BYTES)
  assert.ok(await mayRead("cy", `/demo/${names[0]}`))
})

test("after a 507, the stream is deleted only if the new list takes a right away", async (t) => {
  const path = newPath()
  const [direct, { stream }] = [client.stream(path), await withoutRoom(t, path)]
  const share = (name, ...actions) =>
    name.endsWith("*") ? { prefix: name.slice(0, -1), actions } : { stream: name, actions }
  const ignored = ["demo/a:write", "demo/a:read,admin", "else/a:read", "*:read", "demo/a*b:read", 7]
  const cases = [
    ["stays", ["demo/a:read"], [share("a", "append", "read"), share("b", "read")]],
    ["stays", ["demo/a:read,append"], [share("a", "read"), share("a", "append")]],
    ["stays", ["demo/ab:read", "demo/ac*:read"], [share("a*", "read")]],
    ["stays", ["demo/a:publish"], [share("a", "snapshot")]],
    ["stays", ["demo/%C3%A9%3a%:read"], [share("é:%", "read")]],
    ["stays", ignored, []],
    ["stays", "no array", []],
    ["goes", ["demo/a:read", "demo/b:read"], [share("a", "read")]],
    ["goes", ["demo/a:read,append"], [share("a", "read")]],
    ["goes", ["demo/a:snapshot"], [share("a", "publish")]],
    ["goes", ["demo/a*:read"], [share("a", "read"), share("ab*", "read")]],
    ["goes", ["demo:read"], [share("a*", "read")]],
    ["goes", ["demo/a:read"], [share("a", "read", "write")]],
  ]
  for (const [expected, scopes, shares] of cases) {
    await (await direct.create()).append([{ scopes }])
    await assert.rejects(write(stream, shares), { status: 507 })
    const stored = await scopesIn(direct).catch(({ code }) => code)
    assert.deepEqual(stored, expected === "stays" ? scopes : "STREAM_NOT_FOUND", String(scopes))
  }
})

test("a full bucket blocks no removal", async () => {
  const bucket = await client.bucket("full").create()
  const stream = bucket.stream("scopes.ada")
  await write(stream, reading("a", "b"))
  await (await bucket.stream("a").create()).append(["x".repeat(1000)])
  const body = new TextEncoder().encode('{"max_bytes":1}')
  const headers = { "content-type": "application/json" }
  await client.request("/-/limits/full", { method: "PUT", headers, body })
  // No template names this stream, so the server gives it no extra room.
  const full = { code: "BUCKET_BYTES_LIMIT" }
  await assert.rejects(write(stream, reading("a", "b", "c")), full)
  assert.deepEqual(await scopesIn(stream), ["full/a:read", "full/b:read"])
  await assert.rejects(write(stream, reading("a")), full)
  await assert.rejects(stream.head(), { status: 404 })
})

test("after a 507, a list that another writer has just stored is not deleted", async (t) => {
  const path = newPath()
  const [direct, { stream, proxy }] = [client.stream(path), await withoutRoom(t, path)]
  await write(direct, reading("a", "b"))
  proxy.inject(/^DELETE/, (exchange) => write(direct, reading("a")).then(() => pass(exchange)))
  await assert.rejects(write(stream, reading("a")), { status: 507 })
  assert.deepEqual(await scopesIn(direct), ["demo/a:read"])
})

test("a list is loaded again if the stream was changed, deleted or replaced meanwhile", async () => {
  const other = new Headwater(server.url, rootKey)
  const changes = [
    (stream) => write(stream, reading("a")),
    (stream) => stream.delete(),
    // The new stream ends at the same offset.
    (stream) => stream.delete().then(() => write(stream, reading("b"))),
  ]
  for (const change of changes) {
    const path = newPath()
    const stream = client.stream(path).withIncarnation()
    await (await stream.create()).append([{ scopes: ["demo/a:read"] }])
    const held = heldLoad(reading("stale"), reading("fresh"))
    const call = writeScopes(stream, held.load)
    await until(() => held.release)
    await change(other.stream(path))
    held.release()
    await call
    assert.deepEqual(await scopesIn(other.stream(path)), ["demo/fresh:read"])
  }
})

test("the calls that wait share one attempt, with the newest load in its context", async () => {
  const path = newPath()
  const loads = []
  const request = new AsyncLocalStorage()
  const call = (id) =>
    writeScopes(client.stream(id % 2 ? `/ds${path}` : path), () => {
      loads.push(request.getStore())
      return { scopes: reading(`doc-${id}`) }
    })
  await Promise.all(range(100).map((id) => request.run(id, call, id)))
  assert.deepEqual([...new Set(loads)].sort(), [0, 99])
  assert.deepEqual(await scopesIn(client.stream(path)), ["demo/doc-99:read"])
})

test("no call of several clients leaves a stale list, even during deletions", async () => {
  const path = newPath()
  const stream = client.stream(path)
  const clients = range(6).map(() => new Headwater(server.url, rootKey))
  let [version, loads] = [0, 0]
  async function load() {
    const list = { scopes: [], version }
    await new Promise((resolve) => setTimeout(resolve, ++loads % 7))
    return list
  }
  async function change(writer) {
    const committed = ++version
    await writeScopes(writer.stream(path), load)
    const list = await listIn(stream).catch((error) => assert.match(error.code, /^STREAM_/))
    assert.ok(!list || list.version >= committed, `${list?.version} is older than ${committed}`)
  }
  for (const round of range(10)) {
    const calls = clients.flatMap((writer) => range(10).map(() => change(writer)))
    const deletions =
      round % 2 ? [] : calls.slice(0, 3).map((call) => call.then(() => stream.delete()))
    await Promise.all([...calls, ...deletions])
    if (round % 2) assert.equal((await listIn(stream)).version, version)
  }
  assert.ok(loads < version, `${loads} loads for ${version} calls`)
})

test("a load that hangs blocks no later call, and cannot undo it", async () => {
  const stream = client.stream(newPath())
  const held = heldLoad(reading("removed"))
  const hung = writeScopes(stream, held.load)
  await until(() => held.release)
  await write(stream, [])
  // The later list also serves the earlier call.
  await hung
  held.release()
  await write(client.stream(newPath()), [])
  assert.deepEqual(await scopesIn(stream), [])
})

test("a cancelled call does not cancel those that share its attempt", async () => {
  for (const cancelled of [0, 1]) {
    const stream = client.stream(newPath())
    const controllers = range(2).map(() => new AbortController())
    const held = heldLoad(reading("a"))
    const first = write(stream, [])
    const calls = controllers.map(({ signal }) => writeScopes(stream, held.load, { signal }))
    await until(() => held.release)
    controllers[cancelled].abort(new Error("gone"))
    await assert.rejects(calls[cancelled], /gone/)
    held.release()
    await Promise.all([first, calls[1 - cancelled]])
    assert.deepEqual(await scopesIn(stream), ["demo/a:read"])
  }
  const stream = client.stream(newPath())
  const signal = AbortSignal.abort()
  await assert.rejects(writeScopes(stream, assert.fail, { signal }), { name: "AbortError" })
  await assert.rejects(stream.head(), { status: 404 })
})

test("calls share nothing if each request has its own credential", async () => {
  const { token: reader } = await client.keys.create({ scopes: ["demo:read"] })
  const token = new AsyncLocalStorage()
  const backend = new Headwater(server.url, () => token.getStore(), { cacheToken: false })
  const stream = backend.stream(newPath())
  const call = (key) => token.run(key, () => write(stream, []).catch(({ status }) => status))
  const results = await Promise.all([rootKey, reader, rootKey, reader, rootKey].map(call))
  assert.deepEqual(results, [undefined, 403, undefined, 403, undefined])
})

test("calls share nothing on an edge runtime", async () => {
  const program = `
    globalThis.EdgeRuntime = "test"
    const { Headwater, writeScopes } = await import("headwater-client")
    const stream = new Headwater("${server.url}", "${rootKey}").stream("${newPath()}")
    const loaded = new Set()
    const call = (id) => writeScopes(stream, () => loaded.add(id) && { scopes: [] })
    await Promise.all([1, 2, 3, 4].map(call))
    console.log(loaded.size)`
  const args = ["--input-type=module", "--eval", program]
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname })
  assert.equal(stdout, "4\n")
})
