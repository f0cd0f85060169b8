// Redirects, and programs that answer in place of the server.

import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { BINARY, base64, ROOT_KEY, receives, TEXT, until } from "./context.mjs"
import { NGINX, startNginx } from "./nginx.mjs"
import { afterServer, drop, openProxy, pass } from "./proxy.mjs"
import { filledStream, PACKAGES, PROGRAMS, WRITES } from "./writes.mjs"

const { CLIENT } = process.env
const CORS = { "access-control-allow-origin": "*" }
const EXPOSED = { "access-control-expose-headers": "*" }
/** A browser would apply a permanent redirect to a later proxy with the same port. */
const UNCACHED = { ...CORS, "cache-control": "no-store" }
const ANY_WRITE = /^(POST|PUT|PATCH|DELETE) /
const FOREIGN = "something else has answered"
/** For responses that a route can also send after it has stored the write. */
const STRICT = { strict_writes: true }

const respond =
  (type, body) =>
  ({ response }) =>
    response.writeHead(200, { ...CORS, "content-type": type }).end(body)

const redirect =
  (status, locate) =>
  ({ response }) =>
    response.writeHead(status, { ...UNCACHED, location: locate(response.req.url) }).end()

const moved = (status) => redirect(status, (url) => `/moved${url}`)
const signInPage = respond("text/html", "<!doctype html><h1>Sign in</h1>")

/** Each has its fault, words of the error, and the options of the client. */
const IMPOSTORS = {
  "a sign-in page": [signInPage, FOREIGN],
  "a redirect to a sign-in page": [redirect(302, () => "/sign-in"), "/sign-in"],
  "a catch-all application": [respond("application/json", '{"ok":true}'), FOREIGN, STRICT],
  "an empty 200": [respond("text/plain", ""), FOREIGN, STRICT],
}

/** Applies `fault` to the requests that match. The server is also below `/moved`. */
function intercept(proxy, requests, fault) {
  proxy.rule = ({ line }) => {
    const [method, url] = line.split(" ")
    if (url.startsWith("/moved/")) {
      return ({ response, forward }) =>
        pass({ response, forward: () => forward(url.slice("/moved".length)) })
    }
    if (method === "OPTIONS") return pass
    if (url === "/sign-in") return signInPage
    return requests.test(line) ? fault : pass
  }
}

/** Each write is stored and succeeds, or is not and names `cause`. Without one, none may fail. */
async function tryEachWrite(context, call, { fault, cause, except = [] }) {
  const wrong = []
  for (const [name, write] of Object.entries(WRITES)) {
    if (write.clients && !write.clients.includes(CLIENT)) continue
    if (except.includes(name)) continue
    const { run, isStored } = await write.prepare(context)
    if (fault) intercept(context.proxy, write.requests ?? ANY_WRITE, fault)
    const failure = await run(call).then(
      () => undefined,
      ({ message }) => message,
    )
    const mayFail = write.isRefused || (cause !== undefined && failure?.includes(cause))
    const wasStored = await isStored()
    if (failure ? wasStored || !mayFail : !wasStored) wrong.push({ name, wasStored, failure })
  }
  assert.deepEqual(wrong, [])
}

/** Each read, with a function that checks its result. */
async function prepareReads(context) {
  const { bucket, direct } = context
  const { path, offset } = await filledStream(context)
  await direct("PUT", `${path}/snapshot/${offset}`, 7)
  await direct("POST", "/-/keys", { scopes: [`${bucket}:read`], label: `read ${bucket}` })
  const listings = [
    ["list", { bucket }, (ids) => ids.includes(path.split("/").at(-1))],
    ["list_keys", {}, (labels) => labels.includes(`read ${bucket}`)],
  ]
  if (CLIENT === "console") return listings
  return [
    ...listings,
    ["read", { path }, ({ messages }) => `${messages}` === "0"],
    ["head", { path }, (tail) => tail === offset],
    ["bootstrap", { path }, (snapshot) => snapshot === "7"],
  ]
}

/** The console has to load, and to know its user. */
const ANY_READ = /^(GET|HEAD) (?!\/-\/(console|me))/

const scenarios = {}
export default scenarios

