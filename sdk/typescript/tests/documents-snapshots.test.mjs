import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { describe, test } from "node:test"
import { Headwater, openSharedLog } from "headwater-client"
import { LoroDoc } from "loro-crdt"
import * as Y from "yjs"
import {
  copyOf,
  join,
  joinLoaded,
  LORO,
  openRoute,
  SET,
  type,
  updatesOf,
  YJS,
} from "./documents.mjs"
import { BINARY, newPath, range, setUp, until } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth")
const client = new Headwater(server.url, rootKey)
const create = (path = newPath()) => client.stream(path, BINARY).create()
const created = await fetch(`${server.url}/-/keys`, {
  method: "POST",
  headers: { authorization: `Bearer ${rootKey}`, "content-type": "application/json" },
  body: JSON.stringify({ scopes: ["*:read,append"] }),
})
const appendKey = (await created.json()).token
const letters = (count) => randomBytes(count / 2).toString("hex")
const isCovered = async (stream) => {
  const { offset, snapshotOffset } = await stream.head()
  return offset === snapshotOffset
}

describe("snapshots", { concurrency: true }, () => {
  for (const kind of [YJS, LORO, SET]) {
    test(`${kind.name}: of 20 writers, one uploads each snapshot`, async (t) => {
      const [path, route] = [newPath(), await openRoute(t, server, rootKey)]
      const stream = await create(path)
      const options = { snapshotEvery: 10_000 }
      const editors = range(20).map(() => join(t, kind, route.stream(path), options))
      for (const editor of editors) editor.type(letters(8))
      await until(() => editors.every(({ text }) => text().length === 160))
      for (const editor of editors.slice(0, 3)) {
        // On a slow machine, other writers take over from this time on.
        const takeOver = performance.now() + 3000
        const earlyPuts = []
        route.refuses = ({ method, url }) => {
          if (method === "PUT" && performance.now() < takeOver) earlyPuts.push(url)
          return false
        }
        editor.type(letters(12_000))
        await editor.log.flush()
        await until(() => isCovered(stream))
        const { offset } = await stream.head()
        const uploads = earlyPuts.filter((url) => url.includes(`/snapshot/${offset}`))
        assert.ok(uploads.length <= 1, `${uploads.length} uploads`)
      }
    })
  }

  for (const reason of ["leaves", "lacks the permission"]) {
    test(`another writer publishes if the author ${reason}`, async (t) => {
      const [path, route] = [newPath(), await openRoute(t, server, appendKey)]
      const [stream, options] = [await create(path), { snapshotEvery: 1000 }]
      const ben = join(t, YJS, stream, options)
      ben.type("b")
      await ben.log.flush()
      const ada = await joinLoaded(t, YJS, route.stream(path), options)
      ada.type(letters(1500))
      await ada.log.flush()
      if (reason === "leaves") ada.log.close()
      await until(() => isCovered(stream))
      assert.ok(route.uploads <= 1)
    })
  }

  test("on a JSON stream, the author of the mark publishes without a wait", async (t) => {
    const stream = await client.stream(newPath()).create()
    const made = []
    const logs = range(5).map((index) => {
      const makeSnapshot = () => Uint8Array.of(made.push(index))
      const log = openSharedLog(stream, { snapshotEvery: 100, apply() {}, makeSnapshot })
      t.after(() => log.close())
      log.send({ index })
      return log
    })
    for (const log of logs) await Promise.all([log.whenLoaded, log.flush()])
    logs[3].send({ text: "ü".repeat(30) })
    await until(() => made.length > 0)
    assert.equal(made[0], 3)
  })

  test("by default, a large document waits for a quarter of its size in updates", async (t) => {
    const [path, route] = [newPath(), await openRoute(t, server, rootKey)]
    const stream = await create(path)
    const ada = await joinLoaded(t, YJS, route.stream(path))
    for (const bytes of [2_000_000, 300_000, 400_000]) {
      ada.type(letters(bytes))
      await ada.log.flush()
      if (bytes === 300_000) await joinLoaded(t, YJS, stream)
      else await until(() => isCovered(stream))
    }
    assert.equal(route.uploads, 2)
  })

  for (const kind of [YJS, LORO]) {
    test(`${kind.name}: an update that waits for a dependency survives snapshots`, async (t) => {
      const stream = await create()
      const [first, second] = updatesOf(kind, "a", "b")
      await stream.append([second])
      for (const _ of range(2)) {
        const { log } = await joinLoaded(t, kind, stream, { keep: "none" })
        await log.publish()
        log.close()
      }
      assert.ok(Number((await stream.head()).retainedOffset) >= second.length)
      await stream.append([first])
      assert.equal((await joinLoaded(t, kind, stream)).text(), "ab")
    })

    test(`${kind.name}: a snapshot has nothing that other readers never get`, async (t) => {
      const stream = await create()
      const [first, second] = updatesOf(kind, "a", "b")
      await stream.append(updatesOf(kind, "x"))
      const [ada, ben] = [await joinLoaded(t, kind, stream), await joinLoaded(t, kind, stream)]
      kind.merge(ada.doc, second)
      await ada.log.publish()
      ada.log.close()
      await stream.append([first])
      await ben.sees((await joinLoaded(t, kind, stream)).text())
    })
  }

  test("Loro: a shallow, detached document publishes the full history", async (t) => {
    const [stream, full, early] = [await create(), new LoroDoc(), new LoroDoc()]
    const updates = updatesOf(LORO, "a", "b", "c")
    await stream.append(updates)
    full.importBatch(updates.slice(0, 2))
    const doc = new LoroDoc()
    doc.import(full.export({ mode: "shallow-snapshot", frontiers: full.frontiers() }))
    doc.detach()
    const ada = await joinLoaded(t, LORO, stream, { doc, keep: "none" })
    await ada.log.publish()
    early.import(updates[0])
    type(LORO, early, "x")
    const ben = join(t, LORO, stream, { doc: copyOf(LORO, early) })
    await ben.log.flush()
    assert.equal((await joinLoaded(t, LORO, stream)).text().length, 4)
    // A shallow document cannot import an edit from before its history.
    await until(() => ada.log.status === "closed")
    assert.match(ada.errors[0].message, /shallow/)
  })
})

