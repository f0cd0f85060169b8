// usage: node write-stored-data.mjs URL
// Fills the bucket `typescript` for the fixture of a release. tests/released/README.md lists the
// streams.

import assert from "node:assert/strict"
import { Headwater, RunStore, writeAnswer } from "headwater-client"
import { ChatStore } from "headwater-client/ai"
import { stateProtocolRows } from "headwater-client/durable-streams"
import { syncLoroDoc } from "headwater-client/loro"
import { syncYDoc } from "headwater-client/yjs"
import { LoroDoc } from "loro-crdt"
import { Doc } from "yjs"
import { until } from "../../../tests/support/server.mjs"

const CENTURY_SECONDS = 3_153_600_000
const bucket = await new Headwater(process.argv[2]).bucket("typescript").create()

async function discardHistory(stream) {
  await stream.retain((await stream.head()).snapshotOffset)
}

async function storeState() {
  const stream = await bucket.stream("state-named").create({ attrs: { customer: "Zoë" } })
  const writer = stream.writer({ producerId: "job ü", epoch: 1 })
  for (const amount of [30, 12]) writer.append(amount)
  await writer.flush()
  const due = { name: "due ü", version: 1, initial: 0, fold: (sum, amount) => sum + amount }
  await stream.state(due, { snapshotEvery: 2 }).load()
  await stream.state(due).update(() => [-2], { key: "coupon ü" })
  await discardHistory(stream)
}

async function storeRows() {
  const stream = await bucket.stream("rows").create()
  const change = (operation, value) => ({ type: "todo", key: "1", value, headers: { operation } })
  await stream.append([change("insert", { text: "tea" }), change("update", { done: true })])
  await stream.state(stateProtocolRows, { snapshotEvery: 2 }).load()
  await discardHistory(stream)
}

async function storeDocument(id, sync, doc) {
  const stream = await bucket.stream(id, { contentType: "application/octet-stream" }).create()
  const log = sync(doc, stream)
  const type = (letter) => {
    doc.getText("text").insert(doc.getText("text").length, letter)
    doc.commit?.()
    return log.flush()
  }
  await until(() => log.status === "live")
  await type("a")
  await until(async () => {
    await log.publish()
    const { offset, snapshotOffset } = await stream.head()
    return snapshotOffset === offset
  })
  await type("b")
  await log.close()
  await discardHistory(stream)
}

async function storeChats() {
  const writes = []
  const chats = new ChatStore(bucket, { authorize: () => true, waitUntil: (it) => writes.push(it) })
  const parts = (text) => [{ type: "text", text }]
  const handle = async (query, init) =>
    assert.ok((await chats.handle(new Request(`http://localhost/?${query}`, init))).ok)
  const ask = async (id, text, answer, progress = []) => {
    await handle(new URLSearchParams({ id, announce: text }))
    const messages = [...(await chats.load(id)), { id: text, role: "user", parts: parts(text) }]
    const response = await chats.respond(
      id,
      messages,
      () => [
        { type: "start" },
        ...progress.map((data) => ({ type: "data-progress", id: "progress", data })),
        { type: "text-start", id: "0" },
        { type: "text-delta", id: "0", delta: answer },
        { type: "text-end", id: "0" },
        { type: "finish" },
      ],
      new Request("http://localhost/", { method: "POST" }),
    )
    assert.ok(response.ok)
    await Promise.all(writes)
  }
  await ask("plain", "one?", "one")
  // An answer with so much replaced data gets a snapshot.
  await ask("plain", "two?", "two", Array(20).fill("x".repeat(2000)))
  await ask("edited", "one?", "one")
  const edit = { type: "update", id: "one?", members: { parts: parts("first?") } }
  await handle("id=edited", { method: "PATCH", body: JSON.stringify([edit]) })
}

async function storeRun() {
  const runs = new RunStore(bucket, { ttlSeconds: CENTURY_SECONDS })
  await (await runs.start("plain", [{ step: 1 }, { step: 2 }])).wait()
}

await storeState()
await storeRows()
await writeAnswer(await bucket.stream("tokens").create(), ["It is ", "paid."])
await storeDocument("yjs", syncYDoc, new Doc())
await storeDocument("loro", syncLoroDoc, new LoroDoc())
await storeChats()
await storeRun()
