// How long a page uses the result of its token function.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { newPath, proxyWithClient, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

/** As in an Electron window, which is the one page that has Node.js. */
function inPage(t, create) {
  const versions = Object.getOwnPropertyDescriptor(process, "versions")
  Object.defineProperty(process, "versions", { value: { ...process.versions, electron: "1" } })
  globalThis.XMLHttpRequest = class {}
  t.after(() => {
    Object.defineProperty(process, "versions", versions)
    delete globalThis.XMLHttpRequest
  })
  return create()
}

/** A stream of a page whose clock the test moves. Each call of its function gives a new token. */
async function openPage(t, options) {
  const [proxy, path] = [await proxyWithClient(t, server), newPath()]
  await client.stream(path).create()
  const token = t.mock.fn(() => `token-${token.mock.callCount()}`)
  const { now } = Date
  let time = now()
  t.mock.method(Date, "now", () => time)
  return {
    proxy,
    stream: inPage(t, () => new Headwater(proxy.url, token, options)).stream(path),
    lastToken: () => proxy.requests.at(-1).headers.authorization.replace("Bearer token-", ""),
    pause(ms) {
      time += ms
    },
  }
}

const TOKENS = { default: [undefined, "0,0,1"], true: [true, "0,0,0"], false: [false, "0,1,2"] }
for (const [name, [cacheToken, expected]] of Object.entries(TOKENS)) {
  test(`with cacheToken ${name}, requests after 0, 4 and 6 s have the tokens ${expected}`, async (t) => {
    const { stream, lastToken, pause } = await openPage(t, { cacheToken })
    const tokens = []
    for (const ms of [0, 4000, 2000]) {
      pause(ms)
      await stream.head()
      tokens.push(lastToken())
    }
    assert.equal(`${tokens}`, expected)
  })
}

test("a keepalive request takes the token that the page holds", async (t) => {
  const { stream, lastToken, pause } = await openPage(t)
  await stream.head()
  pause(60_000)
  const writer = stream.writer({ keepalive: true })
  writer.append(1)
  await writer.close()
  assert.equal(lastToken(), "0")
})

for (const multiplex of [true, false]) {
  test(`a reader reconnects with the held token, and a new one does not start with it (multiplex ${multiplex})`, async (t) => {
    const { stream, proxy, lastToken, pause } = await openPage(t, { multiplex })
    const reader = stream.follow()
    await reader.next()
    const next = reader.next()
    await until(() => proxy.matching(/live=/).length > 0)
    pause(60_000)
    proxy.disconnect()
    await client.stream(decodeURIComponent(new URL(stream.url).pathname)).append([1])
    await next
    await reader.return()
    assert.equal(lastToken(), "0")
    const other = stream.follow()
    await other.next()
    await other.return()
    assert.equal(lastToken(), "1")
  })
}
