// The package inside a framework or a web page. No request reaches a server.

import assert from "node:assert/strict"
import { generateKeyPairSync, sign } from "node:crypto"
import { test } from "node:test"
import { runInNewContext } from "node:vm"
import { Headwater } from "headwater-client"
import { LIST } from "./state-support.mjs"
import { all } from "./support.mjs"

const SERVER = "http://127.0.0.1:4437"
const errorWith = (members) => Object.assign(new Error("from the framework"), members)

/** What SvelteKit's `error()` throws. */
class HttpError {
  constructor(status) {
    this.status = status
    this.body = { message: "Sorry" }
  }
}

/** What React Router's `data()` returns. */
const data = (status) => ({ type: "DataWithResponseInit", data: "Sorry", init: { status } })

/** As Next.js 14 to 16, React Router and SvelteKit throw them. */
const SIGNALS = {
  "dynamic usage": errorWith({ digest: "DYNAMIC_SERVER_USAGE" }),
  "the end of a prerender": errorWith({ digest: "HANGING_PROMISE_REJECTION" }),
  "a route that must be static": errorWith({ code: "NEXT_STATIC_GEN_BAILOUT" }),
  "React's postpone": errorWith({ $$typeof: Symbol.for("react.postpone") }),
  "redirect()": errorWith({ digest: "NEXT_REDIRECT;replace;/sign-in;307;" }),
  "notFound()": errorWith({ digest: "NEXT_HTTP_ERROR_FALLBACK;404" }),
  "a redirect of React Router": new Response(null, { status: 302, headers: { location: "/" } }),
  "a 404 of React Router's data()": data(404),
  "a 404 of SvelteKit": { status: 404, body: { message: "Not found" } },
}

const FAILURES = {
  "a failed server action": errorWith({ digest: "2816457093" }),
  "an error with a status": errorWith({ status: 404 }),
  "a received response": { status: 404, url: "http://127.0.0.1/token" },
  "a plain object with 401": { status: 401, body: { message: "Sorry" } },
  "an error with 403": errorWith({ status: 403, body: {} }),
  "a received 401": Object.defineProperty(new Response(null, { status: 401 }), "url", {
    value: "http://127.0.0.1/token",
  }),
  "a 500 of SvelteKit": new HttpError(500),
}

const REFUSALS = {
  "SvelteKit's error()": (status) => new HttpError(status),
  "React Router's data()": data,
  "a Response": (status) => new Response(null, { status }),
}

const CALLS = [
  (bucket) => bucket.stream("a").head(),
  (bucket) => all(bucket.stream("a").read()),
  (bucket) => all(bucket.stream("a").follow()),
  (bucket) => bucket.stream("a").append([1]),
  (bucket) => bucket.stream("a").state(LIST).load(),
  (bucket) => all(bucket.follow()),
]

for (const [name, signal] of Object.entries(SIGNALS)) {
  test(`${name} reaches the framework without a retry`, async () => {
    const onRetry = () => assert.fail("it was retried")
    const fail = () => Promise.reject(signal)
    const wrap = () => Promise.reject(new TypeError("my fetch failed", { cause: signal }))
    const clients = [fail, wrap].flatMap((thrower) => [
      new Headwater(SERVER, null, { fetch: thrower, onRetry }),
      new Headwater(SERVER, thrower, { cacheToken: true, onRetry }),
      new Headwater(SERVER, thrower, { cacheToken: false, onRetry }),
    ])
    for (const client of clients) {
      for (const call of CALLS) {
        await assert.rejects(call(client.bucket("demo")), (thrown) => thrown === signal)
      }
    }
  })
}

for (const [name, refusalWith] of Object.entries(REFUSALS)) {
  test(`a token function's 401 or 403 by ${name} ends only single requests`, async () => {
    for (const refusal of [401, 403].map(refusalWith)) {
      const retried = new Error("retried")
      const onRetry = () => {
        throw retried
      }
      const token = () => Promise.reject(refusal)
      const stream = new Headwater(SERVER, token, { cacheToken: true, onRetry }).stream("/demo/a")
      const single = [stream.head(), all(stream.read()), stream.append([1])]
      for (const { reason } of await Promise.allSettled(single)) assert.equal(reason, refusal)
      const writer = stream.writer()
      writer.append(1)
      await assert.rejects(writer.flush(), retried)
      await assert.rejects(all(stream.follow()), retried)
    }
  })
}

for (const [name, failure] of Object.entries(FAILURES)) {
  test(`${name} in a token function is retried`, async () => {
    const failures = [failure]
    const token = () => (failures.length > 0 ? Promise.reject(failures.pop()) : "token")
    const fetch = async () => Response.json({ scopes: [] })
    const client = new Headwater(SERVER, token, { fetch, cacheToken: true })
    assert.equal((await client.request("/-/me")).status, 200)
  })
}

test("a web page resolves a relative URL as fetch does", (t) => {
  const urlOf = (base) => new Headwater(base).stream("/demo/a").url
  assert.throws(() => urlOf("/hw"), TypeError)
  t.after(() => delete globalThis.location && delete globalThis.document)
  globalThis.location = new URL("https://app.test/boards/1?tab=2")
  assert.equal(urlOf("/hw/"), "https://app.test/hw/demo/a")
  assert.equal(urlOf("/"), "https://app.test/demo/a")
  assert.equal(urlOf("hw"), "https://app.test/boards/hw/demo/a")
  assert.equal(urlOf("//streams.test:4437"), "https://streams.test:4437/demo/a")
  assert.equal(urlOf(SERVER), `${SERVER}/demo/a`)
  for (const wrong of [undefined, "127.0.0.1:4437", "localhost:4437"]) {
    assert.throws(() => urlOf(wrong), TypeError)
  }
  globalThis.document = { baseURI: "https://app.test/base/" }
  assert.equal(urlOf("./hw"), "https://app.test/base/hw/demo/a")
})

test("verifyWebhook takes each kind of raw body, and says so if it gets a parsed one", async () => {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519")
  const keys = [{ ...publicKey.export({ format: "jwk" }), kid: "k" }]
  const client = new Headwater(SERVER, null, { fetch: async () => Response.json({ keys }) })
  const parsed = { subscription_id: "hook", wake_id: "w", generation: 1, streams: [] }
  const text = JSON.stringify(parsed)
  const time = Math.floor(Date.now() / 1000)
  const signed = sign(null, Buffer.from(`${time}.${text}`), privateKey).toString("base64url")
  const signature = `t=${time},kid=k,ed25519=${signed}`

  const bytes = Buffer.from(text)
  const ofOtherRealm = runInNewContext("Uint8Array.from(bytes).buffer", { bytes })
  for (const body of [text, bytes, await new Response(text).arrayBuffer(), ofOtherRealm]) {
    assert.equal((await client.verifyWebhook(body, signature)).subscription, "hook")
  }
  for (const body of [parsed, undefined]) {
    await assert.rejects(client.verifyWebhook(body, signature), /^TypeError: .*raw body.*parsed/)
    await assert.rejects(client.verifyWebhook(body, null), { code: "INVALID_SIGNATURE" })
  }
})
