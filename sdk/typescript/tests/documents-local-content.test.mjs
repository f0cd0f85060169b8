import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { readFile } from "node:fs/promises"
import { describe, test } from "node:test"
import { Headwater } from "headwater-client"
import { LoroDoc } from "loro-crdt"
import {
  copyOf,
  join,
  joinLoaded,
  LORO,
  openRoute,
  tailOf,
  type,
  updatesOf,
  YJS,
} from "./documents.mjs"
import { holdTimers } from "./held-timers.mjs"
import { BINARY, messagesOf, newPath, range, setUp, until } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth")
const open = (path, key = rootKey) => new Headwater(server.url, key).stream(path, BINARY)
const create = (path = newPath()) => open(path).create()
const created = await fetch(`${server.url}/-/keys`, {
  method: "POST",
  headers: { authorization: `Bearer ${rootKey}`, "content-type": "application/json" },
  body: JSON.stringify({ scopes: ["*:read"] }),
})
const viewerKey = (await created.json()).token
const SMALL_BYTES = 200

/** Stores a document with many deletions, and with conflicts whose losers no update deletes. */
async function storeDocument(kind, stream) {
  const [one, other, updates] = [kind.create(), kind.create(), []]
  for (const doc of [one, other]) kind.onEdit(doc, (update) => updates.push(update))
  type(kind, one, randomBytes(4000).toString("hex"))
  kind.edit(one, (text, map) => {
    for (const index of range(500)) text.delete(2 * index, 1)
    kind.nested(map, "folder")
  })
  kind.merge(other, kind.save(one))
  kind.edit(one, (_, map) => map.delete("folder"))
  kind.edit(other, (_, map) => map.get("folder").set("file", 1))
  for (const doc of [one, other]) kind.edit(doc, (_, map) => map.set("title", Math.random()))
  kind.merge(one, kind.save(other))
  await stream.append(updates)
  return one
}

const MOMENTS = {
  "before the sync": (t, kind, stream, copy) => join(t, kind, stream, { doc: copyOf(kind, copy) }),
  "before the load"(t, kind, stream, copy) {
    const editor = join(t, kind, stream)
    kind.merge(editor.doc, kind.save(copy))
    return editor
  },
  async "after the load"(t, kind, stream, copy) {
    const editor = await joinLoaded(t, kind, stream)
    kind.merge(editor.doc, kind.save(copy))
    return editor
  },
}

