// Redirects, and programs that answer in place of the server.

import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { base64, ROOT_KEY, receives, TEXT, until } from "./context.mjs"
import { NGINX, startNginx } from "./nginx.mjs"
import { afterServer, openProxy, pass } from "./proxy.mjs"
import { filledStream, PACKAGES, PROGRAMS, WRITES } from "./writes.mjs"

const { CLIENT } = process.env
const CORS = { "access-control-allow-origin": "*" }
const EXPOSED = { "access-control-expose-headers": "*" }
/** A browser would apply a permanent redirect to a later proxy with the same port. */
const UNCACHED = { ...CORS, "cache-control": "no-store" }
const ANY_WRITE = /^(POST|PUT|PATCH|DELETE) /
const FOREIGN = "something else has answered"
const MAY_BE_STORED = new RegExp(`${FOREIGN}.*the write may have been stored`, "s")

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

/** Each has its fault, and words of the error. */
const IMPOSTORS = {
  "a sign-in page": [signInPage, FOREIGN],
  "a redirect to a sign-in page": [redirect(302, () => "/sign-in"), "/sign-in"],
  "a catch-all application": [respond("application/json", '{"ok":true}'), FOREIGN],
  "an empty 200": [respond("text/plain", ""), FOREIGN],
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

for (const [name, [fault, cause]] of Object.entries(IMPOSTORS)) {
  scenarios[`${name} fails each read and each write`] = async (context) => {
    const call = await context.client()
    intercept(context.proxy, ANY_READ, fault)
    for (const [op, members] of await prepareReads(context)) {
      // These commands also work behind a proxy that drops the headers, so they only warn.
      const isPage = name.includes("sign-in")
      if (CLIENT === "cli" && ["bootstrap", "head"].includes(op) && !isPage) continue
      await assert.rejects(call(op, members), new RegExp(cause), op)
    }
    await tryEachWrite(context, call, { fault, cause })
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

/** A route that passes on only the status and the offset, and sends each request as a GET. */
async function withOffsetOfRead({ response, forward }) {
  const { statusCode, headers } = (await forward(undefined, "GET")).resume()
  const offset = { "stream-next-offset": headers["stream-next-offset"] ?? [] }
  response.writeHead(statusCode, { ...CORS, ...EXPOSED, ...offset }).end()
}

/** A route like one in PHP, whose default is a 200 with the content type of web pages. */
const withHeadersAs200 =
  (body) =>
  async ({ response, forward }) => {
    const { statusCode, headers } = (await forward()).resume()
    const passed = Object.entries(headers).filter(([name]) => /^(stream|producer)-/.test(name))
    const sent = { ...CORS, ...EXPOSED, ...Object.fromEntries(passed), "content-type": "text/html" }
    response.writeHead(statusCode < 300 ? 200 : statusCode, sent).end(body)
  }

const hiding = (header) => rewriting(({ [header]: _, ...headers }) => ({ status: 200, headers }))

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
  const toStreams = ["append", "close", "snapshot", "new stream", "fork", "deletion of a stream"]

  scenarios["writes to streams work if a gateway rewrites their bodies"] = async (context) => {
    const setUp = () => intercept(context.proxy, ANY_WRITE, withOwnJson)
    const names = [...toStreams, "attributes", "retention", "rule"]
    await storesEach(context, await context.client(), names, setUp)
  }

  scenarios["writes work if that gateway is behind a 307"] = async (context) => {
    const setUp = () => {
      intercept(context.proxy, ANY_WRITE, moved(307))
      context.proxy.always(/^(POST|PUT|DELETE) \/moved\//, ({ response, forward }) =>
        withOwnJson({
          response,
          forward: () => forward(response.req.url.slice("/moved".length)),
        }),
      )
    }
    await storesEach(context, await context.client(), ["append", "close", "new stream"], setUp)
  }

  scenarios["a route that hides the server's response fails a stored write"] = async (context) => {
    const call = await context.client()
    for (const name of ["append", "close", "snapshot", "new bucket", "pause"]) {
      const { run, isStored } = await WRITES[name].prepare(context)
      intercept(context.proxy, ANY_WRITE, hidingAll)
      await assert.rejects(run(call), MAY_BE_STORED, name)
      assert.ok(await isStored(), name)
    }
  }

  scenarios["behind a gateway that passes on only bodies, a refusal fails"] = async (context) => {
    const call = await context.client()
    const setUp = () => intercept(context.proxy, ANY_WRITE, passingBodies)
    await storesEach(context, call, ["pause", "new subscription"], setUp)
    await assert.rejects(call("close", { path: `/${context.bucket}/missing` }), /STREAM_NOT_FOUND/)
    intercept(context.proxy, /./, passingBodies)
    const withWrongKey = await context.client({ token: "wrong" })
    await assert.rejects(withWrongKey("create_bucket", { bucket: `${context.bucket}-other` }))
  }

  scenarios["a stream can have the content type of refusals"] = async (context) => {
    const stream = { path: `/${context.bucket}/problems`, content_type: "application/problem+json" }
    const call = await context.client()
    await call("create", stream)
    await call("create", stream)
    await call("append", { ...stream, messages: [base64("1")] })
    await call("close", stream)
  }

  scenarios["an append fails if a route answers with the offset of a read"] = async (context) => {
    const call = await context.client()
    const path = await context.stream()
    for (const fault of [withOffsetOfRead, asRead]) {
      intercept(context.proxy, /^POST /, fault)
      await assert.rejects(call("append", { path, messages: [1] }), MAY_BE_STORED)
    }
  }

  scenarios["a result that contradicts the write fails"] = async (context) => {
    const { run } = await WRITES.pause.prepare(context)
    intercept(context.proxy, ANY_WRITE, asRead)
    await assert.rejects(run(await context.client()), MAY_BE_STORED)
  }

  scenarios["a result without the slashes around a name is no contradiction"] = async (context) => {
    const call = await context.client()
    await context.stream("wakes")
    const members = { bucket: context.bucket, subscription: "jobs", pattern: "/job-*/" }
    await call("subscribe", { ...members, wake_stream: "/wakes/" })
    await call("subscribe", { ...members, wake_stream: "/wakes/" })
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

  scenarios["a 200 with the server's headers can have the type of web pages"] = async (context) => {
    for (const body of ["", "stored"]) {
      const setUp = () => intercept(context.proxy, /^POST /, withHeadersAs200(body))
      await storesEach(context, await context.client(), ["append", "close"], setUp)
    }
  }

  scenarios["a bare 201 or 204 confirms a write, and other responses do not"] = async (context) => {
    const call = await context.client()
    const path = await context.stream()
    const answerWith = (status, body) =>
      intercept(context.proxy, ANY_WRITE, ({ response }) =>
        response.writeHead(status, CORS).end(body),
      )
    for (const op of ["create", "close", "delete"]) {
      for (const status of [201, 204]) {
        answerWith(status)
        await call(op, { path })
      }
      for (const [status, body] of [[200], [201, "created"], [202]]) {
        answerWith(status, body)
        await assert.rejects(call(op, { path }), MAY_BE_STORED, `${op} with ${status}`)
      }
    }
    assert.equal(context.proxy.matching(ANY_WRITE).length, 15)
  }

  scenarios["an append works if a route changes the status of refusals"] = async (context) => {
    const call = await context.client()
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

  scenarios["other writes fail if a gateway rewrites their bodies"] = async (context) => {
    const call = await context.client()
    // These have no header of a stream that could confirm them.
    for (const name of ["seek", "deletion of a bucket", "revocation of a key"]) {
      const { run } = await WRITES[name].prepare(context)
      intercept(context.proxy, ANY_WRITE, withOwnJson)
      await assert.rejects(run(call), MAY_BE_STORED, name)
    }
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
  scenarios["a 200 to an append with a producer needs Producer-Seq"] = async (context) => {
    const { run } = await WRITES.append.prepare(context)
    intercept(context.proxy, ANY_WRITE, hiding("producer-seq"))
    await assert.rejects(run(await context.client()), MAY_BE_STORED)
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
