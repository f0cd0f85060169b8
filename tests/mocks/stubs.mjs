// Calls of the TypeScript package, each with the short stub that an application's test would have.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "../../sdk/typescript/dist/index.js"

export const ORIGIN = "http://127.0.0.1:1"
const OFFSET = { "stream-next-offset": "7" }
const stream = (client) => client.stream("/demo/a")
const subscription = (client) => client.bucket("demo").subscription("a")
const json = async (client, path) => (await client.request(path)).json()

/** The request, its response, the call, and members of the result. */
const STUBS = [
  ["put /demo", { status: 201 }, (client) => client.bucket("demo").create()],
  ["put /demo/a", { status: 201 }, (client) => stream(client).create()],
  ["post /demo/a", { status: 204 }, (client) => stream(client).close()],
  ["post /demo/a", { status: 204, headers: OFFSET }, (client) => stream(client).append([1])],
  ["delete /demo/a", { status: 204 }, (client) => stream(client).delete()],
  ["patch /-/subscriptions/demo/a", { status: 204 }, (client) => subscription(client).pause()],
  [
    "get /-/subscriptions/demo/a",
    { body: '{"pending_streams":2}' },
    (client) => subscription(client).info(),
    { pendingStreams: 2 },
  ],
  ["post /-/links", { body: '{"url":"a"}' }, (client) => stream(client).link(), { url: "a" }],
  [
    "post /-/keys",
    { body: '{"token":"a"}' },
    (client) => client.keys.create({ scopes: [] }),
    { token: "a" },
  ],
  ["get /demo/a/attrs", { body: '{"a":1}' }, (client) => stream(client).attrs(), { a: 1 }],
  ["get /demo/a/info", { body: '{"a":1}' }, (client) => json(client, "/demo/a/info"), { a: 1 }],
  ["get /demo/a", { body: "[1]" }, (client) => json(client, "/demo/a"), [1]],
]

/** `stub` makes the library answer one request. */
export function testEachStub(library, stub) {
  for (const [request, { status = 200, ...content }, call, members = {}] of STUBS) {
    test(`${library}: a ${status} to ${request} is enough`, async (t) => {
      stub(...request.split(" "), { status, ...content })
      const counted = t.mock.fn(fetch)
      const result = await call(new Headwater(ORIGIN, null, { retryForMs: 0, fetch: counted }))
      for (const [name, value] of Object.entries(members)) assert.equal(result[name], value)
      assert.equal(counted.mock.callCount(), 1)
    })
  }

  test(`${library}: a bare 200 does not confirm a write`, async () => {
    stub("delete", "/demo/a", { status: 200 })
    await assert.rejects(stream(new Headwater(ORIGIN)).delete(), { code: "FOREIGN_RESPONSE" })
  })
}