describe("content from a local copy or a peer", { concurrency: true }, () => {
  for (const kind of [YJS, LORO]) {
    for (const [moment, openWith] of Object.entries(MOMENTS)) {
      test(`${kind.name}: a copy merged ${moment} stores only what the stream lacks`, async (t) => {
        const path = newPath()
        const stream = await create(path)
        const copy = await storeDocument(kind, stream)
        const before = await tailOf(stream)
        for (const key of [rootKey, viewerKey]) {
          const { log, errors } = await openWith(t, kind, open(path, key), copy)
          await Promise.all([log.flush(), log.whenLoaded])
          assert.deepEqual([log.status, log.unsent, errors], ["live", 0, []])
        }
        assert.equal(await tailOf(stream), before)

        for (const change of [(text) => text.delete(3000, 5), (text) => text.insert(9, "new")]) {
          kind.edit(copy, change)
          const { log } = await openWith(t, kind, stream, copy)
          assert.equal(log.unsent, 1)
          await log.flush()
          assert.equal((await joinLoaded(t, kind, stream)).text(), kind.text(copy))
        }
        assert.ok((await tailOf(stream)) - before < 2 * SMALL_BYTES)
      })
    }

    test(`${kind.name}: a viewer with unstored content stays live until it edits`, async (t) => {
      const [path, doc] = [newPath(), kind.create()]
      const stream = await create(path)
      type(kind, doc, "a")
      const viewer = join(t, kind, open(path, viewerKey), { doc })
      await assert.rejects(viewer.log.flush(), { status: 403 })
      await stream.append(updatesOf(kind, "b"))
      await until(() => viewer.text().length === 2)
      assert.deepEqual([viewer.log.status, viewer.log.unsent, viewer.errors.length], ["live", 1, 1])
      viewer.type("c")
      assert.deepEqual([viewer.log.status, viewer.log.unsent], ["closed", 2])
    })

    test(`${kind.name}: a viewer stays live after an edit before the load`, async (t) => {
      const path = newPath()
      const stream = await create(path)
      const viewer = join(t, kind, open(path, viewerKey))
      viewer.type("a")
      await assert.rejects(viewer.log.flush(), { status: 403 })
      await stream.append(updatesOf(kind, "b"))
      await until(() => viewer.text().length === 2)
      const statuses = viewer.errors.map(({ status }) => status)
      assert.deepEqual([viewer.log.status, statuses], ["live", [403]])
    })

    test(`${kind.name}: a peer's pending update is stored once the stream completes it`, async (t) => {
      const stream = await create()
      const [first, second] = updatesOf(kind, "a", "b")
      const [ada, ben] = [await joinLoaded(t, kind, stream), join(t, kind, stream)]
      kind.merge(ada.doc, second)
      await stream.append([first])
      await ben.sees("ab")
    })

    test(`${kind.name}: a large copy and the edits on it are stored after an outage`, async (t) => {
      const [path, route] = [newPath(), await openRoute(t, server, rootKey)]
      const [stream, doc] = [await create(path), kind.create()]
      type(kind, doc, randomBytes(20_000).toString("hex"))
      route.setOnline(false)
      const ada = join(t, kind, route.stream(path), { doc })
      ada.type("offline")
      const flushed = ada.log.flush()
      await until(() => ada.log.status === "retrying")
      route.setOnline(true)
      await flushed
      assert.equal((await joinLoaded(t, kind, stream)).text(), ada.text())
    })

    test(`${kind.name}: flush outlasts a close before the comparison`, async (t) => {
      const [stream, doc] = [await create(), kind.create()]
      type(kind, doc, "a")
      const { log } = join(t, kind, stream, { doc, closeTimeoutMs: 120_000 })
      const flushed = log.flush()
      log.close()
      await flushed
      assert.equal((await joinLoaded(t, kind, stream)).text(), "a")
    })
  }

  test("Yjs: a viewer stays live when its own document removes redundant formatting", async (t) => {
    const path = newPath()
    const stream = await create(path)
    const viewer = await joinLoaded(t, YJS, open(path, viewerKey))
    let cleanups = 0
    YJS.onEdit(viewer.doc, () => cleanups++)
    const [base] = updatesOf(YJS, "abc")
    await stream.append([base])
    await viewer.sees("abc")
    for (const doc of [YJS.create(), YJS.create()]) {
      YJS.merge(doc, base)
      doc.getText("text").format(0, 3, { bold: true })
      await stream.append([YJS.save(doc)])
    }
    await until(() => cleanups > 0)
    await viewer.log.flush().catch(() => {})
    assert.equal(viewer.log.status, "live")
  })

  test("Loro: an import without an event reaches the others", async (t) => {
    const stream = await create()
    const [ada, ben] = [await joinLoaded(t, LORO, stream), join(t, LORO, stream)]
    ada.doc.detach()
    ada.doc.importBatch(updatesOf(LORO, "a", "b"))
    await ben.sees("ab")
    assert.equal(ada.doc.isDetached(), true)
  })

  test("Loro: uncommitted changes are unsent, and flush commits them", async (t) => {
    const stream = await create()
    const ada = await joinLoaded(t, LORO, stream)
    ada.doc.getText("text").insert(0, "a")
    assert.equal(ada.log.unsent, 1)
    await ada.log.flush()
    assert.equal((await joinLoaded(t, LORO, stream)).text(), "a")
    assert.equal((await messagesOf(stream.read())).length, 1)
  })

  test("Loro: a local snapshot merges with a published one that overlaps it", async (t) => {
    // Loro 1.17.1 panics if one document imports both.
    const file = await readFile(new URL("loro-snapshots.json", import.meta.url))
    const [local, published] = Object.values(JSON.parse(file)).map((it) =>
      Buffer.from(it, "base64"),
    )
    const [stream, doc] = [await create(), LoroDoc.fromSnapshot(local)]
    await stream.publishSnapshot(await stream.append([Uint8Array.of(0)]), published)
    const ada = await joinLoaded(t, LORO, stream, { doc })
    await ada.log.flush()
    const both = new LoroDoc()
    for (const it of [local, published])
      both.import(LoroDoc.fromSnapshot(it).export({ mode: "update" }))
    assert.deepEqual(doc.toJSON(), both.toJSON())
    assert.deepEqual((await joinLoaded(t, LORO, stream)).doc.toJSON(), both.toJSON())
  })

  function shallowCopy() {
    const full = new LoroDoc()
    full.importBatch(updatesOf(LORO, "a", "b", "c"))
    return { save: () => full.export({ mode: "shallow-snapshot", frontiers: full.frontiers() }) }
  }

  test("Loro: a shallow copy fills an empty stream, and later snapshots load", async (t) => {
    const stream = await create()
    const [ada, ben] = [await joinLoaded(t, LORO, stream), join(t, LORO, stream)]
    ada.doc.import(shallowCopy().save())
    ada.type("d")
    await ben.sees("abcd")
    ben.type("e")
    await ada.sees("abcde")
    assert.equal((await joinLoaded(t, LORO, stream)).text(), "abcde")
    await ada.log.publish()
    assert.equal((await joinLoaded(t, LORO, stream)).text(), "abcde")
  })

  test("Loro: a document that cannot import a shallow snapshot is never live", async (t) => {
    const [stream, doc] = [await create(), new LoroDoc()]
    await stream.publishSnapshot(await stream.append([Uint8Array.of(0)]), shallowCopy().save())
    type(LORO, doc, "x")
    await assert.rejects(join(t, LORO, stream, { doc }).log.whenLoaded, /shallow/)
  })
})

