// The guide's recipe that removes a secret from a document whose editors stay open.
//
//   HEADWATER_BINARY=PATH CHROMIUM=PATH node --test secrets.test.mjs

import assert from "node:assert/strict"
import { execFile, execFileSync } from "node:child_process"
import { randomBytes, randomUUID } from "node:crypto"
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { build } from "esbuild"
import { LoroDoc, LoroMap, LoroText } from "loro-crdt"
import { chromium } from "playwright-core"
import { heldUntil, openProxy } from "../../sdk/scenarios/tests/proxy.mjs"
import { CHROMIUM_FLAGS } from "../support/chromium.mjs"
import { randomFrom } from "../support/random.mjs"
import { start, until } from "../support/server.mjs"
import { Headwater, syncLoroDoc } from "./client.mjs"
import { importRecipes, recipesOf } from "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }

const { eraseDeleted, loroSnapshot } = Object.assign(
  {},
  ...(await importRecipes("docs/guides/documents.md")),
)
const { editYDoc } = await import("headwater-client/yjs")
const Y = await import("yjs")

const binary = process.env.HEADWATER_BINARY
const home = mkdtempSync(join(tmpdir(), "headwater-test-"))
const server = await start(binary, ["serve", "--bucket", "demo"], home)
after(() => server.stop().finally(() => rmSync(home, { recursive: true })))
const client = new Headwater(server.url)

const newSecret = () => `sk-${randomBytes(16).toString("base64url")}`
const purge = () => promisify(execFile)(binary, ["purge", "--url", server.url])
const snapshotOf = async (stream) => (await stream.bootstrap().next()).value.snapshot

async function create() {
  const path = `demo/doc-${randomUUID()}`
  return { path, stream: await client.stream(path, BINARY).create() }
}

/** The files of the server that have a half of the secret. */
function filesWith(secret) {
  const halves = [secret.slice(0, 12), secret.slice(-12)]
  return readdirSync(home, { recursive: true }).filter((name) => {
    try {
      const bytes = readFileSync(join(home, name))
      return halves.some((half) => bytes.includes(half))
    } catch (error) {
      if (!["EISDIR", "ENOENT"].includes(error.code)) throw error
      return false
    }
  })
}

async function openTiptapTab(browser, url, script, ids) {
  const page = await browser.newPage()
  const errors = []
  page.on("pageerror", (error) => errors.push(error))
  await page.goto(`${url}/page`)
  await page.addScriptTag({ content: script })
  await page.evaluate((given) => globalThis.openAll(given), ids)
  const textOf = (id) => page.evaluate((given) => globalThis.editors[given].getText(), id)
  const shows = (id, text) => until(async () => (await textOf(id)) === text)
  return { page, errors, shows }
}

async function bundleTiptap() {
  const contents = `${recipesOf("docs/guides/tiptap.md")[0]}
    import { Headwater } from "headwater-client"
    globalThis.editors = {}
    globalThis.openAll = (ids) => {
      const bucket = new Headwater(location.origin).bucket("demo")
      for (const id of ids) {
        const element = Object.assign(document.body.appendChild(document.createElement("div")), { id })
        const user = { name: "Ada", color: "#0b7285" }
        editors[id] = openEditor({ element, bucket, id, user, onError: reportError }).editor
      }
    }`
  const [here, dist] = [import.meta.dirname, join(import.meta.dirname, "../../sdk/typescript/dist")]
  const alias = {
    "headwater-client": join(dist, "index.js"),
    "headwater-client/yjs": join(dist, "yjs.js"),
    // An alias is resolved from this folder, so the page has one copy of Yjs.
    yjs: "yjs",
    "y-protocols": "y-protocols",
  }
  const options = { bundle: true, write: false, absWorkingDir: here, alias }
  return (await build({ stdin: { contents, resolveDir: here }, ...options })).outputFiles[0].text
}

