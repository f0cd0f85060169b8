import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { test } from "node:test"
import { Headwater, openSharedLog, signLink } from "headwater-client"
import { messagesOf, newPath, SURFACES, setUp, until, watched } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth")
async function createKey(scope) {
  const created = await fetch(`${server.url}/-/keys`, {
    method: "POST",
    headers: { authorization: `Bearer ${rootKey}`, "content-type": "application/json" },
    body: JSON.stringify({ scopes: [scope] }),
  })
  return (await created.json()).token
}
const key = await createKey("*:read,create,append")
const open = (path, token) => new Headwater(server.url, token).stream(path)

for (const surface of SURFACES) {
  test(`${surface}: a link reads its stream and nothing else`, async () => {
    const path = newPath(surface)
    const stream = await open(path, key).create()
    await stream.append([1])
    const link = await stream.link({ expiresInSeconds: 600 })
    assert.deepEqual(await (await fetch(link.url)).json(), [1])
    assert.ok(link.expiresAtMs > Date.now() && link.expiresAtMs < Date.now() + 602_000)
    for (const token of [link.token, signLink(key, path)]) {
      assert.deepEqual(await messagesOf(open(path, token).bootstrap()), [1])
      await assert.rejects(open(path, token).append([2]), { status: 403 })
      await assert.rejects(open(`${path}2`, token).head(), { status: 403 })
    }
  })
}

test("a reader renews a link that expires, even if the renewal fails at first", async () => {
  const path = newPath()
  const stream = await open(path, key).create()
  let calls = 0
  const renew = () => {
    if (++calls === 2) throw new TypeError("fetch failed")
    return signLink(key, path, { expiresInSeconds: calls === 1 ? 1 : 600 })
  }
  // With the cache, only the expiry causes a further call, whichever request it meets.
  const reader = new Headwater(server.url, renew, { cacheToken: true })
  const read = messagesOf(reader.stream(path).follow())
  await until(() => calls === 3)
  await stream.close(1)
  assert.deepEqual([await read, calls], [[1], 3])
})

test("a missing or wrong credential is not retried", async () => {
  for (const token of [null, "wrong", () => "wrong"]) {
    await assert.rejects(open(newPath(), token).follow().next(), { status: 401 })
  }
  assert.throws(() => signLink(rootKey, "/demo/a"), TypeError)
  assert.throws(() => signLink(key, "/demo/a", { expiresInSeconds: 0 }), RangeError)
})

test("a shared log under a rule stores nothing if its key cannot publish", async (t) => {
  const stream = await open(newPath(), key).create({ retentionRule: "max-age=1d" })
  const { log, events } = watched(t, (options) => openSharedLog(stream, { ...options, apply() {} }))
  await until(() => log.status === "live")
  log.send(1)
  await assert.rejects(log.flush(), { code: "FORBIDDEN", message: /allow the action publish/ })
  assert.ok(events.includes("FORBIDDEN"))
  assert.deepEqual(await messagesOf(stream.read()), [])
})

test("a writer that cannot read appends", async () => {
  const path = newPath()
  const stream = await open(path, key).create()
  const writer = open(path, await createKey("*:append")).writer()
  writer.append(1)
  await writer.flush()
  assert.deepEqual(await messagesOf(stream.read()), [1])
})

test("request sends the credential, returns the response, and throws a refusal", async () => {
  const client = new Headwater(server.url, key)
  const me = await (await client.request("/-/me")).json()
  assert.deepEqual(me.scopes, ["*:read,append,create"])
  const path = "/demo/request"
  const write = { headers: { "content-type": "text/plain" }, body: new TextEncoder().encode("a") }
  assert.equal((await client.request(path, { method: "PUT", ...write })).status, 201)
  assert.equal((await client.request(path, { method: "POST", ...write })).status, 204)
  assert.equal(await (await client.request(path, { query: { offset: 1 } })).text(), "a")
  await assert.rejects(client.request("/-/keys"), { status: 403, code: "FORBIDDEN" })
  for (const wrong of ["-/me", "/-/me?a=1"]) assert.throws(() => client.request(wrong), TypeError)
})
