// `editYDoc` and `editLoroDoc`.

import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { describe, test } from "node:test"
import { Headwater } from "headwater-client"
import { randomFrom } from "../../../tests/support/random.mjs"
import { joinLoaded, LORO, tailOf, type, updatesOf, YJS } from "./documents.mjs"
import { newPool, work } from "./pool-support.mjs"
import { BINARY, FAULTS, messagesOf, newPath, proxyWithClient, range, setUp } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth")
const client = new Headwater(server.url, rootKey)
const create = (path = newPath(), options = {}) => client.stream(path, BINARY).create(options)
const letters = (count) => randomBytes(count / 2).toString("hex")
const GARBAGE = Uint8Array.of(255, 255)

async function withActions(actions, path) {
  const { token } = await client.keys.create({ scopes: [`*:${actions}`] })
  return new Headwater(server.url, token).stream(path, BINARY)
}

for (const kind of [YJS, LORO]) {
  const append = (stream, text, options) =>
    kind.editStored(stream, (doc) => type(kind, doc, text), options)
  const textOf = (stream, options) => kind.editStored(stream, kind.text, options)

  describe(kind.name, () => {
    test("a handle for JSON is refused with the option that it lacks", async () => {
      const path = newPath()
      await create(path)
      await assert.rejects(textOf(client.stream(path)), /needs the contentType/)
    })

    test("all changes go out in one append, after the callback has returned", async (t) => {
      const stream = await create()
      const ada = await joinLoaded(t, kind, stream)
      ada.type("ab")
      await ada.log.flush()
      const result = await kind.editStored(stream, async (doc) => {
        type(kind, doc, "c")
        kind.edit(ada.doc, (text) => text.insert(0, ">"))
        await ada.log.flush()
        // Loro has not committed this one.
        doc.getText("text").delete(0, 1)
        assert.equal((await messagesOf(stream.read())).length, 2)
        return kind.text(doc)
      })
      assert.deepEqual([result, (await messagesOf(stream.read())).length], ["bc", 3])
      await ada.sees(">bc")
    })

    test("a callback that throws, or that is aborted, stores nothing", async () => {
      const [stream, failure, stop] = [await create(), new Error("no"), new AbortController()]
      const throwing = async (doc) => {
        type(kind, doc, "half")
        throw failure
      }
      await assert.rejects(kind.editStored(stream, throwing), failure)
      const aborting = (doc) => stop.abort(failure) ?? type(kind, doc, "late")
      await assert.rejects(kind.editStored(stream, aborting, { signal: stop.signal }), failure)
      assert.equal(await tailOf(stream), 0)
    })

    test("a callback that only reads needs only read, and works on a closed stream", async () => {
      const path = newPath()
      const stream = await create(path)
      await append(stream, "a")
      const readOnly = await withActions("read", path)
      await assert.rejects(append(readOnly, "b"), { status: 403 })
      await stream.close()
      await assert.rejects(append(stream, "b"), { code: "STREAM_CLOSED" })
      assert.equal(await textOf(readOnly, { snapshotEvery: 1 }), "a")
    })

    test("random edits leave the stream with the callback's state", async (t) => {
      const random = randomFrom(Number(process.env.SEED ?? 1))
      const below = (limit) => Math.floor(random() * limit)
      const changes = [
        (text) => text.insert(below(text.length + 1), `word${below(100)}`),
        (text) => text.length > 3 && text.delete(below(text.length - 2), 2),
        (_, map) => map.set(`key${below(3)}`, below(100)),
        (_, map) => kind.nested(map, `key${below(3)}`).set("inner", below(100)),
        (_, map) => map.delete(`key${below(3)}`),
      ]
      const stream = await create()
      let expected
      for (const _ of range(30)) {
        const change = (doc) => {
          if (expected) assert.deepEqual(kind.state(doc), expected)
          for (const _ of range(1 + below(4))) kind.edit(doc, changes[below(changes.length)])
          return kind.state(doc)
        }
        expected = await kind.editStored(stream, change, { snapshotEvery: 400 })
      }
      assert.deepEqual(kind.state((await joinLoaded(t, kind, stream)).doc), expected)
    })

    test("an edit whose response is lost is stored once, and an outage ends the call", async (t) => {
      const [path, proxy] = [newPath(), await proxyWithClient(t, server)]
      const stream = await create(path)
      const far = (options) => new Headwater(proxy.url, rootKey, options).stream(path, BINARY)
      const unused = proxy.inject(/^POST/, FAULTS["is lost"])
      await append(far(), "a")
      assert.deepEqual([unused, (await messagesOf(stream.read())).length], [[], 1])
      proxy.blocks = () => true
      await assert.rejects(append(far({ retryForMs: 100 }), "b"), { status: 503 })
    })

    test("a missing stream fails, and so does one that is created again meanwhile", async () => {
      const stream = client.stream(newPath(), BINARY)
      await assert.rejects(append(stream, "a"), { code: "STREAM_NOT_FOUND" })
      await stream.create()
      const replacing = async (doc) => {
        await stream.delete()
        await stream.create()
        type(kind, doc, "a")
      }
      await assert.rejects(kind.editStored(stream, replacing), { code: "STREAM_REPLACED" })
      assert.equal(await tailOf(stream), 0)
    })

    test("an edit is refused once its lease has ended", async (t) => {
      const jobs = await newPool(client, 1)
      const { lease } = await work(t, client, jobs).call(0)
      const stream = await jobs.bucket.withLease(lease).stream("doc", BINARY).create()
      await append(stream, "a", { snapshotEvery: 1 })
      assert.equal(Number((await stream.head()).snapshotOffset), await tailOf(stream))
      const late = async (doc) => {
        await jobs.pool.seek({ "job-0": "now" })
        type(kind, doc, "b")
      }
      await assert.rejects(kind.editStored(stream, late), { code: "FENCED" })
      assert.equal(await textOf(stream), "a")
    })

    test("a retention rule waits for the edits", async () => {
      const stream = await create(newPath(), { retentionRule: "max-bytes=1" })
      await append(stream, "a")
      const { snapshotOffset, snapshotIsPlaceholder } = await stream.head()
      assert.deepEqual([snapshotOffset, snapshotIsPlaceholder], ["0".repeat(20), false])
    })

    test("snapshots keep the load short, and keep skipped and incomplete updates", async () => {
      const stream = await create()
      const [first, second] = updatesOf(kind, "x", "y")
      await stream.append([GARBAGE, second])
      const errors = []
      const options = { snapshotEvery: 1000, keep: "none", onError: (error) => errors.push(error) }
      for (const _ of range(6)) {
        await append(stream, letters(400), options)
        const { offset, retainedOffset } = await stream.head()
        assert.ok(offset - retainedOffset < 1100, `${retainedOffset} of ${offset}`)
      }
      await stream.append([first])
      assert.match(await textOf(stream, options), /^(xy\w{2400}|\w{2400}xy)$/)
      assert.equal(errors.length, 7)
    })

    test("an edit that may not publish succeeds, with a warning", async (t) => {
      const warn = t.mock.method(console, "warn", () => {})
      const path = newPath()
      const stream = await create(path)
      await append(await withActions("read,append", path), "a", { snapshotEvery: 1 })
      assert.match(warn.mock.calls[0].arguments[0], /was not compacted.*snapshotEvery: Infinity/)
      assert.equal(await textOf(stream), "a")
    })

    test("an unreadable snapshot fails the call before the callback", async () => {
      const stream = await create()
      await stream.publishSnapshot(await stream.append(updatesOf(kind, "a")), GARBAGE)
      let calls = 0
      await assert.rejects(
        kind.editStored(stream, () => calls++),
        Error,
      )
      assert.equal(calls, 0)
    })
  })
}