test("Tiptap in Chromium: a typed and a pasted secret leave all files, and stay gone", async (t) => {
  const [secret, ids] = [newSecret(), ["typed", "pasted"]]
  const streamOf = (id) => client.stream(`demo/doc-${id}`, BINARY)
  const storedText = (id) => editYDoc(streamOf(id), (doc) => `${doc.getXmlFragment("default")}`)
  for (const id of ids) {
    for (const kind of ["doc", "presence"])
      await client.stream(`demo/${kind}-${id}`, BINARY).create()
  }
  const proxy = await openProxy(t, server.url)
  proxy.always(/^GET \/page$/, ({ response }) => response.end("<!doctype html>"))
  const executablePath =
    process.env.CHROMIUM || execFileSync("which", ["chromium"], { encoding: "utf8" }).trim()
  const browser = await chromium.launch({ executablePath, args: CHROMIUM_FLAGS })
  t.after(() => browser.close())
  const script = await bundleTiptap()
  const ada = await openTiptapTab(browser, proxy.url, script, ids)
  const ben = await openTiptapTab(browser, proxy.url, script, ids)
  const allShow = (text) =>
    Promise.all(ids.flatMap((id) => [ada, ben].map((tab) => tab.shows(id, text))))
  await allShow("Agenda")

  const select = (tab, id, from, to = from) =>
    tab.page.evaluate(
      ([name, range]) => {
        const editor = globalThis.editors[name]
        editor.commands.setTextSelection(range)
        editor.view.focus()
      },
      [id, { from, to }],
    )
  const [before, behind] = [1 + "Agenda".length, 1 + "Agenda".length + secret.length]
  await select(ada, "typed", before)
  await ada.page.keyboard.type(secret)
  await select(ada, "typed", before, behind)
  await ada.page.keyboard.press("Control+C")
  await select(ada, "pasted", before)
  await ada.page.keyboard.press("Control+V")
  await allShow(`Agenda${secret}`)
  assert.notDeepEqual(filesWith(secret), [])

  for (const [tab, id] of [
    [ada, "typed"],
    [ben, "pasted"],
  ]) {
    await select(tab, id, before, behind)
    await tab.page.keyboard.press("Backspace")
  }
  await allShow("Agenda")
  for (const id of ids) await eraseDeleted(client, `demo/doc-${id}`)
  await purge()
  assert.deepEqual(filesWith(secret), [])
  // The typed secret was stored letter by letter, which the search of the files cannot see.
  for (const id of ids) {
    const { offset, retainedOffset } = await streamOf(id).head()
    assert.equal(retainedOffset, offset)
  }

  // Each tab writes enough to publish a snapshot of each document, with default options.
  const link = `https://example.com/${"a".repeat(300_000)}`
  for (const tab of [ada, ben]) {
    for (const id of ids) {
      const { snapshotOffset } = await streamOf(id).head()
      await tab.page.evaluate(
        ([name, href]) => {
          const marks = [{ type: "link", attrs: { href } }]
          globalThis.editors[name].commands.insertContentAt(1, { type: "text", text: "+", marks })
        },
        [id, link + randomUUID()],
      )
      await until(async () => (await streamOf(id).head()).snapshotOffset !== snapshotOffset)
      assert.deepEqual(filesWith(secret), [])
    }
  }
  await allShow("++Agenda")
  for (const id of ids) assert.match(await storedText(id), />Agenda</)
  assert.deepEqual([...ada.errors, ...ben.errors], [])
})

test("Yjs: a closed document loses a secret that its current snapshot has", async () => {
  const [{ path, stream }, secret, doc] = [await create(), newSecret(), new Y.Doc({ gc: false })]
  doc.getText().insert(0, `Signed${secret}`)
  doc.getText().delete(6, secret.length)
  const update = Y.encodeStateAsUpdate(doc)
  await stream.publishSnapshot(await stream.append([update]), update)
  await stream.close()
  await eraseDeleted(client, path)
  await purge()
  assert.deepEqual(filesWith(secret), [])
  assert.equal(await editYDoc(stream, (loaded) => `${loaded.getText()}`), "Signed")
})

async function openLoro(t, stream, { doc = new LoroDoc(), ...options } = {}) {
  const errors = []
  const log = syncLoroDoc(doc, stream, { onError: (error) => errors.push(error), ...options })
  t.after(() => log.close())
  await log.whenLoaded
  const text = doc.getText("text")
  function edit(change) {
    change(text)
    doc.commit()
  }
  return { doc, log, errors, edit, shows: (expected) => until(() => `${text}` === expected) }
}

/** Loro compresses its snapshots, so this looks at the operations of one. */
function hasOperationWith(snapshot, secret) {
  const history = JSON.stringify(LoroDoc.fromSnapshot(snapshot).exportJsonUpdates())
  return history.includes(secret.slice(0, 6)) || history.includes(secret.slice(-6))
}

async function publishAll({ log }, stream) {
  await log.flush()
  const { offset } = await stream.head()
  await until(() => log.publish().then(async () => (await stream.head()).snapshotOffset === offset))
}

