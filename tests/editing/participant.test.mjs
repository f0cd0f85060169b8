// A snapshot holds nothing that the stream lacks: whoever starts from it has the text that those
// have who read everything.
//
//   HEADWATER_BINARY=PATH node --test participant.test.mjs

import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer, request } from "node:http"
import { after, before, test } from "node:test"
import { DurableStream } from "@durable-streams/client"
import { ensureBucket, openServer } from "../support/server.mjs"
import { Participant } from "./participant.mjs"

let server
before(async () => {
  server = await openServer({ binary: process.env.HEADWATER_BINARY })
  await ensureBucket(`${server.url}/demo`)
})
after(() => server.stop())

/** What may happen to an append on its way. The client repeats one that got lost, by itself. */
const FATES = {
  lost: (append) => append.destroy(),
  refused: (append, answer) => answer.writeHead(403).end(),
}

for (const [fate, happen] of Object.entries(FATES)) {
  test(`an edit whose append is ${fate} is in no snapshot`, { timeout: 300_000 }, async (t) => {
    const path = `/demo/${fate}`
    await DurableStream.create({ url: server.url + path, contentType: "application/octet-stream" })
    const proxy = await openProxy(server.url)
    const author = new Participant("Ada", proxy.url + path)
    const reader = new Participant("Ben", server.url + path)
    await Promise.all([author.join(), reader.join()])
    t.after(async () => {
      // The client would repeat an append for ever.
      proxy.letAppendsPass()
      await author.flushed().catch(() => {})
      for (const who of [author, reader]) who.leave()
      proxy.close()
    })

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
async function openProxy(target) {
  let happen = null
  let noteStopped = () => {}
  let publishing = 0
  const proxy = createServer((asked, answer) => {
    if (happen && asked.method === "POST") {
      happen(asked, answer)
      noteStopped()
      return
    }
    const { method, headers, url } = asked
    if (method === "PUT") publishing++
    const onward = request(target + url, { method, headers }, (answered) => {
      if (method === "PUT") publishing--
      answer.writeHead(answered.statusCode, answered.headers)
      answered.pipe(answer)
    })
    onward.on("error", () => answer.destroy())
    answer.on("close", () => onward.destroy())
    asked.pipe(onward)
  })
  proxy.listen(0, "127.0.0.1")
  await once(proxy, "listening")
  return {
    url: `http://127.0.0.1:${proxy.address().port}`,
    /** From now on no append arrives. Resolves after some tries, when no snapshot is under way. */
    stopAppends(fate) {
      happen = fate
      return new Promise((resolve) => {
        let tries = 0
        noteStopped = () => ++tries >= 3 && publishing === 0 && resolve()
      })
    },
    letAppendsPass: () => (happen = null),
    close() {
      proxy.closeAllConnections()
      proxy.close()
    },
  }
}
