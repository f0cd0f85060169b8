import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomBytes } from "node:crypto"
import { describe, test } from "node:test"
import { promisify } from "node:util"
import * as Y from "yjs"
import { join, joinLoaded, LORO, openRoute, SET, updatesOf, YJS } from "./documents.mjs"
import { BINARY, newPath, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const create = (path = newPath()) => client.stream(path, BINARY).create()
const GARBAGE = Buffer.from("not an update")
const throwing = () => {
  throw new Error("from the application")
}

for (const kind of [YJS, LORO, SET]) {
  describe(kind.name, { concurrency: true }, () => {
    test("live is reported at the tail, after a large bootstrap and after many pages", async (t) => {
      const [path, route] = [newPath(), await openRoute(t, server)]
      const stream = await create(path)
      const texts = range(16).map(() => randomBytes(20_000).toString("hex"))
      const updates = updatesOf(kind, ...texts)
      await stream.append(updates.slice(0, 8))
      const lengths = []
      const onStatus = (status) => status === "live" && lengths.push(ada.text().length)
      const ada = join(t, kind, route.stream(path), { onStatus })
      assert.equal(ada.log.loaded, false)
      await ada.log.whenLoaded
      route.setOnline(false)
      await until(() => ada.log.status === "retrying")
      await stream.append(updates.slice(8))
      route.setOnline(true)
      await until(() => ada.log.status === "live")
      assert.deepEqual([lengths, ada.log.loaded], [[320_000, 640_000], true])
    })

    test("whenLoaded rejects if the stream is missing or the log is closed first", async (t) => {
      const missing = join(t, kind, client.stream(newPath(), BINARY))
      await assert.rejects(missing.log.whenLoaded, { status: 404 })
      const closed = join(t, kind, await create())
      closed.log.close()
      await assert.rejects(closed.log.whenLoaded, { name: "AbortError" })
    })

    test("an edit after a permanent failure is unsent, and flush rejects", async (t) => {
      const stream = await create()
      const ada = await joinLoaded(t, kind, stream)
      await stream.delete()
      await until(() => ada.log.signal.aborted)
      assert.deepEqual([ada.log.status, ada.log.unsent], ["gone", 0])
      ada.type("a")
      assert.equal(ada.log.unsent, 1)
      await assert.rejects(ada.log.flush(), (error) => error === ada.errors[0])
    })

    test("a bad update is reported and skipped, and its batch is applied", async (t) => {
      const stream = await create()
      const early = await joinLoaded(t, kind, stream)
      const [first, second, third] = updatesOf(kind, "a", "b", "c")
      await stream.append([first, GARBAGE, second.subarray(0, -2), second, third])
      const late = await joinLoaded(t, kind, stream)
      late.type("d")
      for (const editor of [early, late]) {
        await editor.sees("abcd")
        assert.deepEqual([editor.log.status, editor.errors.length], ["live", 2])
        assert.ok(editor.errors.every((error) => error instanceof Error))
      }
    })

    test("the first edit of a closed stream is reported, unless the application has left", async (t) => {
      const stream = await create()
      await stream.append(updatesOf(kind, "a"))
      const aborted = new AbortController()
      const open = (options) => joinLoaded(t, kind, stream, options)
      const early = [await open(), await open(), await open({ signal: aborted.signal })]
      await stream.close()
      const people = [await open(), ...early]
      await until(() => people.every(({ log }) => log.status === "closed"))
      const codes = () => people.map(({ errors }) => errors.map(({ code }) => code).join())
      assert.deepEqual(codes(), ["", "", "", ""])
      people[2].log.close()
      aborted.abort()
      for (const letter of "bc") for (const person of people) person.type(letter)
      for (const { log } of people) await assert.rejects(log.flush())
      assert.deepEqual(codes(), ["STREAM_CLOSED", "STREAM_CLOSED", "", ""])
    })

    test("a bad snapshot closes the log before it is live, and stays in place", async (t) => {
      const stream = await create()
      const [first, second] = updatesOf(kind, "a", "b")
      const offset = await stream.append([first])
      await stream.publishSnapshot(offset, GARBAGE)
      await stream.append([second])
      const ada = join(t, kind, stream, { snapshotEvery: 1 })
      await assert.rejects(ada.log.whenLoaded, (error) => error === ada.errors[0])
      await ada.log.publish()
      assert.deepEqual([ada.log.status, (await stream.head()).snapshotOffset], ["closed", offset])
    })
  })
}

test("exceptions of onStatus and onError leave the log live", async (t) => {
  const logged = t.mock.method(console, "error", () => {})
  const stream = await create()
  await stream.append([GARBAGE])
  const ada = await joinLoaded(t, YJS, stream, { onStatus: throwing, onError: throwing })
  await stream.append(updatesOf(YJS, "a"))
  await ada.sees("a")
  assert.deepEqual([ada.log.status, logged.mock.callCount()], ["live", 2])
  ada.log.close()
})

for (const [name, listen, unlisten] of [
  ["observer", (doc) => doc.getText("text").observe(throwing), () => {}],
  ["update listener", (doc) => doc.on("update", throwing), (doc) => doc.off("update", throwing)],
]) {
  test(`an exception of a Yjs ${name} is reported, and no update is lost`, async (t) => {
    const stream = await create()
    const [first, second] = updatesOf(YJS, "a", "b")
    await stream.publishSnapshot(await stream.append([first]), first)
    await stream.append([second])
    const doc = new Y.Doc()
    listen(doc)
    const ada = await joinLoaded(t, YJS, stream, { doc })
    assert.deepEqual([ada.text(), ada.errors.length], ["ab", 2])
    unlisten(doc)
    doc.getMap("map").set("key", 1)
    const ben = join(t, YJS, stream)
    await until(() => ben.doc.getMap("map").has("key"))
  })
}

test("a Yjs update that refers to its own future is skipped", async (t) => {
  const stream = await create()
  // Client 7 inserts "x" at clock 0, behind its own item 5.
  await stream.append([Uint8Array.of(1, 1, 7, 0, 132, 7, 5, 1, 120, 0), ...updatesOf(YJS, "a")])
  const ada = await joinLoaded(t, YJS, stream)
  assert.deepEqual([ada.text(), ada.errors.length], ["a", 1])
})

test("destroying a Yjs document or freeing a Loro document closes its log", async (t) => {
  const ada = await joinLoaded(t, YJS, await create())
  ada.doc.destroy()
  assert.equal(ada.log.status, "closed")
  const ben = await joinLoaded(t, LORO, await create())
  ben.doc.free()
  await until(() => ben.log.status === "closed")
  assert.equal(ben.log.unsent, 0)
})

test("a process ends after close, while snapshots are being retried", async (t) => {
  const route = await openRoute(t, server)
  const paths = range(3).map(() => newPath())
  for (const path of paths) await create(path)
  let refused = 0
  route.refuses = ({ method }) => method === "PUT" && ++refused > 0
  const program = `
    import { Headwater } from "headwater-client"
    import { syncLoroDoc } from "headwater-client/loro"
    import { syncPresence, syncYDoc } from "headwater-client/yjs"
    import { LoroDoc } from "loro-crdt"
    import { Awareness } from "y-protocols/awareness"
    import { Doc } from "yjs"
    const client = new Headwater(${JSON.stringify(route.url)}, null, { retryForMs: Infinity })
    const [a, b, c] = ${JSON.stringify(paths)}.map((path) => client.stream(path, ${JSON.stringify(BINARY)}))
    const [yjs, loro, options] = [new Doc(), new LoroDoc(), { snapshotEvery: 1 }]
    for (const doc of [yjs, loro]) doc.getText("text").insert(0, "a")
    const log = syncLoroDoc(loro, a, options)
    syncYDoc(yjs, b, options)
    syncPresence(new Awareness(yjs), c, options)
    process.stdin.resume().on("end", () => (log.close(), yjs.destroy()))`
  const options = { cwd: import.meta.dirname, timeout: 50_000 }
  const run = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], options)
  await until(() => refused > 6)
  run.child.stdin.end()
  assert.equal((await run).stderr, "")
})