test("Loro: a secret leaves texts, marks, maps, lists and trees, and stays gone", async (t) => {
  const [{ path, stream }, secret] = [await create(), newSecret()]
  const [ada, ben] = [await openLoro(t, stream), await openLoro(t, stream)]
  const [map, list, tree] = [
    ada.doc.getMap("map"),
    ada.doc.getMovableList("list"),
    ada.doc.getTree("tree"),
  ]
  const node = tree.createNode()
  ada.edit((text) => text.insert(0, "😀 Agenda"))
  for (const letter of secret) ada.edit((text) => text.insert(text.length, letter))
  ada.edit((text) => {
    text.mark({ start: 3, end: 6 }, "link", secret)
    text.mark({ start: 6, end: 9 }, "link", "https://example.com")
    map.set("plain", { token: secret })
    map.setContainer("inner", new LoroMap()).setContainer("note", new LoroText()).insert(0, secret)
    for (const item of ["kept", secret, { z: 1, a: ["b"] }]) list.push(item)
    node.data.set("token", secret)
    tree.createNode().data.setContainer("title", new LoroText()).insert(0, "Kept")
    ada.doc.getCounter("votes").increment(2)
  })
  await publishAll(ada, stream)
  assert.ok(hasOperationWith(await snapshotOf(stream), secret))
  const offline = ada.doc.fork()
  offline.getText("text").insert(0, "Offline ")

  ada.edit((text) => {
    text.delete(9, secret.length)
    text.unmark({ start: 3, end: 6 }, "link")
    map.set("plain", { token: "revoked" })
    map.delete("inner")
    list.delete(1, 1)
    tree.delete(node.id)
  })
  await ben.shows("😀 Agenda")
  await eraseDeleted(client, path, loroSnapshot)
  await purge()
  assert.deepEqual(filesWith(secret), [])

  const device = await openLoro(t, stream, { doc: offline })
  await device.log.flush()
  const editors = [ada, ben, device]
  for (const editor of [...editors, ada]) {
    editor.edit((text) => text.insert(text.length, "!"))
    await publishAll(editor, stream)
    assert.equal(hasOperationWith(await snapshotOf(stream), secret), false)
  }
  const later = await openLoro(t, stream)
  for (const editor of [...editors, later]) {
    await editor.shows("Offline 😀 Agenda!!!!")
    assert.deepEqual([editor.doc.toJSON(), editor.errors], [ada.doc.toJSON(), []])
  }
  assert.deepEqual(later.doc.getText("text").toDelta(), ada.doc.getText("text").toDelta())
  assert.deepEqual(filesWith(secret), [])
})

for (const how of ["publish", "first edit"]) {
  test(`Loro: an upload that began before the recipe does not undo it (${how})`, async (t) => {
    const [{ path, stream }, secret] = [await create(), newSecret()]
    const author = await openLoro(t, stream)
    author.edit((text) => text.insert(0, secret))
    author.edit((text) => text.delete(0, secret.length))
    await author.log.flush()
    const { offset } = await stream.head()
    const clean = await loroSnapshot(stream)
    author.edit((text) => text.insert(0, "Agenda"))
    await author.log.flush()

    const proxy = await openProxy(t, server.url)
    let isErased = false
    proxy.always(
      /^PUT .*snapshot/,
      heldUntil(() => isErased),
    )
    const far = new Headwater(proxy.url).stream(path, BINARY)
    const ada = await openLoro(t, far, how === "publish" ? {} : { snapshotEvery: 100 })
    if (how !== "publish") ada.edit((text) => text.insert(0, "!"))
    const published = how === "publish" ? ada.log.publish() : ada.log.flush()
    await until(() => proxy.matching(/^PUT/).length > 0)
    // This is the recipe's last step, at an offset before that of the upload.
    await client.stream(`/ds/${path}`, BINARY).publishSnapshot(offset, clean)
    isErased = true
    await published
    assert.equal(hasOperationWith(await snapshotOf(stream), secret), false)
    if (how === "publish") assert.notEqual((await stream.head()).snapshotOffset, offset)
    assert.deepEqual(ada.errors, [])
  })
}

test("Loro: editors that keep typing through the recipe converge", async (t) => {
  const { path, stream } = await create()
  const random = randomFrom(Number(process.env.SEED ?? 1))
  const below = (limit) => Math.floor(random() * limit)
  const options = { snapshotEvery: 3000 }
  const editors = [await openLoro(t, stream, options), await openLoro(t, stream, options)]
  function editAtRandom(text) {
    if (text.length > 3 && below(2)) text.delete(below(text.length - 2), 2)
    else text.insert(below(text.length + 1), `word${below(100)}`)
  }
  const typing = setInterval(() => editors[below(2)].edit(editAtRandom), 5)
  t.after(() => clearInterval(typing))
  for (let round = 0; round < 8; round++) {
    await editors[0].log.flush()
    await eraseDeleted(client, path, loroSnapshot).catch((error) =>
      assert.equal(error.code, "SNAPSHOT_STALE"),
    )
    if (round % 3 === 0) editors.push(await openLoro(t, stream))
  }
  clearInterval(typing)
  await Promise.all(editors.map(({ log }) => log.flush()))
  const later = await openLoro(t, stream)
  for (const editor of [...editors, later]) {
    await editor.shows(`${later.doc.getText("text")}`)
    assert.deepEqual(editor.errors, [])
  }
})

test("the recipe changes nothing if its snapshot would lose content", async () => {
  const doc = new LoroDoc()
  const updates = []
  doc.subscribeLocalUpdates((update) => updates.push(update))
  for (const value of ["one", "two", Uint8Array.of(1, 2)]) {
    doc.getMap("map").set("key", value)
    doc.commit()
  }
  const shallow = doc.export({ mode: "shallow-snapshot", frontiers: doc.frontiers() })
  for (const [stored, makeSnapshot, expected] of [
    [[updates[0]], undefined, /not a Yjs update/],
    [[updates[1]], loroSnapshot, /waits for an earlier one/],
    [updates, loroSnapshot, /differs/],
    [[shallow], loroSnapshot, /differs/],
  ]) {
    const { path, stream } = await create()
    await stream.append(stored)
    await assert.rejects(eraseDeleted(client, path, makeSnapshot), expected)
    assert.equal((await stream.head()).snapshotOffset, null)
  }
})