for (const status of [301, 302, 303, 307, 308]) {
  const isFollowed = status >= 307
  const outcome = isFollowed ? "is stored" : "is stored, or names the target"
  scenarios[`behind a ${status}, reads work, and each write ${outcome}`] = async (context) => {
    const call = await context.client()
    intercept(context.proxy, ANY_READ, moved(status))
    for (const [op, members, isRight] of await prepareReads(context)) {
      assert.ok(isRight(await call(op, members)), op)
    }
    const cause = isFollowed ? undefined : `${context.proxy.url}/moved/`
    await tryEachWrite(context, call, { fault: moved(status), cause })
  }
}

for (const [name, [fault, cause, options]] of Object.entries(IMPOSTORS)) {
  scenarios[`${name} fails each read and each write`] = async (context) => {
    const call = await context.client()
    intercept(context.proxy, ANY_READ, fault)
    for (const [op, members] of await prepareReads(context)) {
      // These commands also work behind a proxy that drops the headers, so they only warn.
      if (CLIENT === "cli" && ["bootstrap", "head"].includes(op) && options === STRICT) continue
      await assert.rejects(call(op, members), new RegExp(cause), op)
    }
    await tryEachWrite(context, options ? await context.client(options) : call, { fault, cause })
  }
}

/** Passes a request on, and lets `change` rewrite a success that has no body. */
const rewriting =
  (change) =>
  async ({ response, forward }) => {
    const upstream = await forward()
    const { "content-length": _, ...headers } = upstream.headers
    const original = { status: upstream.statusCode, headers, body: await buffer(upstream) }
    const isChanged = original.status < 300 && original.body.length === 0
    const sent = { ...original, ...(isChanged && change(headers)) }
    response.writeHead(sent.status, sent.headers).end(sent.body)
  }

const withoutHeaders = rewriting(() => ({ headers: CORS }))
const withOwnJson = rewriting((headers) => ({
  status: 200,
  headers: { ...headers, "content-type": "application/json" },
  body: '{"ok":true}',
}))

const busy =
  (status, seconds = 0) =>
  ({ response }) =>
    response.writeHead(status, { ...CORS, ...EXPOSED, "retry-after": seconds }).end()

/** A route that passes on the server's headers, but turns each refusal into `status`. */
const refusingWith =
  (status) =>
  async ({ response, forward }) => {
    const upstream = (await forward()).resume()
    const { "content-length": _, ...headers } = upstream.headers
    if (upstream.statusCode < 300) response.writeHead(200, { ...headers, "content-length": 2 })
    else response.writeHead(status, headers)
    response.end("{}")
  }

/** A route that passes on each write, and always answers with the same JSON. */
async function hidingRefusals({ response, forward }) {
  const { "content-length": _, ...headers } = (await forward()).resume().headers
  response.writeHead(200, { ...headers, "content-type": "application/json" }).end('{"ok":true}')
}

/** A gateway that passes on only the body, with the status 200. */
async function passingBodies({ response, forward }) {
  respond("application/json", await buffer(await forward()))({ response })
}

/** A route that passes on each request, and answers as a catch-all does. */
const hidingAll = afterServer(respond("application/json", '{"ok":true}'))

/** A route whose HTTP client follows a redirect of the server with a GET, as that of Go does. */
async function asRead({ response, forward }) {
  const upstream = await forward(undefined, "GET")
  const headers = { ...upstream.headers, ...EXPOSED }
  delete headers["content-security-policy"]
  delete headers["stream-up-to-date"]
  response.writeHead(upstream.statusCode, headers).end(await buffer(upstream))
}

/** A route with its own response, whose `fetch` follows a 301 of the server. */
async function withPostAsRead({ response, forward }) {
  const method = response.req.method.replace("POST", "GET")
  const { statusCode } = (await forward(undefined, method)).resume()
  const headers = { ...CORS, "content-type": "application/json" }
  response.writeHead(statusCode < 300 ? 200 : statusCode, headers).end("{}")
}

/** A route that passes on only the status and the offset, and sends each request with `method`. */
const withOnlyOffset =
  (method, body) =>
  async ({ response, forward }) => {
    const { statusCode, headers } = (await forward(undefined, method)).resume()
    const offset = { "stream-next-offset": headers["stream-next-offset"] ?? [] }
    response.writeHead(statusCode, { ...CORS, ...EXPOSED, ...offset }).end(body)
  }

