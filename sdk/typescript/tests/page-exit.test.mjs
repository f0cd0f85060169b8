// A page that closes stores each message of a writer once.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { messagesOf, newPath, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const page = new EventTarget()
globalThis.addEventListener = page.addEventListener.bind(page)

/** A writer of a new stream. The server gets its first append, whose response waits for `release`. */
async function openWriter(t, producerId) {
  const path = newPath()
  const stream = await client.stream(path).create()
  let release
  const released = new Promise((resolve) => {
    release = resolve
  })
  const appends = []
  async function heldFetch(url, init) {
    const isFirstAppend = init.method === "POST" && appends.push(init) === 1
    const response = await fetch(url, init)
    if (isFirstAppend) await released
    return response
  }
  const far = new Headwater(server.url, null, { fetch: heldFetch })
  t.after(() => page.dispatchEvent(new Event("pageshow")))
  const stored = () => messagesOf(stream.read())
  return { writer: far.stream(path).writer({ producerId }), appends, release, stored }
}

for (const producerId of [null, undefined]) {
  test(`producerId ${producerId}: pagehide sends the queue behind an append in flight`, async (t) => {
    const { writer, release, stored } = await openWriter(t, producerId)
    writer.append(1)
    await until(async () => (await stored()).length > 0)
    writer.append(2)
    page.dispatchEvent(new Event("pagehide"))
    await until(async () => (await stored()).includes(2))
    // The page comes back from the browser's cache.
    release()
    await writer.flush()
    assert.deepEqual(await stored(), [1, 2])
  })
}

test("producerId null: a message after pagehide gets one request, which outlives the page", async (t) => {
  const { writer, appends, release, stored } = await openWriter(t, null)
  release()
  writer.append(1)
  await writer.flush()
  page.dispatchEvent(new Event("pagehide"))
  writer.append(2)
  await writer.flush()
  assert.deepEqual([await stored(), appends.length, appends[1].keepalive], [[1, 2], 2, true])
})
