// Runs the recipes of the guide for documents: an agent's edit, the snapshot worker, versions and
// Automerge.
//
//   HEADWATER_BINARY=PATH node --test document-recipes.test.mjs

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { after, test } from "node:test"
import * as Y from "yjs"
import { afterServer, hang, openProxy } from "../../sdk/scenarios/tests/proxy.mjs"
import { randomFrom } from "../support/random.mjs"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }

const [, worker, versions, , automerge] = await importRecipes("docs/guides/documents.md")
// After the guides' module hook, so that there is one copy of Yjs.
const { editYDoc, syncYDoc } = await import("headwater-client/yjs")

process.env.HEADWATER_ROOT_KEY = randomUUID()
const args = ["serve", "--auth"]
const server = await startServer(process.env.HEADWATER_BINARY, args)
after(() => server.stop())
const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)

async function openDocument(t, stream, options) {
  const doc = new Y.Doc()
  const log = syncYDoc(doc, stream, options)
  t.after(() => log.close())
  await log.whenLoaded
  return { doc, log }
}

test("the worker publishes snapshots of idle and of changing documents", async (t) => {
  const bucket = await root.bucket("worker").create()
  /** Appends updates without a log, as a program in another language does. */
  async function write(id, edits) {
    const stream = await bucket.stream(id, BINARY).create()
    const doc = new Y.Doc()
    const updates = []
    doc.on("update", (update) => updates.push(update))
    for (let n = 1; n <= edits; n++) doc.getMap().set("text", `${n}`.padEnd(10_000))
    return { stream, offset: await stream.append(updates) }
  }
  const isCovered = async ({ stream, offset }) => (await stream.head()).snapshotOffset === offset

  const short = await write("doc-a-short", 2)
  const damaged = await write("doc-b-damaged", 30)
  await damaged.stream.publishSnapshot("0", new Uint8Array([255, 255]))
  const foreign = await bucket.stream("doc-b-foreign", BINARY).create()
  await foreign.append([new Uint8Array(300_000).fill(255)])
  const idle = await write("doc-c-idle", 30)
  const reported = t.mock.method(console, "error", () => {})
  const { token } = await root.keys.create({ scopes: ["worker/doc-*:read,snapshot"] })
  const stop = new AbortController()
  t.after(() => stop.abort())
  const own = new Headwater(server.url, token).bucket("worker")
  const working = worker.publishSnapshots(own, stop.signal)
  await until(() => isCovered(idle))
  const later = await write("doc-later", 30)
  await until(() => isCovered(later))
  stop.abort()
  await working

  assert.ok(reported.mock.callCount() > 0)
  assert.equal((await short.stream.head()).snapshotOffset, null)
  assert.equal((await foreign.head()).snapshotOffset, null)
  for (const { stream, offset } of [idle, later]) {
    const { value } = await stream.bootstrap().next()
    assert.ok(value.snapshot.length < Number(offset) / 20)
    const { doc } = await openDocument(t, stream)
    assert.equal(doc.getMap().get("text").trim(), "30")
  }
})

test("the worker asks only about large open documents, and stops at once", async (t) => {
  const bucket = await root.bucket("stopping").create()
  const large = [new Uint8Array(300_000)]
  await (await bucket.stream("doc-a-small", BINARY).create()).append([new Uint8Array(100)])
  await (await bucket.stream("doc-b-closed", BINARY).create()).close(large[0])
  for (const id of ["doc-c", "doc-d"])
    await (await bucket.stream(id, BINARY).create()).append(large)
  const reported = t.mock.method(console, "error", () => {})
  for (const waitsAt of [/^HEAD/, /bootstrap/]) {
    const [proxy, stop] = [await openProxy(t, server.url), new AbortController()]
    proxy.always(waitsAt, hang)
    const own = new Headwater(proxy.url, process.env.HEADWATER_ROOT_KEY).bucket(bucket.id)
    const working = worker.publishSnapshots(own, stop.signal)
    await until(() => proxy.matching(waitsAt).length > 0)
    stop.abort()
    await working
    const asked = proxy.matching(/^HEAD/).map(({ url }) => url.split("?")[0])
    assert.match(asked.join(), /^\/stopping\/doc-[cd]$/)
  }
  assert.equal(reported.mock.callCount(), 0)
})

