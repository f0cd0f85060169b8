// On Cloudflare Workers, no request depends on another one, although they share a client.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { describe, test } from "node:test"
import { Headwater } from "headwater-client"
import { ChatStore } from "headwater-client/ai"
import { ANY_REQUEST } from "../../sdk/scenarios/tests/proxy.mjs"
import * as support from "../../sdk/typescript/tests/support.mjs"
import { HERE } from "./support.mjs"
import { startWorker } from "./workerd.mjs"

const { FAULTS, messagesOf, newPath, proxyWithClient, range, setUp, until } = support
/** Below the client's timeout, after which a wait for another request might end by itself. */
const HANG_MS = 30_000

const { server, client } = await setUp()

async function post(url, body, signal = AbortSignal.timeout(HANG_MS)) {
  const response = await fetch(url, { method: "POST", body: JSON.stringify(body), signal })
  assert.ok(response.ok, `the Worker answered ${response.status}`)
  return response.json()
}

async function setUpWorker(t) {
  const [proxy, path] = [await proxyWithClient(t, server), newPath()]
  const url = await startWorker(t, 'export { default } from "./worker.mjs"', proxy)
  const call = (action, messages, signal) => post(url, { action, path, messages }, signal)
  /** Starts a request whose first request to the server gets no response. Returns its cancel. */
  async function stall(action, messages) {
    const caller = new AbortController()
    const unused = proxy.inject(ANY_REQUEST, FAULTS["never comes"])
    call(action, messages, caller.signal).catch(() => {})
    await until(() => unused.length === 0)
    return () => caller.abort()
  }
  return { proxy, call, stall, stream: await client.stream(path).create() }
}

test("concurrent requests append once, beside stalled and cancelled ones", async (t) => {
  const { proxy, call, stall, stream } = await setUpWorker(t)
  const cancels = [await stall("append", [0]), await stall("append", [1])]
  proxy.inject(ANY_REQUEST, FAULTS["is lost"], FAULTS["is a proxy's 502"])
  await Promise.all(range(20).map((n) => call("append", [2 + n])))
  for (const cancel of cancels) cancel()
  await Promise.all(range(20).map((n) => call("append", [22 + n])))
  const stored = await messagesOf(stream.read())
  assert.deepEqual(
    stored.sort((a, b) => a - b),
    range(42),
  )
})

test("the appends that one request starts together share a subrequest", async (t) => {
  const { proxy, call, stream } = await setUpWorker(t)
  await call("append", range(60))
  assert.deepEqual([await messagesOf(stream.read()), proxy.requests.length], [range(60), 1])
})

test("each follower has its own connection, which outlasts the other followers", async (t) => {
  const { proxy, call, stream } = await setUpWorker(t)
  const connections = () => proxy.requests.filter(({ url }) => url.includes("live=sse"))
  const first = new AbortController()
  call("follow", [], first.signal).catch(() => {})
  await until(() => connections().length === 1)
  const reads = Promise.all(range(3).map(() => call("follow")))
  await Promise.race([reads, until(() => connections().length === 4)])
  first.abort()
  for (const number of range(10)) await stream.append([number])
  await stream.close()
  assert.deepEqual(await reads, [range(10), range(10), range(10)])
  assert.equal(proxy.requests.length, 8, "a follower takes two subrequests")
})

describe("a request does not wait for what a stalled or cancelled one has begun", () => {
  const CASES = {
    "a call of the token function": ["head", false],
    "the request for the keys of webhooks": [
      "verify",
      "INVALID_SIGNATURE: the server has no such key",
    ],
  }
  for (const [name, [action, expected]] of Object.entries(CASES)) {
    test(name, async (t) => {
      const { call, stall } = await setUpWorker(t)
      const cancel = await stall(action)
      cancel()
      await stall(action)
      const results = await Promise.all(range(3).map(() => call(action)))
      assert.deepEqual(results, [expected, expected, expected])
    })
  }
})

test("the guide's chats and answers are written after their responses", async (t) => {
  process.env.HEADWATER_ROOT_KEY = randomUUID()
  const { server } = await setUp("--auth")
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  const { token: key } = await root.keys.create({ scopes: ["demo:read,create,append,delete"] })
  const gate = await root.stream("/demo/gate").create()
  const page = readFileSync(join(HERE, "../../docs/guides/ai-answers.md"), "utf8")
  const [, code] = /^```js\n(.*?)^```$/ms.exec(page)
  const source = code
    .replace('"./model"', '"./model.mjs"')
    .replace('import { authorize } from "./auth"', 'const authorize = (_, id) => id !== "foreign"')
  const url = await startWorker(t, source, { url: server.url, key })

  const question = { id: "question", role: "user", parts: [{ type: "text", text: "Hi" }] }
  const ids = ["one", "two", "stopped"]
  const [links] = await Promise.all([
    Promise.all(range(3).map(() => post(`${url}/api/answer`, { prompt: "Hi" }))),
    ...ids.map((id) => post(`${url}/api/chat`, { id, messages: [question] })),
  ])
  const chats = new ChatStore(root.bucket("demo"))
  const textOf = async (id) => (await chats.load(id))[1]?.parts.map(({ text }) => text).join("")
  for (const id of ids) await until(async () => (await textOf(id)) === "Hel")
  assert.equal((await fetch(`${url}/api/chat?id=stopped`, { method: "DELETE" })).status, 204)
  assert.equal((await fetch(`${url}/api/chat?id=foreign`)).status, 403)
  await gate.close()

  for (const link of links) {
    const answer = new Headwater(server.url, link.token).stream(new URL(link.url).pathname)
    const events = await messagesOf(answer.follow())
    const text = events.map((event) => event.text).join("")
    assert.deepEqual([text, events.at(-1).reason], ["Hello", "complete"])
  }
  for (const id of ["one", "two"]) await until(async () => (await textOf(id)) === "Hello")
  assert.equal(await textOf("stopped"), "Hel")
})
