// Many readers whose entries fail on the shared connection at once.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { newPath, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const READERS = 30
const MAX_OPEN = 8
const FORBIDDEN = { code: "FORBIDDEN", detail: "not a member" }
const forbidden = () =>
  Response.json(FORBIDDEN, { status: 403, headers: { "content-type": "application/problem+json" } })

/**
 * Readers behind a route that refuses each entry, once all of them have joined. From then on,
 * `answer` gets their own requests.
 */
async function refusedReaders(t, answer, token = "first") {
  const paths = range(READERS).map(() => newPath())
  await Promise.all(paths.map((path) => client.stream(path).create()))
  let hasRefused = false
  const requests = []
  const route = async (url, init) => {
    if (!url.pathname.startsWith("/-/read")) {
      if (!hasRefused || init.method === "POST") return fetch(url, init)
      requests.push(url)
      return answer(() => fetch(url, init), init)
    }
    const ids = Object.keys((await new Response(init.body).json()).streams)
    hasRefused ||= ids.length === READERS
    const entries = ids.map((stream) => ({ stream, status: 403, messages: [], ...FORBIDDEN }))
    const event = `data: ${JSON.stringify({ streams: hasRefused ? entries : [] })}\n\n`
    const body = new ReadableStream({ start: (queue) => queue.enqueue(Buffer.from(event)) })
    return new Response(body, { headers: { "content-type": "text/event-stream" } })
  }
  const page = new Headwater(server.url, token, { fetch: route, cacheToken: true })
  const readers = paths.map((path) => {
    const stop = new AbortController()
    t.after(() => stop.abort())
    const messages = []
    const read = async () => {
      for await (const batch of page.stream(path).follow(stop)) messages.push(...batch.messages)
    }
    return { path, stop, messages, end: read().catch((error) => error) }
  })
  return { page, readers, requests }
}

async function allReceive(readers, message) {
  await Promise.all(readers.map(({ path }) => client.stream(path).append([message])))
  await until(() => readers.every(({ messages }) => messages.includes(message)))
}

test("few of them send a request at once, and those that leave send none", async (t) => {
  let release
  const held = new Promise((resolve) => {
    release = resolve
  })
  const { page, readers, requests } = await refusedReaders(t, () => held.then(forbidden))
  await until(() => requests.length >= MAX_OPEN)
  await page.stream(readers[0].path).append([1])
  assert.equal(requests.length, MAX_OPEN)
  for (const { stop } of readers) stop.abort()
  release()
  for (const { end } of readers) assert.equal(await end, undefined)
  assert.equal(requests.length, MAX_OPEN)
})

test("each gets the error of its own request, after one renewal for all", async (t) => {
  const token = t.mock.fn(() => "first")
  const { readers, requests } = await refusedReaders(t, forbidden, token)
  for (const { end } of readers) {
    const { name, status, code } = await end
    assert.deepEqual([name, status, code], ["HeadwaterError", 403, "FORBIDDEN"])
  }
  assert.deepEqual([requests.length, token.mock.callCount()], [READERS, 2])
})

test("they go on if the token function brings a new right", async (t) => {
  const tokens = ["first", "second"]
  const answer = (send, { headers }) =>
    headers.get("authorization") === "Bearer second" ? send() : forbidden()
  const { readers, requests } = await refusedReaders(t, answer, () => tokens.shift())
  await until(() => requests.length > READERS)
  await allReceive(readers, "a")
})

test("they all long-poll if the route allows single reads", async (t) => {
  const { readers, requests } = await refusedReaders(t, (send) => send())
  await until(() => requests.filter((url) => url.searchParams.has("live")).length === READERS)
  assert.equal(requests.length, 2 * READERS)
  for (const message of ["a", "b"]) await allReceive(readers, message)
  for (const { messages } of readers) assert.deepEqual(messages, ["a", "b"])
})
