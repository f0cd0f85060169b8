// Runs the guide "Sharing": its server, a document with three roles, and the backend.
//
//   HEADWATER_BINARY=PATH node --test sharing.test.mjs

import assert from "node:assert/strict"
import { generateKeyPairSync, randomUUID, sign } from "node:crypto"
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, test } from "node:test"
import { Window } from "happy-dom"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }

const window = new Window()
for (const name of ["window", "document", "navigator", "Node", "requestAnimationFrame"]) {
  Object.defineProperty(globalThis, name, { value: window[name], configurable: true })
}
const { writeScopes } = await import("headwater-client")
const [sharing] = await importRecipes("docs/guides/sharing.md")
const [, worker, versions] = await importRecipes("docs/guides/documents.md")
const [tiptap] = await importRecipes("docs/guides/tiptap.md")
const { syncYDoc } = await import("headwater-client/yjs")
const { Doc, XmlElement, XmlText } = await import("yjs")

const folder = mkdtempSync(join(tmpdir(), "sharing-"))
const { publicKey, privateKey } = generateKeyPairSync("ed25519")
const keys = join(folder, "jwks.json")
writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }))

const guide = readFileSync(new URL("../../docs/guides/sharing.md", import.meta.url), "utf8")
const [, command] = /^```sh\nheadwater (.*?)\n```/ms.exec(guide)
const args = command
  .replace("jwks.json", keys)
  .split(/[\s\\']+/)
  .filter(Boolean)
process.env.HEADWATER_ROOT_KEY = randomUUID()
const server = await startServer(process.env.HEADWATER_BINARY, args)
after(async () => {
  await Promise.all([server.stop(), window.happyDOM.close()])
  rmSync(folder, { recursive: true })
})

const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
async function withKey(...scopes) {
  const { token } = await root.keys.create({ scopes })
  return new Headwater(server.url, token).bucket("team")
}
const backend = await withKey("team:read,create", "team/scopes.*:admin")
const secondBackend = await withKey("team/scopes.*:admin")

/** A new user with one fixed token. */
function newUser() {
  const [name, iat] = [randomUUID(), Math.floor(Date.now() / 1000)]
  const parts = [{ alg: "EdDSA" }, { aud: "headwater", sub: name, iat, exp: iat + 900 }]
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".")
  const token = `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`
  const share = (...documents) =>
    writeScopes(backend.stream(`scopes.${name}`), () => sharing.scopesFor(documents))
  return { name, share, bucket: new Headwater(server.url, token).bucket("team") }
}

async function member(t, id, role) {
  const user = newUser()
  await user.share({ id, role })
  const errors = []
  const { editor, close } = tiptap.openEditor({
    element: window.document.body.appendChild(window.document.createElement("div")),
    bucket: user.bucket,
    id,
    user: { name: role, color: "#0b7285" },
    onError: ({ status }) => errors.push(status),
    snapshotEvery: Infinity,
  })
  t.after(close)
  return {
    ...user,
    editor,
    errors,
    stream: user.bucket.stream(`doc-${id}`, BINARY),
    type: (text) => editor.chain().focus("end").insertContent(text).run(),
    shows: (text) => until(() => editor.getText() === text),
    isLocked: () => until(() => !editor.isEditable),
  }
}

test("the editor locks itself for a viewer, a removed member and after a close", async (t) => {
  const id = await sharing.createDocument(backend)
  const viewer = await member(t, id, "viewer")
  await viewer.isLocked()
  assert.equal(Number((await viewer.stream.head()).offset), 0)
  const owner = await member(t, id, "owner")
  const [removed, demoted] = [await member(t, id, "editor"), await member(t, id, "editor")]
  await removed.shows("Agenda")
  removed.type(":")
  for (const person of [viewer, owner, demoted]) await person.shows("Agenda:")
  assert.ok([owner, removed, demoted].every(({ editor }) => editor.isEditable))

  await removed.share()
  await removed.isLocked()
  await demoted.share({ id, role: "viewer" })
  demoted.type("lost")
  await demoted.isLocked()
  owner.type("lunch")
  await viewer.shows("Agenda:lunch")
  assert.equal(removed.editor.getText(), "Agenda:")
  for (const { errors } of [removed, demoted]) assert.equal(errors[0], 403)

  await owner.stream.close()
  await owner.isLocked()
  const late = await member(t, id, "editor")
  await late.shows("Agenda:lunch")
  await late.isLocked()
  assert.deepEqual([owner.errors, viewer.errors, late.errors], [[], [], []])
})

test("a viewer keeps receiving a document that ends in a list", async (t) => {
  const id = await sharing.createDocument(backend)
  const owner = newUser()
  await owner.share({ id, role: "owner" })
  const element = (name, child) => {
    const parent = new XmlElement(name)
    parent.insert(0, [child])
    return parent
  }
  const paragraph = (text) => element("paragraph", new XmlText(text))
  const content = new Doc().getXmlFragment("default")
  const log = syncYDoc(content.doc, owner.bucket.stream(`doc-${id}`, BINARY))
  t.after(() => log.close())
  content.push([element("bulletList", element("listItem", paragraph("first")))])
  await log.flush()

  const { editor, errors, isLocked } = await member(t, id, "viewer")
  await isLocked()
  await until(() => editor.getText().includes("first"))
  editor.commands.setTextSelection(4)
  assert.equal(editor.getHTML(), "<ul><li><p>first</p></li></ul>")
  content.insert(0, [paragraph("News")])
  await until(() => editor.getText().includes("News"))
  assert.deepEqual(errors, [])
})

test("no editor can close a document or discard its history", async (t) => {
  const id = await sharing.createDocument(backend)
  const { stream, editor, errors, type, shows } = await member(t, id, "editor")
  const viewer = await member(t, id, "viewer")
  await shows("Agenda")
  await viewer.shows("Agenda")
  const { offset } = await stream.head()

  const stop = new AbortController()
  t.after(() => stop.abort())
  const workerBucket = await withKey("team/doc-*:read,publish")
  const working = worker.publishSnapshots(workerBucket, stop.signal, { keep: "all" })
  const reported = t.mock.method(console, "error")
  // A worker that discards would do so with its second snapshot.
  for (const letter of "ab") {
    const { snapshotOffset } = await stream.head()
    type(letter.repeat(300_000))
    await until(async () => (await stream.head()).snapshotOffset !== snapshotOffset)
  }
  editor.commands.clearContent()
  await viewer.shows("")
  stop.abort()
  await working

  const tail = (await stream.head()).offset
  const attempts = [
    () => stream.close(),
    () => stream.close(Uint8Array.of(0, 0)),
    () => stream.publishSnapshot(tail, new Uint8Array()),
    () => stream.retain(offset),
    () => stream.setRetentionRule("max-bytes=1KiB"),
    () => stream.delete(),
    () => viewer.stream.append([Uint8Array.of(0, 0)]),
  ]
  for (const attempt of attempts) await assert.rejects(attempt, { status: 403 }, `${attempt}`)
  assert.deepEqual([errors, reported.mock.callCount()], [[], 0])

  await backend.stream(`doc-${id}`, BINARY).fork(`/team/version-${id}`, { offset })
  const first = await versions.viewVersion(backend, { id: `version-${id}` })
  assert.equal(first.getXmlFragment("default").toString(), "<paragraph>Agenda</paragraph>")
})

const MIB = 1024 * 1024
const newShare = async () => ({ id: await sharing.createDocument(backend), role: "editor" })
const headOf = (user, { id }) => user.bucket.stream(`doc-${id}`, BINARY).head()

/** Writes a user's list of the documents that `load` returns. */
const writeList = (user, load, bucket = backend) =>
  writeScopes(bucket.stream(`scopes.${user.name}`), async () => sharing.scopesFor(await load()))

/** Sets a limit below the bucket's 17 MiB, and returns a function that removes it. */
async function limitBucket(t, maxBytes) {
  const filler = await root.stream("/team/filler", BINARY).create()
  while (Number((await filler.head()).offset) < 17 * MIB) await filler.append([new Uint8Array(MIB)])
  const headers = { "content-type": "application/json" }
  const limits = (method, body) => root.request("/-/limits/team", { method, headers, body })
  await limits("PUT", Buffer.from(JSON.stringify({ max_bytes: maxBytes })))
  t.after(() => limits("DELETE"))
  return () => limits("DELETE")
}

/** Scope streams may take a bucket to three times its limit plus 16 MiB. This leaves no room. */
const blockLists = (t) => limitBucket(t, 1000)

const share = (user, ...documents) => writeList(user, () => documents)

test("in a full bucket, a user loses one document and keeps the other", async (t) => {
  const [first, second, user] = [await newShare(), await newShare(), newUser()]
  await share(user, first, second)
  await limitBucket(t, 8 * MIB)
  const document = user.bucket.stream(`doc-${first.id}`, BINARY)
  await assert.rejects(document.append([Uint8Array.of(0)]), { status: 507 })
  await share(user, second)
  await assert.rejects(headOf(user, first), { status: 403 })
  await headOf(user, second)
})

test("a 507 does not block a removal, and takes no other right away", async (t) => {
  const [first, second, user] = [await newShare(), await newShare(), newUser()]
  await share(user, first)
  const makeRoom = await blockLists(t)
  for (const documents of [[first], [first, second]]) {
    await assert.rejects(share(user, ...documents), { status: 507 })
    await headOf(user, first)
  }
  await assert.rejects(share(user, second), { status: 507 })
  await assert.rejects(headOf(user, first), { status: 403 })
  await makeRoom()
  await share(user, first)
  await headOf(user, first)
})

/** Writes the same stream from a second process. */
const writeFast = (user, load) => writeList(user, load, secondBackend)

test("a backend that is overtaken does not bring a removed right back", async () => {
  const [document, user] = [await newShare(), newUser()]
  await writeFast(user, () => [])
  let documents = [document]
  await writeList(user, async () => {
    const loaded = documents
    documents = []
    // The removal writes the same empty list that the user had before.
    if (loaded.length > 0) await writeFast(user, () => documents)
    return loaded
  })
  await assert.rejects(headOf(user, document), { status: 403 })
})

test("a backend that is overtaken does not delete the newer list after a 507", async (t) => {
  const [first, second, user] = [await newShare(), await newShare(), newUser()]
  let documents = [first]
  await writeFast(user, () => documents)
  const slow = writeList(user, async () => {
    const loaded = documents
    if (loaded.length === 1) {
      documents = [first, second]
      await writeFast(user, () => documents)
      await blockLists(t)
    }
    return loaded
  })
  await assert.rejects(slow, { status: 507 })
  await headOf(user, second)
})

test("a list keeps its stored form", async () => {
  const [document, user] = [await newShare(), newUser()]
  await share(user, document)
  const { value } = await backend.stream(`scopes.${user.name}`).read({ last: 1 }).next()
  const scopes = ["doc", "presence"].map((kind) => `team/${kind}-${document.id}:read,append`)
  assert.deepEqual(value.messages, [{ scopes, documents: [document] }])
})

test("a scope stream that was created without a rule keeps the history of rights", async () => {
  const [document, user] = [await newShare(), newUser()]
  const stream = await backend.stream(`scopes.${user.name}`).create({ inheritRule: false })
  await user.share(document)
  await user.share()
  const { nextRecord, retentionRule } = await stream.head()
  assert.deepEqual([nextRecord, retentionRule], [2, null])
})
