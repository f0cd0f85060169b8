// Runs the guide "Sharing": its server, the backend's function, and a document with three roles.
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
import { importExample, importRecipes } from "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }

const window = new Window()
for (const name of ["window", "document", "navigator", "Node", "requestAnimationFrame"]) {
  Object.defineProperty(globalThis, name, { value: window[name], configurable: true })
}
const { writeScopes } = await importExample("channels/scopes.ts")
const [sharing] = await importRecipes("docs/guides/sharing.md")
const [worker, versions] = await importRecipes("docs/guides/documents.md")
const [tiptap] = await importRecipes("docs/guides/tiptap.md")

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

/** A new user with one fixed token. */
function newUser() {
  const [name, iat] = [randomUUID(), Math.floor(Date.now() / 1000)]
  const parts = [{ alg: "EdDSA" }, { aud: "headwater", sub: name, iat, exp: iat + 900 }]
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".")
  const token = `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`
  const share = (...documents) => writeScopes(backend, name, () => sharing.scopesFor(documents))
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

test("a slow writer does not bring a removed right back", async () => {
  const [id, user] = [await sharing.createDocument(backend), newUser()]
  let documents = [{ id, role: "editor" }]
  await writeScopes(backend, user.name, async () => {
    const loaded = documents
    documents = []
    // The removal writes the same empty list that the user had before.
    if (loaded.length > 0) await user.share()
    return sharing.scopesFor(loaded)
  })
  await assert.rejects(user.bucket.stream(`doc-${id}`).head(), { status: 403 })
})

/** Fills the bucket, and returns a function that makes room again. */
async function fillBucket(t) {
  await root
    .stream(`/team/${randomUUID()}`)
    .create()
    .then((stream) => stream.append(["x".repeat(2000)]))
  const headers = { "content-type": "application/json" }
  const limits = (method, body) => root.request("/-/limits/team", { method, headers, body })
  await limits("PUT", Buffer.from('{"max_bytes":1000}'))
  t.after(() => limits("DELETE"))
  return () => limits("DELETE")
}

/** The list of these documents, as a message of exactly `bytes` bytes. */
function padded(bytes, ...documents) {
  const list = { ...sharing.scopesFor(documents), padding: "ü".repeat(1000) }
  list.padding += "x".repeat(bytes - Buffer.byteLength(JSON.stringify(list)))
  return list
}

const MAX_LIST_BYTES = 256 * 1024
const newShare = async () => ({ id: await sharing.createDocument(backend), role: "editor" })
const headOf = (user, { id }) => user.bucket.stream(`doc-${id}`, BINARY).head()

test("a full bucket does not block a removal, and takes no other right away", async (t) => {
  const [first, second, user] = [await newShare(), await newShare(), newUser()]
  await user.share(first)
  const makeRoom = await fillBucket(t)
  for (const documents of [[first], [first, second]]) {
    await assert.rejects(user.share(...documents), { status: 507 })
    await headOf(user, first)
  }
  await assert.rejects(user.share(second), { status: 507 })
  await assert.rejects(headOf(user, first), { status: 403 })
  await makeRoom()
  await user.share(first)
  await headOf(user, first)
})

test("a list that is too large is refused, but does not block a removal", async () => {
  const [first, second, user] = [await newShare(), await newShare(), newUser()]
  const write = (...list) => writeScopes(backend, user.name, () => padded(...list))
  await assert.rejects(write(MAX_LIST_BYTES + 1, first), RangeError)
  await write(MAX_LIST_BYTES, first)
  await assert.rejects(write(MAX_LIST_BYTES + 1, first, second), RangeError)
  await headOf(user, first)
  await assert.rejects(write(MAX_LIST_BYTES + 1, second), RangeError)
  await assert.rejects(headOf(user, first), { status: 403 })
})

test("a slow writer without room does not delete a newer list", async (t) => {
  const [first, second, user] = [await newShare(), await newShare(), newUser()]
  let documents = [first]
  await user.share(first)
  const slow = writeScopes(backend, user.name, async () => {
    const loaded = documents
    if (loaded.length === 1) {
      documents = [first, second]
      await user.share(...documents)
      await fillBucket(t)
    }
    return sharing.scopesFor(loaded)
  })
  await assert.rejects(slow, { status: 507 })
  await headOf(user, second)
})