describe("publish", () => {
  const retained = async (stream) => Number((await stream.head()).retainedOffset)

  for (const kind of [YJS, LORO, SET]) {
    test(`${kind.name}: a closed stream gets a snapshot, until the program closes the log`, async (t) => {
      const [stream, stop] = [await create(), new AbortController()]
      const offset = await stream.append(updatesOf(kind, "a", "b"))
      await stream.close()
      const open = (options) => joinLoaded(t, kind, stream, { keep: "none", ...options })
      const all = [await open(), await open(), await open({ signal: stop.signal }), await open()]
      const [ada, closed, aborted, edited] = all
      for (const { log } of all) await until(() => log.status === "closed")
      closed.log.close()
      stop.abort()
      edited.type("c")
      for (const { log } of [closed, aborted]) {
        await assert.rejects(log.publish(), { name: "AbortError" })
      }
      await assert.rejects(edited.log.publish(), { code: "STREAM_CLOSED" })
      assert.equal((await stream.head()).snapshotOffset, null)
      await ada.log.publish()
      assert.deepEqual([await retained(stream), (await open()).text()], [Number(offset), "ab"])
    })

    test(`${kind.name}: a closed stream keeps an update that the client has skipped`, async (t) => {
      const stream = await create()
      await stream.append(updatesOf(kind, "a"))
      await stream.close(Uint8Array.of(255, 255))
      const ada = await joinLoaded(t, kind, stream, { keep: "none" })
      await until(() => ada.log.status === "closed")
      await assert.rejects(ada.log.publish(), { code: "STREAM_CLOSED" })
      assert.equal((await stream.head()).snapshotOffset, null)
    })

    test(`${kind.name}: keep: none discards behind a current snapshot that the client knows`, async (t) => {
      const stream = await create()
      const offset = await stream.append(updatesOf(kind, "a"))
      const earlier = await joinLoaded(t, kind, stream, { keep: "none" })
      await (await joinLoaded(t, kind, stream)).log.publish()
      await earlier.log.publish()
      await (await joinLoaded(t, kind, stream)).log.publish()
      assert.equal(await retained(stream), 0)
      await (await joinLoaded(t, kind, stream, { keep: "none" })).log.publish()
      assert.equal(await retained(stream), Number(offset))
    })
  }

  test("keep: none discards behind the client's own snapshot if that has failed before", async (t) => {
    const [path, route] = [newPath(), await openRoute(t, server, rootKey)]
    const stream = await create(path)
    const offset = await stream.append(updatesOf(YJS, "a"))
    const impatient = new Headwater(route.url, rootKey, { retryForMs: 0 }).stream(path, BINARY)
    const { log } = await joinLoaded(t, YJS, impatient, { keep: "none" })
    route.refuses = ({ url }) => url.includes("/retention/")
    await assert.rejects(log.publish(), { status: 503 })
    route.refuses = () => false
    await log.publish()
    assert.equal(await retained(stream), Number(offset))
  })

  for (const [name, options, isKept] of [
    ["lacks text that only undo keeps", {}, false],
    ["has deleted text with gc: false", { gc: false }, true],
    ["has the deleted text that gcFilter keeps", { gcFilter: () => false }, true],
  ]) {
    test(`Yjs: a snapshot ${name}`, async (t) => {
      const [stream, doc] = [await create(), new Y.Doc(options)]
      const undo = new Y.UndoManager(doc.getText("text"))
      const ada = await joinLoaded(t, YJS, stream, { doc })
      ada.type("a secret")
      undo.stopCapturing()
      doc.getText("text").delete(2, 6)
      await ada.log.flush()
      await until(() => ada.log.publish().then(() => isCovered(stream)))
      const { snapshot } = (await stream.bootstrap().next()).value
      assert.equal(Buffer.from(snapshot).includes("secret"), isKept)
      const ben = await joinLoaded(t, YJS, stream)
      undo.undo()
      await ben.sees("a secret")
    })
  }

  for (const name of ["unreadable", "too shallow"]) {
    test(`Loro: a snapshot that is ${name} is replaced by the client's history`, async (t) => {
      const [stream, full, early] = [await create(), new LoroDoc(), new LoroDoc()]
      const updates = updatesOf(LORO, "a", "b", "c")
      const offset = await stream.append(updates)
      full.importBatch(updates)
      early.import(updates[0])
      type(LORO, early, "x")
      await stream.append([LORO.saveAsUpdate(early)])
      const ada = await joinLoaded(t, LORO, stream)
      const shallow = full.export({ mode: "shallow-snapshot", frontiers: full.frontiers() })
      await stream.publishSnapshot(offset, name === "unreadable" ? Uint8Array.of(255) : shallow)
      await ada.log.publish()
      const ben = await joinLoaded(t, LORO, stream)
      assert.deepEqual([ben.text(), ben.text().length, ben.errors], [ada.text(), 4, []])
    })
  }
})

