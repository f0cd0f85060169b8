// What only this package has, behind redirects and sign-in pages. sdk/scenarios has the rest.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater, writeAnswer } from "headwater-client"
import { listen, openProxy, refuse } from "../../scenarios/tests/proxy.mjs"
import { Backend } from "../dist/ai/backend.js"
import { shows, start } from "./chat-pages.mjs"
import { joinLoaded, YJS } from "./documents.mjs"
import { BINARY, messagesOf, newPath, setUp, until } from "./support.mjs"

// The server of the chats has started with it.
delete process.env.HEADWATER_ROOT_KEY
const { server, client } = await setUp()

const redirect =
  (status) =>
  ({ response }) =>
    response.writeHead(status, { location: server.url + response.req.url }).end()

const frontWith = (t, fault) => listen(t, (_, response) => fault({ response }))

const FAULTS = { "a 301": redirect(301), "a 303": redirect(303), "a sign-in page": refuse(200) }

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`behind ${name}, a document keeps its edit, says why, and stores it later`, async (t) => {
    const path = newPath()
    const viewer = await joinLoaded(t, YJS, await client.stream(path, BINARY).create())
    const proxy = await openProxy(t, server.url)
    const editor = await joinLoaded(t, YJS, new Headwater(proxy.url).stream(path, BINARY))
    proxy.always(/^POST \/demo/, fault)
    editor.type("a")
    await until(() => proxy.matching(/^POST \/demo/).length >= 3)
    const codes = editor.errors.map(({ code }) => code)
    assert.deepEqual(
      [editor.log.status, editor.log.unsent, codes],
      ["retrying", 1, ["FOREIGN_RESPONSE"]],
    )
    proxy.rule = () => undefined
    await editor.log.flush()
    await viewer.sees("a")
    assert.equal(editor.log.status, "live")
  })
}

test("behind a 301, PUT and DELETE work, and a writer and an answer fail", async (t) => {
  const moved = new Headwater(await frontWith(t, redirect(301)))
  const stream = await moved.stream(newPath()).create()
  await stream.create()
  await stream.setAttrs({ a: 1 })
  assert.deepEqual(await stream.attrs(), { a: 1 })
  const writer = stream.writer()
  writer.append(1)
  await assert.rejects(writer.flush(), { status: 301, code: "FOREIGN_RESPONSE" })
  assert.equal(writer.unsent, 1)
  await assert.rejects(writeAnswer(stream, ["a"]), { status: 301 })
  await stream.delete()
  await assert.rejects(stream.head(), { status: 404 })
})

test("an application's fetch is called only for its URL, even behind a 307", async (t) => {
  const front = await frontWith(t, redirect(307))
  const origins = new Set()
  const own = (url, init) => origins.add(url.origin) && fetch(url, init)
  const stream = await new Headwater(front, null, { fetch: own }).stream(newPath()).create()
  await stream.append([1])
  assert.deepEqual([await messagesOf(stream.read()), [...origins]], [[1], [front]])
})

test("a fetch that hides its redirects does not turn a read into an append", async (t) => {
  async function hiding(url, init) {
    const response = await fetch(url, { ...init, redirect: "follow" })
    return new Response(response.body, response)
  }
  const moved = new Headwater(await frontWith(t, redirect(302)), null, { fetch: hiding })
  const path = newPath()
  const stream = await client.stream(path).create()
  // From the second message on, the first page is not up to date.
  for (let count = 0; count < 3; count++) {
    await assert.rejects(moved.stream(path).append([1]), { code: "FOREIGN_RESPONSE" })
    await stream.append(["a".repeat(70_000)])
  }
})

test("the error for a redirect shows no signed link", async (t) => {
  const moved = new Headwater(await frontWith(t, redirect(301)), "hwl_secret")
  const error = await moved.stream("/demo/a").close().then(assert.fail, String)
  assert.ok(
    error.includes(`(redirected to ${server.url}/demo/a)`) && !error.includes("secret"),
    error,
  )
})

test("a raw request gets HTML from a stream and the console, but no sign-in page", async (t) => {
  const stream = await client.stream("/v1/stream/a/attrs", { contentType: "text/html" }).create()
  await stream.append(["<p>"])
  assert.equal(await (await client.request("/v1/stream/a/attrs")).text(), "<p>")
  assert.match(await (await client.request("/-/console/")).text(), /<html/)
  const intercepted = new Headwater(await frontWith(t, refuse(200)))
  for (const path of ["/demo/a", "/demo/a/snapshot", "/-/stats"]) {
    await assert.rejects(intercepted.request(path), { code: "FOREIGN_RESPONSE" })
  }
})

test("a chat follows a 308 of its route, and names the target of a 302", async (t) => {
  const { backend, id, open, converse } = await start(t)
  const redirectPosts = (status) => {
    const location = `/moved?id=${id}`
    backend.intercept = ({ method, url }) =>
      method === "POST" && !url.includes("/moved")
        ? new Response(null, { status, headers: { location } })
        : undefined
  }
  const chat = open()
  redirectPosts(308)
  await converse(chat, "1", "one")
  await shows([chat], "ready", "1", "one")
  redirectPosts(302)
  await chat.sendMessage({ text: "2" })
  await shows([chat], "error", "1", "one", "2")
  assert.match(chat.error.message, /redirected to http:.*\/moved\)/)
})

test("a chat does not load the JSON of a catch-all application", async (t) => {
  const { backend, open } = await start(t)
  backend.intercept = () => Response.json({})
  const chat = open()
  await until(() => chat.syncError)
  assert.deepEqual([chat.syncError.code, chat.isLoaded], ["FOREIGN_RESPONSE", undefined])
})

test("a chat's route may answer a stop in its own way, but not with a web page", async () => {
  const methods = []
  const stop = (response) => {
    const route = async (_, { method }) => methods.push(method) && response
    return new Backend(`${server.url}/api/chat`, "a", route).stop({ id: "1" })
  }
  const page = new Response("<h1>Sign in", { headers: { "content-type": "text/html" } })
  await stop(Response.json({ ok: true }))
  await stop(new Response("stopped", { status: 202 }))
  await assert.rejects(stop(page), { code: "FOREIGN_RESPONSE" })
  assert.deepEqual(methods, ["DELETE", "DELETE", "DELETE"])
})

const stubbed = (respond) => new Headwater(server.url, null, { fetch: async () => respond() })

test("a raw write follows the same rule as the methods", async () => {
  const write = (respond) => stubbed(respond).request("/demo/a/attrs", { method: "PUT" })
  assert.equal((await write(() => new Response(null, { status: 204 }))).status, 204)
  await assert.rejects(
    write(() => Response.json({ ok: true })),
    {
      code: "FOREIGN_RESPONSE",
      message: /may have been stored/,
    },
  )
})

test("a result fails a write only if it contradicts it", async () => {
  const running = stubbed(() => Response.json({ paused: false, lease_ttl_ms: 1 }))
  const subscription = running.bucket("demo").subscription("a")
  await subscription.resume()
  await assert.rejects(subscription.pause(), { code: "FOREIGN_RESPONSE" })
})

test("the body of a refusal fails a write, even with a member of the route", async () => {
  const problem = { type: "urn:headwater:error:FORBIDDEN", bucket_id: "demo" }
  const created = stubbed(() => Response.json(problem))
    .bucket("demo")
    .create()
  await assert.rejects(created, /hides the server's refusal FORBIDDEN/)
})