// Not concurrent with the tests above, whose large documents would delay the authors.
for (const kind of [YJS, LORO]) {
  test(`${kind.name}: edits that peers also exchange directly are stored once`, async (t) => {
    const path = newPath()
    const stream = await create(path)
    const editors = await Promise.all(range(4).map(() => joinLoaded(t, kind, open(path))))
    for (const { doc } of editors) {
      kind.onEdit(doc, (update) => {
        for (const peer of editors) queueMicrotask(() => kind.merge(peer.doc, update))
      })
    }
    // A peer gives the author 0.5 to 2 s to store an edit, and a slow machine can need more.
    const release = holdTimers(t, (ms) => ms >= 500 && ms <= 2000)
    const countStored = async () => (await messagesOf(stream.read())).length
    for (const round of range(20)) await editors[round % 4].type("a")
    await until(async () => (await countStored()) >= 20)
    release()
    await Promise.all(editors.map(({ log }) => log.flush()))
    assert.equal(await countStored(), 20)
  })
}

test("a client with a slow reader does not store what the stream already has", async (t) => {
  const [path, route] = [newPath(), await openRoute(t, server, rootKey)]
  const stream = await create(path)
  const ada = await joinLoaded(t, YJS, route.stream(path))
  const [update] = updatesOf(YJS, "a")
  const resume = route.pauseResponses()
  await stream.append([update])
  YJS.merge(ada.doc, update)
  let hasAsked = false
  route.refuses = ({ method }) => {
    hasAsked ||= method === "HEAD"
  }
  await until(() => hasAsked)
  resume()
  await ada.log.flush()
  assert.equal(await tailOf(stream), update.length)
})