/** A route like one in PHP, whose default is a 200 with the content type of web pages. */
const withOffsetAs200 =
  (body) =>
  async ({ response, forward }) => {
    const { statusCode, headers } = (await forward()).resume()
    const offset = { "stream-next-offset": headers["stream-next-offset"] ?? [] }
    const sent = { ...CORS, ...EXPOSED, ...offset, "content-type": "text/html" }
    response.writeHead(statusCode < 300 ? 200 : statusCode, sent).end(body)
  }

/** The probes among the requests. */
async function emptyPosts(proxy) {
  const posts = proxy.matching(/^POST /).filter(({ headers }) => !headers["stream-closed"])
  // A worker that is cancelled can break off its request.
  const bodies = await Promise.allSettled(posts.map(({ body }) => body))
  return posts.filter((_, index) => bodies[index].value?.length === 0).map(({ line }) => line)
}

/** Each of these writes succeeds after `setUp`, and is stored. */
async function storesEach(context, call, names, setUp) {
  for (const name of names) {
    const { run, isStored } = await WRITES[name].prepare(context)
    setUp()
    await run(call)
    assert.ok(await isStored(), name)
  }
}

if (PROGRAMS.includes(CLIENT)) {
  const withoutResult = ["close", "snapshot", "new bucket", "deletion of a subscription"]

  scenarios["writes work behind a route that hides their refusals"] = async (context) => {
    const setUp = () => intercept(context.proxy, ANY_WRITE, hidingRefusals)
    const names = ["append", "attributes", "deletion of a stream", ...withoutResult]
    await storesEach(context, await context.client(), names, setUp)
  }

  scenarios["writes work if that route is behind a 307"] = async (context) => {
    const setUp = () => {
      intercept(context.proxy, ANY_WRITE, moved(307))
      context.proxy.always(/^(POST|PUT|DELETE) \/moved\//, ({ response, forward }) =>
        hidingRefusals({
          response,
          forward: () => forward(response.req.url.slice("/moved".length)),
        }),
      )
    }
    await storesEach(context, await context.client(), ["append", ...withoutResult], setUp)
  }

  scenarios["behind a gateway that passes on only bodies, a refusal fails"] = async (context) => {
    const call = await context.client(STRICT)
    const setUp = () => intercept(context.proxy, ANY_WRITE, passingBodies)
    await storesEach(context, call, withoutResult, setUp)
    await assert.rejects(call("close", { path: `/${context.bucket}/missing` }), /STREAM_NOT_FOUND/)
    intercept(context.proxy, /./, passingBodies)
    const withWrongKey = await context.client({ token: "wrong" })
    await assert.rejects(withWrongKey("create_bucket", { bucket: `${context.bucket}-other` }))
  }

  scenarios["a hidden refusal fails, even if the route rejects the probe"] = async (context) => {
    const call = await context.client(STRICT)
    const first = [passingBodies]
    intercept(context.proxy, ANY_WRITE, (exchange) => (first.pop() ?? busy(500))(exchange))
    const refused = call("set_attrs", { path: `/${context.bucket}/missing`, attrs: {} })
    await assert.rejects(refused, new RegExp(FOREIGN))
  }

  scenarios["a stream can have the content type of refusals"] = async (context) => {
    const stream = { path: `/${context.bucket}/problems`, content_type: "application/problem+json" }
    const call = await context.client(STRICT)
    await call("create", stream)
    await call("create", stream)
    await call("append", { ...stream, messages: [base64("1")] })
    await call("close", stream)
    assert.deepEqual(await emptyPosts(context.proxy), [])
  }

  scenarios["writes work behind a route that looks like a catch-all"] = async (context) => {
    const names = CLIENT === "cli" ? [...withoutResult, "append", "writer"] : withoutResult
    const setUp = () => intercept(context.proxy, /./, hidingAll)
    await storesEach(context, await context.client(), names, setUp)
  }

  scenarios["a route that hides a read in place of a write fails only a strict one"] = async (
    context,
  ) => {
    const call = await context.client()
    const strict = await context.client(STRICT)
    const path = await context.stream(undefined, { "content-type": BINARY.content_type })
    for (const fault of [withPostAsRead, withOnlyOffset("GET", "[0]"), asRead]) {
      intercept(context.proxy, /^POST /, fault)
      await call("close", { path })
      await assert.rejects(strict("close", { path }), new RegExp(FOREIGN))
    }
  }

  scenarios["messages are no answer to a write"] = async (context) => {
    const call = await context.client()
    intercept(context.proxy, ANY_WRITE, ({ response, forward }) =>
      pass({ response, forward: () => forward(undefined, "GET") }),
    )
    for (const name of ["append", "close", "deletion of a stream"]) {
      const { run } = await WRITES[name].prepare(context)
      await assert.rejects(run(call), new RegExp(FOREIGN), name)
    }
  }

  scenarios["a route with its own response gets each write once"] = async ({
    client,
    proxy,
    stream,
  }) => {
    const call = await client()
    for (const fault of [withOwnJson, hidingRefusals]) {
      const path = await stream()
      intercept(proxy, ANY_WRITE, fault)
      await call("set_attrs", { path, attrs: {} })
      await call("append", { path, messages: [1] })
      await call("close", { path })
      await call("delete", { path })
      const sent = proxy.matching(new RegExp(`^(?!HEAD|OPTIONS).*${path}`))
      assert.deepEqual(
        sent.map(({ line }) => line.split(" ")[0]),
        ["PUT", "POST", "POST", "DELETE"],
      )
    }
  }

  scenarios["a 200 with only an offset causes no probe"] = async (context) => {
    const setUp = () => intercept(context.proxy, /^POST /, withOffsetAs200(""))
    await storesEach(context, await context.client(), ["append", "close"], setUp)
    assert.deepEqual(await emptyPosts(context.proxy), [])
  }

  scenarios["HTML with an offset is no web page"] = async (context) => {
    const setUp = () => intercept(context.proxy, /^POST /, withOffsetAs200("stored"))
    await storesEach(context, await context.client(), ["append", "close"], setUp)
  }

  scenarios["the server's own responses cause no probe"] = async (context) => {
    const call = await context.client(STRICT)
    await tryEachWrite(context, call, {})
    const { run } = await WRITES["new subscription"].prepare(context)
    await context.direct("DELETE", `/-/subscriptions/${context.bucket}/new`)
    await run(call)
    await run(call)
    assert.deepEqual(await emptyPosts(context.proxy), [])
  }

  scenarios["strict writes tell the offset of a read from a receipt"] = async (context) => {
    const call = await context.client(STRICT)
    const names = ["append", "close"]
    await storesEach(context, call, names, () =>
      intercept(context.proxy, /^POST /, withOnlyOffset()),
    )
    intercept(context.proxy, /^POST /, withOnlyOffset("GET"))
    for (const name of names) {
      const { run } = await WRITES[name].prepare(context)
      await assert.rejects(run(call), new RegExp(FOREIGN), name)
    }
  }

  scenarios["a proxy's fixed 200 without a date confirms no strict write"] = async (context) => {
    const call = await context.client(STRICT)
    const { run } = await WRITES.close.prepare(context)
    intercept(context.proxy, ANY_WRITE, ({ response }) => {
      response.sendDate = false
      response.writeHead(200, { ...CORS, "content-length": 0 }).end()
    })
    await assert.rejects(run(call), new RegExp(FOREIGN))
  }

  scenarios["a catch-all with 204 confirms no strict write"] = async (context) => {
    const call = await context.client(STRICT)
    const { run } = await WRITES.close.prepare(context)
    const empty = ({ response }) => response.writeHead(204, CORS).end()
    intercept(context.proxy, /./, empty)
    await assert.rejects(run(call), new RegExp(FOREIGN))
  }

  scenarios["a probe does not wait beyond the time for retries"] = async (context) => {
    const call = await context.client(STRICT)
    const { run } = await WRITES.close.prepare(context)
    const first = [withOwnJson]
    intercept(context.proxy, ANY_WRITE, (exchange) => (first.pop() ?? busy(429, 900))(exchange))
    await assert.rejects(run(call), new RegExp(FOREIGN))
    assert.equal((await emptyPosts(context.proxy)).length, 1)
  }

  scenarios["a gateway's refusal of a probe confirms no write"] = async (context) => {
    const call = await context.client(STRICT)
    for (const status of [429, 503]) {
      const { run } = await WRITES.close.prepare(context)
      const first = [respond("application/json", '{"ok":true}')]
      intercept(context.proxy, ANY_WRITE, (exchange) => (first.pop() ?? busy(status))(exchange))
      await assert.rejects(run(call), new RegExp(FOREIGN))
    }
  }

  scenarios["a probe is repeated after a gateway's refusal"] = async (context) => {
    const call = await context.client(STRICT)
    const { run, isStored } = await WRITES.attributes.prepare(context)
    const faults = [withOwnJson, drop, busy(429), busy(503)]
    intercept(context.proxy, ANY_WRITE, (exchange) => (faults.shift() ?? withOwnJson)(exchange))
    await run(call)
    assert.deepEqual([faults, await isStored()], [[], true])
  }

  scenarios["an append works if a route changes the status of refusals"] = async (context) => {
    const call = await context.client(STRICT)
    for (const status of [200, 502]) {
      const { run, isStored } = await WRITES.append.prepare(context)
      intercept(context.proxy, ANY_WRITE, refusingWith(status))
      await run(call)
      assert.ok(await isStored())
    }
  }

  scenarios["a refused append fails if a route turns refusals into 200"] = async (context) => {
    const call = await context.client()
    const { path } = await filledStream(context)
    await call("close", { path })
    intercept(context.proxy, ANY_WRITE, refusingWith(200))
    await assert.rejects(call("append", { path, messages: [1] }))
  }

  scenarios["each write works if a proxy rewrites its status and body"] = async (context) => {
    await tryEachWrite(context, await context.client(), { fault: withOwnJson })
    assert.deepEqual(await emptyPosts(context.proxy), [])
  }

  scenarios["a write without a result works if a proxy drops its headers"] = async (context) => {
    const withOffset = [
      "append",
      "writer",
      "batch",
      "concurrent appends",
      "update",
      "stop of an answer",
    ]
    const except = CLIENT === "cli" ? [] : withOffset
    const call = await context.client()
    // Some writes begin with a HEAD, which needs only the content type.
    const typed = rewriting((headers) => ({
      headers: { ...CORS, "content-type": headers["content-type"] },
    }))
    if (CLIENT === "cli") {
      intercept(context.proxy, /^HEAD /, typed)
      await call("append", { path: await context.stream(), messages: [1] })
    }
    await tryEachWrite(context, call, { fault: withoutHeaders, except })
  }
}

