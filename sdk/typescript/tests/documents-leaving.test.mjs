// What a user typed is stored, or `onError` is called: when a log closes, and while it loads.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomBytes } from "node:crypto"
import { describe, test } from "node:test"
import { promisify } from "node:util"
import { Headwater } from "headwater-client"
import {
  copyOf,
  join,
  joinLoaded,
  LORO,
  openRoute,
  SET,
  tailOf,
  type,
  updatesOf,
  YJS,
} from "./documents.mjs"
import { BINARY, messagesOf, newPath, setUp, until } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth")
const client = new Headwater(server.url, rootKey)
/** For tests in which the time must not end, however slow the machine is. */
const PATIENT = { closeTimeoutMs: 120_000 }
const SMALL_BYTES = 200
const codesOf = (errors) => errors.map(({ code }) => code)

/** A new stream, directly and as `far` through a route. */
async function create(t, kind, token = rootKey) {
  const [path, route] = [newPath(), await openRoute(t, server, token)]
  const stream = await client.stream(path, BINARY).create()
  const storedText = async () => (await joinLoaded(t, kind, stream)).text()
  return { path, route, stream, far: route.stream(path), storedText }
}

/** Refuses the download of the document, until the returned function is called. */
function delayLoading(route) {
  route.refuses = ({ method }) => method === "GET"
  return () => {
    route.refuses = () => false
  }
}

function documentWith(kind, text) {
  const doc = kind.create()
  type(kind, doc, text)
  return copyOf(kind, doc)
}

describe("a log that closes", { concurrency: true }, () => {
  for (const kind of [YJS, LORO, SET]) {
    test(`${kind.name}: sends its queue, even after an outage`, async (t) => {
      const { route, far, storedText } = await create(t, kind)
      const ada = await joinLoaded(t, kind, far, PATIENT)
      route.setOnline(false)
      for (const key of "abc") ada.type(key)
      await until(() => ada.log.status === "retrying")
      ada.log.close()
      assert.deepEqual([ada.log.status, ada.log.unsent], ["closed", 3])
      route.setOnline(true)
      await ada.log.flush()
      assert.deepEqual([await storedText(), ada.log.unsent, ada.errors], ["abc", 0, []])
    })

    test(`${kind.name}: reports UNSENT once if the time ends`, async (t) => {
      const { route, far } = await create(t, kind)
      const ada = await joinLoaded(t, kind, far, { closeTimeoutMs: 50 })
      route.setOnline(false)
      ada.type("a")
      ada.log.close()
      await assert.rejects(ada.log.flush(), (error) => error === ada.errors[0])
      assert.deepEqual([codesOf(ada.errors), ada.log.unsent], [["UNSENT"], 1])
    })
  }

  const ENDS = [
    [YJS, "destroy", ({ doc }) => doc.destroy()],
    [YJS, "an aborted signal", (_, controller) => controller.abort()],
    [LORO, "close and free", ({ log, doc }) => [log.close(), doc.free()]],
  ]
  for (const [kind, name, end] of ENDS) {
    test(`${kind.name}: ${name} stores the last edits and a peer's content below them`, async (t) => {
      const { far, storedText } = await create(t, kind)
      const controller = new AbortController()
      const ada = await joinLoaded(t, kind, far, { ...PATIENT, signal: controller.signal })
      kind.merge(ada.doc, updatesOf(kind, "peer ")[0])
      for (const key of "abc") ada.type(key)
      end(ada, controller)
      assert.equal(ada.log.status, "closed")
      await ada.log.flush()
      assert.deepEqual([await storedText(), ada.errors], ["peer abc", []])
    })
  }

  for (const kind of [YJS, LORO]) {
    test(`${kind.name}: stores an edit that is not committed, and none after close`, async (t) => {
      const { far, storedText } = await create(t, kind)
      const ada = await joinLoaded(t, kind, far, PATIENT)
      kind.edit(ada.doc, (text) => {
        text.insert(0, "a")
        ada.log.close()
      })
      await ada.log.flush()
      ada.type("b")
      await assert.rejects(ada.log.flush(), { name: "AbortError" })
      assert.equal(await storedText(), "a")
    })
  }

  test("reports a stream that was created again, and leaves it empty", async (t) => {
    const { route, stream, far } = await create(t, YJS)
    const ada = await joinLoaded(t, YJS, far, PATIENT)
    route.setOnline(false)
    ada.type("a")
    ada.log.close()
    await stream.delete()
    await stream.create()
    route.setOnline(true)
    await assert.rejects(ada.log.flush())
    assert.deepEqual([codesOf(ada.errors), await tailOf(stream)], [["STREAM_REPLACED"], 0])
  })

  test("reports a revoked key", async (t) => {
    const key = await client.keys.create({ scopes: ["*:read,append"] })
    const { route, far } = await create(t, YJS, key.token)
    const ada = await joinLoaded(t, YJS, far, PATIENT)
    route.setOnline(false)
    ada.type("a")
    ada.log.close()
    await client.keys.revoke(key.id)
    route.setOnline(true)
    await assert.rejects(ada.log.flush(), { status: 401 })
    assert.equal(ada.errors.length, 1)
  })

  for (const [isOnline, stdout, text] of [
    [true, "", "abc"],
    [false, "UNSENT\n", ""],
  ]) {
    test(`a process ends ${isOnline ? "once its edits are stored" : "without a server"}`, async (t) => {
      const { route, path, storedText } = await create(t, YJS)
      route.setOnline(isOnline)
      const program = `
        import { Headwater } from "headwater-client"
        import { syncYDoc } from "headwater-client/yjs"
        import { Doc } from "yjs"
        const [url, key, path] = process.argv.slice(1)
        const [doc, client] = [new Doc(), new Headwater(url, key)]
        syncYDoc(doc, client.stream(path, ${JSON.stringify(BINARY)}), {
          closeTimeoutMs: ${isOnline ? 3_600_000 : 200},
          onError: ({ code }) => console.log(code),
        })
        for (const key of "cba") doc.getText("text").insert(0, key)
        doc.destroy()`
      const args = ["--input-type=module", "-e", program, route.url, rootKey, path]
      const options = { cwd: import.meta.dirname, timeout: 50_000 }
      const output = await promisify(execFile)(process.execPath, args, options)
      // The warning depends on how many attempts fit before the deadline, or on a slow proxy.
      const warning = isOnline
        ? /^headwater: no response .* for 5 s.*\n/
        : /^headwater: no response .*\n/
      output.stderr = output.stderr.replace(warning, "")
      assert.deepEqual([{ ...output }, await storedText()], [{ stdout, stderr: "" }, text])
    })
  }
})