/** Runs the guide's handler in a process of its own, whose summaries have its name. */
function startAgent(t, url, bucket, name) {
  const program = `
    import { importRecipes } from "./guides.mjs"
    const alone = (code) => (code.includes("summarizer") ? code : "")
    const [{ summarizer }] = await importRecipes("docs/guides/documents.md", alone)
    const { Headwater } = await import("headwater-client")
    const bucket = new Headwater("${url}", process.env.HEADWATER_ROOT_KEY).bucket("${bucket.id}")
    const handler = summarizer(bucket, async (text) => "${name}: " + text.length + " letters. ")
    await bucket.subscription("agent").work(handler, { onError() {} })`
  const options = { cwd: import.meta.dirname, stdio: "inherit" }
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], options)
  const exited = once(child, "exit")
  const kill = () => child.kill("SIGKILL") && exited
  t.after(kill)
  return { kill }
}

for (const failure of ["crashes after its append", "appends after its successor"]) {
  test(`an agent's edit happens once if its worker ${failure}`, async (t) => {
    const bucket = await root.bucket(`agent-${randomUUID()}`).create()
    const stream = await bucket.stream("doc-plan", BINARY).create()
    await editYDoc(stream, (doc) => doc.getText("text").insert(0, "Agenda"))
    const pool = bucket.subscription("agent")
    await pool.create({ pattern: "tasks", pool: true })
    await (await bucket.stream("tasks").create()).append([{ id: "task-1", document: "plan" }])
    const isDone = async () => (await pool.info()).pendingStreams === 0

    // The proxy keeps the first worker's append, or its response, until the worker is dead.
    const proxy = await openProxy(t, server.url)
    const crashes = failure.startsWith("crashes")
    const append = /^POST .*(doc-plan|\/-\/append)/
    proxy.always(append, crashes ? afterServer(hang) : hang)
    const first = startAgent(t, proxy.url, bucket, "first")
    const text = () => editYDoc(stream, (doc) => doc.getText("text").toString())
    await until(async () => (crashes ? (await text()) !== "Agenda" : proxy.matching(append)[0]))
    await first.kill()
    assert.equal(await isDone(), false)
    // This ends the dead worker's lease without a wait, and leaves its task pending.
    await pool.seek({ tasks: "0".repeat(20) })

    startAgent(t, server.url, bucket, "second")
    await until(isDone)
    if (!crashes) {
      const [{ url, headers, body }] = proxy.matching(append)
      const late = await fetch(server.url + url, { method: "POST", headers, body: await body })
      assert.match(await late.text(), /FENCED/)
    }
    assert.equal(await text(), `${crashes ? "first" : "second"}: 6 letters. Agenda`)
  })
}

function editAtRandom(doc, random) {
  const below = (limit) => Math.floor(random() * limit)
  const text = doc.getText("text")
  const map = doc.getMap("map")
  const xml = doc.getXmlFragment("xml")
  const paragraph = () => xml.get(below(xml.length))
  function addParagraph() {
    const element = new Y.XmlElement("p")
    element.insert(0, [new Y.XmlText("line")])
    xml.insert(below(xml.length), [element])
  }
  const edits = [
    () => text.insert(below(text.length), `word${below(100)} `),
    () => text.length > 5 && text.delete(below(text.length - 3), 3),
    () => text.length > 5 && text.format(below(text.length - 3), 3, { bold: true }),
    () => map.set(`key${below(3)}`, below(100)),
    () => map.set(`key${below(3)}`, Y.Array.from([below(100)])),
    () => map.delete(`key${below(3)}`),
    addParagraph,
    addParagraph,
    () =>
      paragraph()
        ?.get(0)
        .insert(0, `${below(100)}`),
    () => paragraph()?.setAttribute("align", `${below(3)}`),
    () => xml.length > 0 && xml.delete(below(xml.length)),
  ]
  for (let n = 0; n < 30; n++) edits[below(edits.length)]()
}