// A browser has followed this redirect before the console starts.
if (PROGRAMS.includes(CLIENT)) {
  scenarios["behind nginx's redirect to HTTPS, no write is falsely reported"] = async (context) => {
    if (!NGINX) return context.t.skip("nginx is not installed")
    const { url, target } = await startNginx(context.t, context.server.url)
    await tryEachWrite(context, await context.client({ url }), { cause: target })
  }
}

scenarios["a loop of redirects ends a write"] = async ({ client, proxy, stream }) => {
  const call = await client({ retry_for_ms: 0 })
  const loop = redirect(307, (url) => url)
  intercept(proxy, ANY_WRITE, loop)
  await assert.rejects(call("close", { path: await stream() }), /redirect/)
}

if (PACKAGES.includes(CLIENT)) {
  scenarios["an append to a catch-all also fails without strict writes"] = async (context) => {
    const [fault, cause] = IMPOSTORS["a catch-all application"]
    const updates = ["update", "update of several streams"]
    const appends = ["append", "writer", "batch", "concurrent appends", ...updates]
    const except = Object.keys(WRITES).filter((name) => !appends.includes(name))
    await tryEachWrite(context, await context.client(), { fault, cause, except })
  }

  scenarios["a route that wraps each body stores no probe"] = async (context) => {
    const { proxy, server } = context
    const path = await context.stream()
    intercept(proxy, /^POST /, async ({ response }) => {
      const { headers: received, body } = proxy.matching(/^POST /).at(-1)
      const passed = Object.entries(received).filter(([name]) => /^(auth|producer)/.test(name))
      const headers = [...passed, ["content-type", "application/json"]]
      const wrapped = JSON.stringify({ text: `${await body}` })
      const upstream = await fetch(server.url + path, { method: "POST", headers, body: wrapped })
      const offset = { "stream-next-offset": upstream.headers.get("stream-next-offset") ?? [] }
      response.writeHead(upstream.status, { ...CORS, ...EXPOSED, ...offset }).end("stored")
    })
    proxy.always(/^PUT /, refusingWith(502))
    const call = await context.client(STRICT)
    await call("create", { path })
    await call("append", { path, messages: [1] })
    assert.equal((await emptyPosts(proxy)).length, 2)
    assert.deepEqual(await context.stored(path), [{ text: "[1]" }])
  }

  scenarios["a writer that has failed has its unsent messages"] = async (context) => {
    const call = await context.client()
    // The last two are the halves of a character.
    const texts = { ...TEXT, messages: ["a", [0xc3], [0xa9]].map(base64) }
    for (const fault of [moved(301), signInPage]) {
      for (const members of [{ messages: [1, [2], { a: 3 }] }, texts]) {
        const type = members.content_type ?? "application/json"
        const path = await context.stream(undefined, { "content-type": type })
        const unsent = call("unsent", { path, ...members })
        intercept(context.proxy, ANY_WRITE, async (exchange) => {
          await until(() => unsent.items.includes("queued"))
          await fault(exchange)
        })
        assert.deepEqual(await unsent, members.messages)
      }
    }
    intercept(context.proxy, ANY_WRITE, pass)
    assert.deepEqual(await call("unsent", { path: await context.stream(), messages: [1] }), [])
  }

  scenarios["a worker reports that its reads lack their headers"] = async (context) => {
    const { run } = await WRITES.acknowledgement.prepare(context)
    intercept(context.proxy, /^GET \/(?!-\/)/, passingBodies)
    await assert.rejects(run(await context.client()), new RegExp(FOREIGN))
  }

  scenarios["a bare 201 confirms no strict write"] = async ({ client, proxy, stream }) => {
    const call = await client(STRICT)
    intercept(proxy, ANY_WRITE, ({ response }) => response.writeHead(201, CORS).end())
    for (const op of ["create", "close"]) {
      await assert.rejects(call(op, { path: await stream() }), new RegExp(FOREIGN), op)
    }
  }

  scenarios["if a proxy passes on only streams, a bucket has to exist"] = async (context) => {
    const { bucket, proxy } = context
    const call = await context.client()
    const { token } = await context.key(`${bucket}/own-*:read`)
    const strict = await context.client(STRICT)
    const withNarrowKey = await context.client({ token })
    for (const fault of [signInPage, respond("application/json", "{}")]) {
      intercept(proxy, /^\w+ \/[^/]*(\/streams\b.*)?$/, fault)
      await call("create_bucket", { bucket })
      await withNarrowKey("create_bucket", { bucket })
      await strict("create_bucket", { bucket })
      const failing = fault === signInPage ? call : strict
      const created = failing("create_bucket", { bucket: `${bucket}-new` })
      await assert.rejects(created, new RegExp(FOREIGN))
    }
  }

  scenarios["another origin gets a write, but not its credential"] = async (context) => {
    const other = await openProxy(context.t, context.server.url)
    const toOther = redirect(307, (url) => other.url + url)
    intercept(context.proxy, ANY_WRITE, toOther)
    const call = await context.client()
    const append = call("append", { path: await context.stream(), messages: [1] })
    await assert.rejects(append, { status: 401, detail: new RegExp(other.url) })
    assert.equal(`${await other.matching(/^POST/)[0].body}`, "[1]")
    const seen = other.requests.map(({ line, headers }) => [line, headers])
    assert.ok(!JSON.stringify(seen).includes(ROOT_KEY))
  }

  scenarios["a worker reports a redirect that drops the token of its wake"] = async (context) => {
    const toServer = redirect(307, (url) => context.server.url + url)
    const { run } = await WRITES.acknowledgement.prepare(context)
    intercept(context.proxy, /\/ack\b/, toServer)
    await assert.rejects(run(await context.client()), /token of the wake is missing.*redirected to/)
  }

  scenarios["a read ends if a route drops Stream-Up-To-Date"] = async (context) => {
    const { path } = await filledStream(context)
    intercept(context.proxy, /^GET /, asRead)
    const { messages } = await (await context.client())("read", { path })
    assert.deepEqual(messages, [0])
  }

  scenarios["a link is signed through a 307, and not by a catch-all"] = async (context) => {
    const { token } = await context.key(`${context.bucket}:read`)
    const call = await context.client({ token })
    const path = await context.stream()
    intercept(context.proxy, ANY_WRITE, moved(307))
    assert.match(await call("link", { path }), /token=hwl_/)
    intercept(context.proxy, ANY_WRITE, respond("application/json", "{}"))
    await assert.rejects(call("link", { path }), new RegExp(FOREIGN))
  }

  for (const status of [301, 307]) {
    scenarios[`a follower gets new messages through a ${status}`] = async (context) => {
      intercept(context.proxy, /./, moved(status))
      const { path } = await filledStream(context)
      const follower = (await context.client())("follow", { path })
      await receives(follower, [0])
      await context.append(path, 1)
      await receives(follower, [0, 1])
    }
  }
}
