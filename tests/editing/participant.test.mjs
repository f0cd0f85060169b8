// A snapshot holds nothing that the stream lacks: whoever starts from it has the text that those
// have who read everything.
//
//   HEADWATER_BINARY=PATH node --test participant.test.mjs

import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { DurableStream } from "@durable-streams/client"
import { drop, openProxy, refuse } from "../../sdk/scenarios/tests/proxy.mjs"
import { ensureBucket, openServer } from "../support/server.mjs"
import { Participant } from "./participant.mjs"

let server
before(async () => {
  server = await openServer({ binary: process.env.HEADWATER_BINARY })
  await ensureBucket(`${server.url}/demo`)
})
after(() => server.stop())

/** What may happen to an append on its way. The client repeats one that got lost, by itself. */
const FATES = { lost: drop, refused: refuse(403) }

for (const [fate, happen] of Object.entries(FATES)) {
  test(`an edit whose append is ${fate} is in no snapshot`, { timeout: 300_000 }, async (t) => {
    const path = `/demo/${fate}`
    await DurableStream.create({ url: server.url + path, contentType: "application/octet-stream" })
    // This hook has to run before the one that closes the proxy.
    t.after(async () => {
      // The client would repeat an append for ever.
      proxy.letAppendsPass()
      await author.flushed().catch(() => {})
      for (const who of [author, reader]) who.leave()
    })
    const proxy = await proxyOfAuthor(t)
    const author = new Participant("Ada", proxy.url + path)
    const reader = new Participant("Ben", server.url + path)
    await Promise.all([author.join(), reader.join()])

    type(author, "all have this")
    await author.flushed()
    await author.reach((await author.stream.head()).offset)
    const stopped = proxy.stopAppends(happen)
    type(author, ", nobody has this")
    const publishing = author.publishSnapshot().then(
      () => "published",
      () => "failed",
    )
    await Promise.race([publishing, stopped])
    await assertNewcomerReads(server.url + path, reader)
    assert.equal(reader.text, "all have this")

    // The edit is not given up, and once it has arrived, the text can be published.
    proxy.letAppendsPass()
    if ((await publishing) === "failed") await author.publishSnapshot()
    await assertNewcomerReads(server.url + path, reader)
    assert.equal(reader.text, "all have this, nobody has this")
  })
}

function type(who, text) {
  who.doc.getText("text").push(text)
  who.doc.commit()
}

/** Somebody who starts from the newest snapshot has the text of somebody who read everything. */
async function assertNewcomerReads(url, reader) {
  const newcomer = new Participant("Cleo", url)
  await newcomer.join()
  newcomer.leave()
  await reader.reach(newcomer.offset)
  assert.equal(newcomer.text, reader.text)
}

/** Stands between an author and the server. */
async function proxyOfAuthor(t) {
  const proxy = await openProxy(t, server.url)
  const isPublishing = () => proxy.matching(/^PUT /).some(({ isOpen }) => isOpen)
  return {
    url: proxy.url,
    /** From now on no append arrives. Resolves after some tries, when no snapshot is under way. */
    stopAppends: (fate) =>
      new Promise((resolve) => {
        let tries = 0
        proxy.rule = ({ method }) => {
          if (method !== "POST") return
          if (++tries >= 3 && !isPublishing()) resolve()
          return fate
        }
      }),
    letAppendsPass() {
      proxy.rule = () => undefined
    },
  }
}