describe("an edit while the document loads", { concurrency: true }, () => {
  for (const kind of [YJS, LORO]) {
    test(`${kind.name}: is stored at once in an empty document`, async (t) => {
      const { route, stream, far } = await create(t, kind)
      delayLoading(route)
      const [ada, ben] = [join(t, kind, far), join(t, kind, stream)]
      ada.type("a")
      await ben.sees("a")
      assert.equal(ada.log.loaded, false)
    })

    for (const closes of [false, true]) {
      const when = closes ? "closes first" : "stays"
      test(`${kind.name}: does not store its local copy again if the log ${when}`, async (t) => {
        const { route, stream, far } = await create(t, kind)
        const text = randomBytes(2000).toString("hex")
        const doc = documentWith(kind, text)
        const before = Number(await stream.append([kind.save(doc)]))
        const load = delayLoading(route)
        const [ada, ben] = [join(t, kind, far, { doc, ...PATIENT }), join(t, kind, stream)]
        ada.type("a")
        await ben.sees(`${text}a`)
        ben.type("b")
        await ben.log.flush()
        if (closes) ada.log.close()
        load()
        await ada.log.flush()
        await ada.sees(closes ? `${text}a` : `${text}ab`)
        assert.ok((await tailOf(stream)) - before < 2 * SMALL_BYTES)
        assert.deepEqual(ada.errors, [])
      })
    }

    test(`${kind.name}: survives snapshots until the copy below it is stored`, async (t) => {
      const { route, stream, far, storedText } = await create(t, kind)
      const load = delayLoading(route)
      const ada = join(t, kind, far, { doc: documentWith(kind, "copy "), ...PATIENT })
      ada.type("a")
      await until(async () => (await tailOf(stream)) > 0)
      const offset = await tailOf(stream)
      const ben = await joinLoaded(t, kind, stream, { keep: "none" })
      await ben.log.publish()
      assert.deepEqual([ben.text(), Number((await stream.head()).retainedOffset)], ["", offset])
      ada.log.close()
      ada.doc.free?.()
      load()
      await ben.sees("copy a")
      assert.deepEqual([await storedText(), ada.errors, ben.errors], ["copy a", [], []])
    })

    test(`${kind.name}: is stored with its copy if the download outlasts the close`, async (t) => {
      const { route, far, storedText } = await create(t, kind)
      delayLoading(route)
      const ada = join(t, kind, far, { doc: documentWith(kind, "copy ") })
      ada.type("a")
      ada.log.close()
      await ada.log.flush()
      assert.deepEqual([await storedText(), ada.errors], ["copy a", []])
    })

    test(`${kind.name}: reaches no later stream than that of its copy`, async (t) => {
      const { stream } = await create(t, kind)
      const saved = stream.withIncarnation((await stream.head()).incarnation)
      await stream.delete()
      await stream.create()
      const ada = join(t, kind, saved, { doc: documentWith(kind, "copy "), ...PATIENT })
      ada.type("a")
      ada.log.close()
      await assert.rejects(ada.log.flush())
      assert.deepEqual([codesOf(ada.errors), await tailOf(stream)], [["STREAM_REPLACED"], 0])
    })
  }

  test("Loro: on a shallow copy, fills an empty stream although the log closes", async (t) => {
    const { far, storedText } = await create(t, LORO)
    const [full, doc] = [LORO.create(), LORO.create()]
    full.importBatch(updatesOf(LORO, "a", "b"))
    doc.import(full.export({ mode: "shallow-snapshot", frontiers: full.frontiers() }))
    const ada = join(t, LORO, far, { doc, ...PATIENT })
    ada.type("c")
    ada.log.close()
    await ada.log.flush()
    assert.equal(await storedText(), "abc")
  })
})

