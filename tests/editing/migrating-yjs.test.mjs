// Runs the code of "docs/migrating.md" on documents that y-websocket and Hocuspocus have stored.
//
//   HEADWATER_BINARY=PATH node --test migrating-yjs.test.mjs

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, test } from "node:test"
import { Database } from "@hocuspocus/extension-database"
import { Hocuspocus } from "@hocuspocus/server"
import * as Y from "yjs"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }
const ROOMS = ["plan", "team/plan", "team%2Fplan", "a..b", "x".repeat(130), "Café ☕", "streams"]

const [{ idOf, importRoom, importLevelDb }] = await importRecipes("docs/migrating.md", (code) =>
  code.includes("headwater-client/yjs") ? code : "",
)
const { syncYDoc } = await import("headwater-client/yjs")

const server = await startServer(process.env.HEADWATER_BINARY, ["serve"])
after(() => server.stop())
const client = new Headwater(server.url)

const streamOf = (bucket, room) => bucket.stream(`doc-${idOf(room)}`, BINARY)

/** Opens a room as an editor does, and returns its text after `edit`. */
async function visit(bucket, room, edit = () => {}) {
  const doc = new Y.Doc()
  const log = syncYDoc(doc, streamOf(bucket, room))
  await log.whenLoaded
  edit(doc.getText("text"))
  await log.flush()
  log.close()
  return doc.getText("text").toString()
}

/** `write(words)` has the old server replace the first letter of each room, and add the words. */
async function assertMoves(bucket, write, importAll) {
  const tails = () =>
    Promise.all(ROOMS.map(async (room) => (await streamOf(bucket, room).head()).offset))
  await write("ab")
  await importAll()
  for (const room of ROOMS) assert.equal(await visit(bucket, room), `ab${room}`)
  const before = await tails()
  await importAll()
  assert.deepEqual(await tails(), before)

  for (const room of ROOMS) await visit(bucket, room, (text) => text.insert(text.length, " new"))
  await write("late ")
  await importAll()
  for (const room of ROOMS) assert.equal(await visit(bucket, room), `late b${room} new`)
}

function edit(doc, room, words) {
  const text = doc.getText("text")
  if (text.length > 0) text.delete(0, 1)
  else text.insert(0, room)
  text.insert(0, words)
}

// In a process of its own, because y-websocket loads a second copy of Yjs, and locks its folder.
const Y_WEBSOCKET = `
  const { getPersistence, WSSharedDoc } = require("y-websocket/bin/utils")
  async function write(words) {
    const { bindState, provider } = getPersistence()
    for (const room of ${JSON.stringify(ROOMS)}) {
      const doc = new WSSharedDoc(room)
      await bindState(room, doc)
      ;(${edit})(doc, room, words)
      doc.destroy()
    }
    await provider.destroy()
  }
  write(process.argv[1])`

test("the rooms of y-websocket move, and a later import adds only what is new", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "headwater-leveldb-"))
  t.after(() => rmSync(folder, { recursive: true }))
  const options = { cwd: import.meta.dirname, env: { YPERSISTENCE: folder } }
  const write = (words) => execFileSync(process.execPath, ["-e", Y_WEBSOCKET, words], options)
  const bucket = await client.bucket("y-websocket").create()
  await assertMoves(bucket, write, () => importLevelDb(bucket, folder))
})

test("the rooms of Hocuspocus move, and a later import adds only what is new", async () => {
  const rows = new Map()
  const database = new Database({
    fetch: async ({ documentName }) => rows.get(documentName) ?? null,
    store: async ({ documentName, state }) => rows.set(documentName, state),
  })
  async function write(words) {
    const old = new Hocuspocus({ extensions: [database] })
    for (const room of ROOMS) {
      const connection = await old.openDirectConnection(room)
      await connection.transact((doc) => edit(doc, room, words))
      await connection.disconnect()
    }
    await until(() => old.getDocumentsCount() === 0)
  }
  const bucket = await client.bucket("hocuspocus").create()
  await assertMoves(bucket, write, async () => {
    for (const [room, state] of rows) await importRoom(bucket, room, state)
  })
})

test("a state that is not a Yjs update fails, and creates no stream", async () => {
  const bucket = await client.bucket("malformed").create()
  await assert.rejects(importRoom(bucket, "plan", Buffer.from('{"type":"doc"}')))
  await assert.rejects(streamOf(bucket, "plan").head(), { status: 404 })
})
