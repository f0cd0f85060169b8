// Yjs holds back an update whose dependency is missing. The stream must get it all the same.

import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { describe, test } from "node:test"
import { Headwater } from "headwater-client"
import * as Y from "yjs"
import { join, joinLoaded, openRoute, tailOf, updatesOf, YJS } from "./documents.mjs"
import { below, pick, SEED } from "./random.mjs"
import { BINARY, messagesOf, newPath, range, setUp, until } from "./support.mjs"

const rootKey = randomBytes(32).toString("hex")
process.env.HEADWATER_ROOT_KEY = rootKey
const { server } = await setUp("--auth")
const client = new Headwater(server.url, rootKey)
const { token } = await client.keys.create({ scopes: ["*:read"] })
const viewers = new Headwater(server.url, token)
const page = new EventTarget()
globalThis.addEventListener = page.addEventListener.bind(page)
const PATIENT = { closeTimeoutMs: 120_000 }

async function create(...updates) {
  const path = newPath()
  const stream = await client.stream(path, BINARY).create()
  if (updates.length > 0) await stream.append(updates)
  return { path, stream, readOnly: viewers.stream(path, BINARY) }
}

function docWith(...updates) {
  const doc = new Y.Doc()
  for (const update of updates) YJS.merge(doc, update)
  return doc
}

/** The document that the stream's updates give, after `first`. */
const stored = async (stream, ...first) => docWith(...first, ...(await messagesOf(stream.read())))

function editOf(doc, change) {
  let edit
  doc.once("update", (update) => {
    edit = update
  })
  YJS.edit(doc, change)
  return edit
}

const [base] = updatesOf(YJS, "abc")
const EDITS = {
  insertion: [editOf(docWith(base), (text) => text.insert(3, "d")), "abcd"],
  deletion: [editOf(docWith(base), (text) => text.delete(1, 1)), "ac"],
}
const ENDS = {
  flush: ({ log }) => log.flush(),
  close: ({ log }) => [log.close(), log.flush()][1],
  destroy: ({ log, doc }) => [doc.destroy(), log.flush()][1],
}

describe("an update that Yjs holds back", { concurrency: true }, () => {
  for (const [name, [edit, expected]] of Object.entries(EDITS)) {
    for (const [how, end] of Object.entries(ENDS)) {
      test(`${name}: ${how} stores it before the load`, async (t) => {
        const { stream } = await create(base)
        const ada = join(t, YJS, stream, { doc: docWith(edit), ...PATIENT })
        assert.equal(ada.log.unsent, 1)
        await end(ada)
        assert.equal(YJS.text(await stored(stream)), expected)
        assert.deepEqual([ada.log.unsent, ada.errors], [0, []])
      })

      test(`${name}: ${how} stores it without its dependency`, async (t) => {
        const { stream } = await create()
        const ada = await joinLoaded(t, YJS, stream, PATIENT)
        YJS.merge(ada.doc, edit)
        await end(ada)
        assert.equal(YJS.text(await stored(stream, base)), expected)
        assert.deepEqual([ada.log.unsent, ada.errors], [0, []])
      })
    }

    test(`${name}: is not sent if the stream has it`, async (t) => {
      const { stream, readOnly } = await create(edit)
      for (const doc of [docWith(), docWith(edit)]) {
        for (const handle of [stream, readOnly]) {
          const { log, errors } = join(t, YJS, handle, { doc })
          await Promise.all([log.flush(), log.whenLoaded])
          log.close()
          await log.flush()
          assert.deepEqual([log.unsent, errors], [0, []])
        }
      }
      assert.equal(await tailOf(stream), edit.length)
    })

    test(`${name}: a viewer gets 403 from flush, and stays live`, async (t) => {
      const { stream, readOnly } = await create()
      const viewer = await joinLoaded(t, YJS, readOnly)
      YJS.merge(viewer.doc, edit)
      await assert.rejects(viewer.log.flush(), { status: 403 })
      await stream.append([base])
      await viewer.sees(expected)
      assert.equal(viewer.log.status, "live")
    })
  }

  test("is reported as UNSENT by a close that is offline", async (t) => {
    const [{ path }, route] = [await create(base), await openRoute(t, server, rootKey)]
    route.setOnline(false)
    const doc = docWith(EDITS.insertion[0])
    const { log, errors } = join(t, YJS, route.stream(path), { doc, closeTimeoutMs: 50 })
    const flushed = log.flush()
    log.close()
    await assert.rejects(flushed, { code: "UNSENT" })
    assert.equal(errors.length, 1)
  })

  test("is not sent if it has only deletions that every client derives", async (t) => {
    const concurrent = [1, 2].map((title) => editOf(docWith(), (_, map) => map.set("title", title)))
    const whole = docWith(...concurrent)
    const deletions = Y.encodeStateAsUpdate(whole, Y.encodeStateVector(whole))
    const { readOnly } = await create(...concurrent)
    const { log, errors } = join(t, YJS, readOnly, { doc: docWith(deletions) })
    assert.ok(docWith(deletions).store.pendingDs)
    await Promise.all([log.flush(), log.whenLoaded])
    assert.deepEqual([log.unsent, errors], [0, []])
  })

  test("is sent without those that came from the stream", async (t) => {
    const [, large] = updatesOf(YJS, "a", "b".repeat(5000))
    const { stream } = await create(large)
    const ada = await joinLoaded(t, YJS, stream)
    const [edit] = EDITS.insertion
    YJS.merge(ada.doc, edit)
    await ada.log.flush()
    assert.equal(await tailOf(stream), large.length + edit.length)
  })

  test("is applied when another one that is held back completes it", async (t) => {
    const [ada, ben] = [1, 2].map((clientID) => Object.assign(new Y.Doc(), { clientID }))
    const [a, b, c, d] = [ada, ben, ada, ada].map((author, index) => {
      const edit = editOf(author, (text) => text.insert(index, "abcd"[index]))
      for (const doc of [ada, ben]) YJS.merge(doc, edit)
      return edit
    })
    const { stream } = await create(Y.mergeUpdates([b, d]))
    const early = await joinLoaded(t, YJS, stream)
    await stream.append([Y.mergeUpdates([a, c])])
    const late = await joinLoaded(t, YJS, stream)
    assert.deepEqual([late.text(), late.log.unsent, late.errors], ["abcd", 0, []])
    await early.sees("abcd")
  })

  test("is stored without a peer's item that refers to itself", async (t) => {
    // One string "x" of client 7 at clock 5, whose left neighbour is 7:9.
    const impossible = Uint8Array.of(1, 1, 7, 5, 0x84, 7, 9, 1, 120, 0)
    const { stream } = await create()
    const { log } = join(t, YJS, stream, { doc: docWith(impossible, EDITS.insertion[0]) })
    await log.flush()
    await stream.append([base])
    const reader = await joinLoaded(t, YJS, stream)
    assert.deepEqual([reader.text(), reader.errors], ["abcd", []])
  })
})