test("Loro: an edit before a shallow snapshot has loaded fails only its author", async (t) => {
  const { route, stream, far } = await create(t, LORO)
  const [full, updates] = [LORO.create(), updatesOf(LORO, "a", "b")]
  full.importBatch(updates)
  const shallow = full.export({ mode: "shallow-snapshot", frontiers: full.frontiers() })
  await stream.publishSnapshot(await stream.append(updates), shallow)
  const load = delayLoading(route)
  const ada = join(t, LORO, far)
  ada.type("x")
  await ada.log.flush()
  load()
  await assert.rejects(ada.log.whenLoaded, (error) => error === ada.errors[0])
  const ben = await joinLoaded(t, LORO, stream)
  ben.type("c")
  await join(t, LORO, stream).sees("abc")
})

describe("a writer", { concurrency: true }, () => {
  test("close sends the queue, and refuses further messages", async () => {
    const stream = await client.stream(newPath()).create()
    const writer = stream.writer()
    for (const message of [1, 2]) writer.append(message)
    const closed = writer.close({ timeoutMs: Infinity })
    assert.throws(() => writer.append(3), { code: "WRITER_CLOSED" })
    await closed
    assert.deepEqual(await messagesOf(stream.read()), [1, 2])
  })

  for (const [name, end, code] of [
    ["close runs out of time", (writer) => void writer.close({ timeoutMs: 50 }), "UNSENT"],
    ["its signal is aborted", (_, controller) => controller.abort(), DOMException.ABORT_ERR],
  ]) {
    test(`calls onError if ${name}`, async (t) => {
      const { route, far } = await create(t)
      const [controller, errors] = [new AbortController(), []]
      route.setOnline(false)
      const writer = far.writer({ signal: controller.signal, onError: (e) => errors.push(e) })
      writer.append(Uint8Array.of(1))
      end(writer, controller)
      await until(() => errors.length > 0)
      await assert.rejects(writer.flush(), (error) => error === errors[0])
      assert.deepEqual([codesOf(errors), writer.unsent], [[code], 1])
    })
  }
})