describe("short jobs", () => {
  async function runJob(t, kind, stream, text, { flushes = true } = {}) {
    const job = await joinLoaded(t, kind, stream, { snapshotEvery: 1000 })
    job.type(text)
    if (flushes) await job.log.flush()
    job.log.close()
    // The state is the application's again.
    job.doc.clear?.()
    job.doc.free?.()
    if (!flushes) await job.log.flush()
    assert.deepEqual(job.errors, [])
  }

  for (const kind of [YJS, LORO, SET]) {
    for (const flushes of [true, false]) {
      test(`${kind.name}: short jobs publish (flush before close: ${flushes})`, async (t) => {
        const stream = await create()
        const texts = range(10).map(() => letters(400))
        for (const text of texts) {
          await runJob(t, kind, stream, text, { flushes })
          const { offset, snapshotOffset } = await stream.head()
          assert.ok(offset - snapshotOffset < 1600, `${snapshotOffset} of ${offset}`)
        }
        assert.equal((await joinLoaded(t, kind, stream)).text(), texts.join(""))
      })
    }
  }

  test("neither a viewer nor a job whose edit is not stored publishes", async (t) => {
    const path = newPath()
    const route = await openRoute(t, server, rootKey)
    await (await create(path)).append(updatesOf(YJS, letters(2000)))
    const options = { snapshotEvery: 1000, closeTimeoutMs: 500 }
    const job = await joinLoaded(t, YJS, route.stream(path), options)
    await job.log.flush()
    route.refuses = ({ method }) => method === "POST"
    job.type("lost")
    job.log.close()
    await assert.rejects(job.log.flush(), { code: "UNSENT" })
    assert.equal(route.uploads, 0)
  })

  for (const mayPublish of [true, false]) {
    test(`a job uploads a large document only if it may (${mayPublish}), or warns`, async (t) => {
      const warn = t.mock.method(console, "warn", () => {})
      const path = newPath()
      const stream = await create(path)
      await stream.append(updatesOf(YJS, letters(50_000)))
      const { offset } = await stream.head()
      const route = await openRoute(t, server, mayPublish ? rootKey : appendKey)
      let uploads = 0
      route.refuses = ({ method, headers }) => {
        if (method === "PUT" && headers["content-length"] !== "0") uploads++
        return false
      }
      await runJob(t, YJS, route.stream(path), "a")
      const warnings = warn.mock.calls.filter((call) => /"publish"/.test(call.arguments[0]))
      assert.deepEqual(
        [uploads, warnings.length, (await stream.head()).snapshotOffset],
        mayPublish ? [1, 0, offset] : [0, 1, null],
      )
    })
  }

  test("a short job that may not publish still succeeds", async (t) => {
    const path = newPath()
    await (await create(path)).append(updatesOf(YJS, letters(2000)))
    await runJob(t, YJS, new Headwater(server.url, appendKey).stream(path, BINARY), "a")
  })
})
