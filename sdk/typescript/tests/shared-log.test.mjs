import assert from "node:assert/strict"
import { test } from "node:test"
import { syncLoroDoc } from "headwater-client/loro"
import { syncPresence, syncYDoc } from "headwater-client/yjs"
import { LoroDoc } from "loro-crdt"
import { Awareness } from "y-protocols/awareness"
import { Doc } from "yjs"
import { BINARY, newPath, proxyWithClient, SURFACES, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const YJS = { name: "Yjs", Document: Doc, sync: syncYDoc }
const LORO = { name: "Loro", Document: LoroDoc, sync: syncLoroDoc }
const create = (path = newPath()) => client.stream(path, BINARY).create()

function join(t, stream, { library = YJS, draft = "", ...options } = {}) {
  const doc = new library.Document()
  const type = (text) => {
    doc.getText("text").insert(0, text)
    doc.commit?.()
  }
  type(draft)
  const log = library.sync(doc, stream, options)
  t.after(() => log.close())
  const sees = (letters) => until(() => [...`${doc.getText("text")}`].sort().join("") === letters)
  return { log, type, sees }
}

for (const library of [YJS, LORO]) {
  for (const surface of SURFACES) {
    test(`${surface}: ${library.name} converges through kill -9 and a 410`, async (t) => {
      const path = newPath(surface)
      const [stream, proxy] = [await create(path), await proxyWithClient(t, server)]
      const ada = join(t, stream, { library, draft: "a", snapshotEvery: 1, keep: "none" })
      const ben = join(t, proxy.client.stream(path, BINARY), { library })
      await ben.sees("a")
      const { offset } = await stream.head()
      proxy.blocks = () => true
      await server.crash(() => ben.type("b"))
      await until(async () => (await stream.head()).retainedOffset === offset)
      ada.type("c")
      await until(async () => (await stream.head()).retainedOffset > offset)
      await until(() => ben.log.status === "retrying")
      assert.equal(ben.log.unsent, 1)
      proxy.blocks = () => false
      for (const person of [ada, ben, join(t, stream, { library })]) await person.sees("abc")
    })
  }
}

test("a snapshot waits for unsent updates, and history since the previous one stays", async (t) => {
  const path = newPath()
  const [stream, proxy] = [await create(path), await proxyWithClient(t, server)]
  const [ada, ben] = [join(t, proxy.client.stream(path, BINARY)), join(t, stream, { draft: "a" })]
  await ada.sees("a")
  const { offset } = await stream.head()
  const count = (wanted) => proxy.requests.filter(({ method }) => method === wanted).length
  proxy.blocks = ({ method }) => method === "POST"
  ada.type("b")
  const published = ada.log.publish()
  await until(() => count("POST") > 3)
  assert.equal(count("PUT"), 0)
  proxy.blocks = () => false
  await published
  await ben.sees("ab")
  await ben.log.publish()
  const head = await stream.head()
  assert.deepEqual([head.retainedOffset, head.snapshotOffset], [offset, head.offset])
})

test("a refused update closes the log and is reported", async (t) => {
  const path = newPath()
  await client.stream(path).create()
  const codes = []
  const onError = ({ code }) => codes.push(code)
  const { log } = join(t, client.stream(path, BINARY), { draft: "a", onError })
  await until(() => log.status === "closed")
  assert.deepEqual(codes, ["CONTENT_TYPE_MISMATCH"])
})

test("presence reaches a late joiner by its snapshot, and ends on close", async (t) => {
  const stream = await create()
  const enter = (name) => {
    const awareness = new Awareness(new Doc())
    awareness.setLocalState({ name })
    const log = syncPresence(awareness, stream, { snapshotEvery: 1, keep: "none" })
    t.after(() => {
      log.close()
      awareness.destroy()
    })
    return { log, awareness }
  }
  const ada = enter("Ada")
  await until(async () => Number((await stream.head()).retainedOffset) > 0)
  const ben = enter("Ben")
  await until(() => ben.awareness.getStates().get(ada.awareness.clientID)?.name === "Ada")
  const removedBy = new Promise((resolve) => {
    ben.awareness.on("change", ({ removed }, origin) => removed.length > 0 && resolve(origin))
  })
  ada.log.close()
  assert.equal(await removedBy, ben.log)
})