for (const event of ["pagehide", "visibilitychange"]) {
  test(`${event} stores an update that Yjs holds back`, async (t) => {
    globalThis.document = Object.assign(new EventTarget(), { visibilityState: "hidden" })
    t.after(() => {
      page.dispatchEvent(new Event("pageshow"))
      delete globalThis.document
    })
    const { stream } = await create()
    const { doc } = await joinLoaded(t, YJS, stream)
    for (const [edit] of Object.values(EDITS)) YJS.merge(doc, edit)
    const target = event === "pagehide" ? page : document
    target.dispatchEvent(new Event(event))
    await until(async () => YJS.text(await stored(stream, base)) === "acd")
  })
}

/** The edits of three authors, who sometimes exchange their documents. */
function randomHistory() {
  const updates = []
  const authors = range(3).map((clientID) => Object.assign(new Y.Doc(), { clientID }))
  for (const doc of authors) YJS.onEdit(doc, (update) => updates.push(update))
  for (const step of range(30)) {
    const doc = pick(authors)
    if (below(3) === 0) YJS.merge(doc, YJS.save(pick(authors)))
    YJS.edit(doc, (text, map) =>
      pick([
        () => text.insert(below(text.length + 1), `<${step}>`),
        () => text.insert(text.length, `${step},`),
        () => text.length > 1 && text.delete(below(text.length - 1), 2),
        () => map.set(pick(["a", "b"]), step),
        () => map.delete(pick(["a", "b"])),
        () => YJS.nested(map, "folder").set("file", step),
      ])(),
    )
  }
  return updates
}

function shuffled(items) {
  const rest = [...items]
  return items.map(() => rest.splice(below(rest.length), 1)[0])
}

test(`updates in random order are all stored (SEED=${SEED})`, async (t) => {
  async function check(history, updates, places, how) {
    const at = (place) => updates.filter((_, index) => places[index] === place)
    const { stream } = await create(...at("stream"), ...at("both"))
    const doc = docWith(...at("before the sync"), ...at("both"))
    const ada = join(t, YJS, stream, { doc, ...PATIENT })
    if (at("after the load").length > 0) await ada.log.whenLoaded
    for (const update of at("after the load")) YJS.merge(doc, update)
    await ENDS[how](ada)
    assert.deepEqual([ada.log.unsent, ada.errors], [0, []])
    if (at("elsewhere").length > 0) await stream.append(at("elsewhere"))
    const reader = await joinLoaded(t, YJS, stream)
    assert.deepEqual([YJS.state(reader.doc), reader.errors], [YJS.state(docWith(...history)), []])
  }
  const runs = range(40).map(() => {
    const history = randomHistory()
    const updates = shuffled(history)
    const all = ["stream", "both", "before the sync", "after the load", "elsewhere"]
    const used = ["before the sync", ...all.filter(() => below(3) > 0)]
    return [history, updates, updates.map(() => pick(used)), pick(Object.keys(ENDS))]
  })
  const checks = runs.map((run) => check(...run))
  // A log that opens after the test has failed would keep the process alive.
  await Promise.allSettled(checks)
  await Promise.all(checks)
})