const contentOf = (doc) => ({
  text: doc.getText("text").toDelta(),
  map: doc.getMap("map").toJSON(),
  xml: doc.getXmlFragment("xml").toString(),
})

test("versions are saved, listed, viewed and restored, although history is discarded", async (t) => {
  const random = randomFrom(Number(process.env.SEED ?? 1))
  const bucket = await root.bucket("versions").create()
  const stream = await bucket.stream("doc-plan", BINARY).create()
  const editor = await openDocument(t, stream, { keep: "none" })
  const colleague = await openDocument(t, stream)
  const sync = async () => {
    await Promise.all([editor.log.flush(), colleague.log.flush()])
    await until(() => Y.equalSnapshots(Y.snapshot(editor.doc), Y.snapshot(colleague.doc)))
  }
  const saved = new Map()
  for (const label of ["draft", "review", "final"]) {
    for (const { doc } of [editor, colleague]) editAtRandom(doc, random)
    await sync()
    await versions.saveVersion(bucket, "plan", label)
    saved.set(label, contentOf(editor.doc))
    await editor.log.publish()
  }
  assert.ok(Number((await stream.head()).retainedOffset) > 0)

  const listed = []
  await assert.rejects(versions.saveVersion(bucket, "plan:2", "Other"), RangeError)
  for await (const version of versions.listVersions(bucket, "plan")) listed.push(version)
  assert.deepEqual(
    listed.map(({ attrs }) => attrs.label),
    [...saved.keys()],
  )
  for (const version of [...listed, listed[2], listed[0]]) {
    const expected = saved.get(version.attrs.label)
    assert.deepEqual(contentOf(await versions.viewVersion(bucket, version)), expected)
    await versions.restoreVersion(bucket, version, editor.doc, editor.log)
    await sync()
    for (const { doc } of [editor, colleague, await openDocument(t, stream)]) {
      assert.deepEqual(contentOf(doc), expected)
    }
  }
})

test("a fork at an earlier offset needs keep: all", async (t) => {
  const bucket = await root.bucket("earlier").create()
  async function forkAtFirstEdit(keep) {
    const stream = await bucket.stream(`doc-${keep}`, BINARY).create()
    const { doc, log } = await openDocument(t, stream, { keep })
    const offsets = []
    for (const word of ["one", "two", "three"]) {
      doc.getText().insert(0, word)
      await log.flush()
      const { offset } = await stream.head()
      offsets.push(offset)
      await until(() =>
        log.publish().then(async () => (await stream.head()).snapshotOffset === offset),
      )
    }
    await stream.fork(`/earlier/${keep}`, { offset: offsets[0] })
    return (await versions.viewVersion(bucket, { id: keep })).getText().toString()
  }
  assert.equal(await forkAtFirstEdit("all"), "one")
  await assert.rejects(forkAtFirstEdit("previous"), { code: /^FORK_/ })
})

test("Automerge documents converge through kill -9 and discarded history", async (t) => {
  const stream = (await root.bucket("automerge").create()).stream("doc", BINARY)
  const errors = []
  async function open() {
    const person = { shown: {} }
    const show = (doc) => Object.assign(person, { shown: doc })
    const options = { create: true, keep: "none", onError: (error) => errors.push(error) }
    Object.assign(person, automerge.openAutomerge(stream, show, options))
    t.after(() => person.log.close())
    await person.log.whenLoaded
    return person
  }
  const set = (person, key) => person.change((doc) => Object.assign(doc, { [key]: true }))
  const shows = (person, keys) => until(() => Object.keys(person.shown).sort().join("") === keys)

  const ada = await open()
  const ben = await open()
  set(ada, "a")
  set(ben, "b")
  ben.change(() => {})
  for (const person of [ada, ben]) await shows(person, "ab")
  await ada.log.publish()
  assert.ok(Number((await stream.head()).retainedOffset) > 0)
  await server.crash(() => {
    set(ada, "c")
    ben.change((doc) => delete doc.a)
  })
  const cleo = await open()
  set(cleo, "d")
  for (const person of [ada, ben, cleo]) await shows(person, "bcd")
  assert.deepEqual(errors, [])
})
