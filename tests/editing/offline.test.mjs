// Runs the workspace of "docs/guides/offline.md" on several devices.
//
//   HEADWATER_BINARY=PATH node --test offline.test.mjs

import "fake-indexeddb/auto"
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, test } from "node:test"
import { isDeepStrictEqual, promisify } from "node:util"
import * as Y from "yjs"
import { start, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }
const SERVE = ["serve", "--auth", "--bucket", "notes"]
const PREFIX = "ada."

const guide = readFileSync(new URL("../../docs/guides/offline.md", import.meta.url), "utf8")
const code = [...guide.matchAll(/^```js\n(.*?)^```$/gms)].map(([, block]) => block).join("\n")
const notes = await import(`data:text/javascript,${encodeURIComponent(code)}`)
const [, scope] = guide.match(/`(notes\/\S+)`/)

const binary = process.env.HEADWATER_BINARY
const headwater = (...args) => promisify(execFile)(binary, args)
process.env.HEADWATER_ROOT_KEY = randomUUID()

/** A server, and a function that adds a device with the guide's scope. A device begins offline. */
async function setUp(t) {
  const home = mkdtempSync(join(tmpdir(), "headwater-offline-"))
  const [data, backup] = [join(home, "data"), join(home, "backup")]
  let server = await start(binary, SERVE, home)
  const devices = []
  const errors = []
  t.after(async () => {
    for (const device of devices) await device.disconnect()
    await server.kill()
    rmSync(home, { recursive: true })
    assert.deepEqual(errors, [])
  })
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  const { token } = await root.keys.create({ scopes: [scope] })
  const bucket = root.bucket("notes")
  return {
    stream: (name) => bucket.stream(PREFIX + name, BINARY),
    errors,
    addDevice(options) {
      devices.push(openDevice(new Headwater(server.url, token, options).bucket("notes"), errors))
      return devices.at(-1)
    },
    backUp: () => headwater("backup", "--data-dir", data, backup),
    async restore() {
      await server.kill()
      rmSync(data, { recursive: true })
      await headwater("restore", backup, data)
      await headwater("go-live", data)
      server = await start(binary, SERVE, home, new URL(server.url).host)
    },
  }
}

function openDevice(bucket, errors) {
  const workspace = notes.openWorkspace(bucket, PREFIX, randomUUID())
  const onError = (error) => errors.push(error)
  let stop
  let syncing
  async function texts() {
    const all = {}
    for (const id of await notes.list(workspace)) {
      all[id.slice(PREFIX.length)] = (await notes.open(workspace, id)).getText("text").toString()
    }
    return all
  }
  async function edit(name, change) {
    const doc = await notes.open(workspace, PREFIX + name)
    change(doc.getText("text"))
    await notes.save(workspace, PREFIX + name, doc)
  }
  const isSent = async () => (await workspace.db.notes.where({ unsent: 1 }).count()) === 0
  return {
    workspace,
    edit,
    write: (name, words) => edit(name, (text) => text.insert(text.length, words)),
    remove: (name) => notes.remove(workspace, PREFIX + name),
    has: async (name) => Boolean(await workspace.db.notes.get(PREFIX + name)),
    connect() {
      stop = new AbortController()
      syncing = notes.sync(workspace, { signal: stop.signal, onError }).catch(onError)
      return this
    },
    async disconnect() {
      stop?.abort()
      await syncing
    },
    /** Waits until the device shows these notes, and its outbox is empty. */
    async settlesOn(expected) {
      const isSettled = async () => isDeepStrictEqual(await texts(), expected) && (await isSent())
      await until(isSettled).catch(async (error) => {
        assert.deepEqual(await texts(), expected)
        throw error
      })
    },
  }
}

const isGone = (stream) =>
  stream.head().then(
    () => false,
    ({ status }) => status === 404,
  )

/** Two devices that have these notes, and are offline. */
async function twoDevices(world, texts) {
  const devices = [world.addDevice(), world.addDevice()]
  for (const [name, words] of Object.entries(texts)) await devices[0].write(name, words)
  for (const device of devices) {
    await device.connect().settlesOn(texts)
    await device.disconnect()
  }
  return devices
}

describe("a workspace", { concurrency: true }, () => {
  test("merges the offline edits of two devices, and then follows live ones", async (t) => {
    const [laptop, phone] = await twoDevices(await setUp(t), { plan: "abc" })
    await laptop.write("plan", "d")
    await phone.edit("plan", (text) => text.delete(0, 1))
    await phone.write("new", "from the phone")
    for (const device of [laptop, phone]) device.connect()
    await laptop.settlesOn({ plan: "bcd", new: "from the phone" })
    await laptop.write("new", "!")
    await phone.settlesOn({ plan: "bcd", new: "from the phone!" })
  })

  test("reads many notes with few requests, and later only those that have changed", async (t) => {
    const world = await setUp(t)
    const texts = Object.fromEntries(Array.from({ length: 100 }, (_, n) => [`note-${n}`, `${n}`]))
    const laptop = world.addDevice()
    for (const [name, words] of Object.entries(texts)) await laptop.write(name, words)
    await laptop.connect().settlesOn(texts)

    const reads = []
    const phone = world.addDevice({
      fetch(url, init) {
        const { pathname } = new URL(url)
        if (!pathname.startsWith("/-/changes/")) reads.push(pathname)
        return fetch(url, init)
      },
    })
    await phone.connect().settlesOn(texts)
    await phone.disconnect()
    assert.deepEqual(reads.splice(0), ["/-/read/notes"])

    await laptop.write("note-7", "!")
    texts["note-7"] += "!"
    await laptop.settlesOn(texts)
    await phone.connect().settlesOn(texts)
    assert.deepEqual([...new Set(reads)], [`/notes/${PREFIX}note-7`])
  })

  test("empties the outbox after concurrent edits of formatted text", async (t) => {
    const world = await setUp(t)
    const [laptop, phone] = [world.addDevice(), world.addDevice()]
    async function editParagraph({ workspace }, clientID, change) {
      const doc = await notes.open(workspace, `${PREFIX}rich`)
      doc.clientID = clientID
      const body = doc.getXmlFragment("default")
      if (body.length === 0) body.push([new Y.XmlText()])
      change(body.get(0))
      await notes.save(workspace, `${PREFIX}rich`, doc)
    }
    await editParagraph(laptop, 1, (text) => text.insert(0, "abcd"))
    for (const device of [laptop, phone]) await device.connect().settlesOn({ rich: "" })
    await phone.disconnect()

    // Whether Yjs removes the marks of the empty bold range depends on the order of these edits.
    await editParagraph(laptop, 2, (text) => {
      text.insert(1, "x")
      text.format(2, 1, { bold: true })
    })
    await editParagraph(phone, 3, (text) => text.delete(1, 1))
    await laptop.settlesOn({ rich: "" })
    await laptop.disconnect()
    await phone.connect().settlesOn({ rich: "" })
    await laptop.connect().settlesOn({ rich: "" })
  })

  test("creates at most 100 streams at a time", async (t) => {
    let open = 0
    let most = 0
    const laptop = (await setUp(t)).addDevice({
      fetch(url, init) {
        if (init.method !== "PUT") return fetch(url, init)
        most = Math.max(most, ++open)
        return fetch(url, init).finally(() => open--)
      },
    })
    const texts = Object.fromEntries(Array.from({ length: 120 }, (_, n) => [`note-${n}`, `${n}`]))
    for (const [name, words] of Object.entries(texts)) await laptop.write(name, words)
    await laptop.connect().settlesOn(texts)
    assert.ok(most > 0 && most <= 100, `${most} requests were open`)
  })

  test("reports an edit that the server refuses, and keeps it", async (t) => {
    const world = await setUp(t)
    const [laptop] = await twoDevices(world, { closed: "a" })
    await world.stream("closed").close()
    await laptop.write("closed", "b")
    laptop.connect()
    await until(() => world.errors.length > 0)
    await laptop.disconnect()
    for (const error of world.errors.splice(0)) assert.equal(error.code, "STREAM_CLOSED")
    assert.equal((await laptop.workspace.db.notes.get(`${PREFIX}closed`)).unsent, 1)
  })

  test("loads and edits a document that is only a snapshot", async (t) => {
    const world = await setUp(t)
    const doc = new Y.Doc()
    doc.getText("text").insert(0, "imported")
    const stream = await world.stream("large").create()
    await stream.publishSnapshot("0", Y.encodeStateAsUpdate(doc))
    const laptop = world.addDevice().connect()
    await laptop.settlesOn({ large: "imported" })
    await laptop.write("large", "!")
    await world.addDevice().connect().settlesOn({ large: "imported!" })
  })

  test("removes a deleted note from the server and from each device", async (t) => {
    const world = await setUp(t)
    const [laptop, phone] = await twoDevices(world, { old: "a", kept: "b" })
    await laptop.write("old", " and an unsent edit")
    await laptop.write("draft", "never sent")
    for (const name of ["old", "draft"]) await laptop.remove(name)
    for (const device of [laptop, phone]) {
      await device.connect().settlesOn({ kept: "b" })
      await until(async () => !(await device.has("old")))
    }
    for (const name of ["old", "draft"]) assert.ok(await isGone(world.stream(name)))
  })

  test("keeps a note that was edited before an offline deletion arrives", async (t) => {
    const [laptop, phone] = await twoDevices(await setUp(t), { plan: "abc" })
    await laptop.remove("plan")
    await phone.write("plan", "d")
    await phone.connect().settlesOn({ plan: "abcd" })
    await laptop.connect().settlesOn({ plan: "abcd" })
  })

  test("keeps a note that is edited just before the request to delete it", async (t) => {
    const world = await setUp(t)
    const [laptop, phone] = await twoDevices(world, { plan: "abc" })
    await laptop.remove("plan")
    const { incarnation } = await world.stream("plan").head()
    // The laptop's pull has caught up, but is told of no later change.
    const { bucket, stream } = laptop.workspace
    laptop.workspace.bucket = {
      async *follow({ onCaughtUp, signal }) {
        onCaughtUp()
        await until(() => signal.aborted)
        yield* []
      },
    }
    let rounds = 0
    laptop.workspace.stream = (id) => {
      if (id === `${PREFIX}plan`) rounds++
      return stream(id)
    }
    await phone.write("plan", "d")
    await phone.connect().settlesOn({ plan: "abcd" })
    await phone.disconnect()
    laptop.connect()
    await until(() => rounds >= 2)
    await laptop.disconnect()
    assert.equal((await world.stream("plan").head()).incarnation, incarnation)
    laptop.workspace.bucket = bucket
    await laptop.connect().settlesOn({ plan: "abcd" })
  })

  test("brings a deleted note back for an edit that was made offline", async (t) => {
    const world = await setUp(t)
    const [laptop, phone] = await twoDevices(world, { longer: "abc", shorter: "abc" })
    for (const device of [laptop, phone]) await device.edit("shorter", (text) => text.delete(0, 1))
    await phone.write("longer", "d")
    await phone.edit("shorter", (text) => text.delete(0, 1))
    for (const name of ["longer", "shorter"]) await laptop.remove(name)
    laptop.connect()
    for (const name of ["longer", "shorter"]) await until(() => isGone(world.stream(name)))
    phone.connect()
    for (const device of [phone, laptop]) await device.settlesOn({ longer: "abcd", shorter: "c" })
  })

  test("heals a server that is restored from a backup", async (t) => {
    const world = await setUp(t)
    const [laptop, phone] = await twoDevices(world, { same: "a", edited: "abc", removed: "c" })
    const before = await world.stream("same").head()
    await world.backUp()
    await laptop.edit("edited", (text) => text.delete(0, 1))
    await laptop.write("newer", "d")
    await laptop.remove("removed")
    for (const device of [laptop, phone]) {
      await device.connect().settlesOn({ same: "a", edited: "bc", newer: "d" })
      await until(async () => !(await device.has("removed")))
    }
    await phone.disconnect()
    await phone.write("newer", " offline")

    // The laptop stays connected, and heals the server alone.
    await world.restore()
    const newcomer = world.addDevice().connect()
    await newcomer.settlesOn({ same: "a", edited: "bc", newer: "d" })
    await until(() => isGone(world.stream("removed")))
    phone.connect()
    for (const device of [phone, laptop, newcomer]) {
      await device.settlesOn({ same: "a", edited: "bc", newer: "d offline" })
    }
    const after = await world.stream("same").head()
    assert.notEqual(after.incarnation, before.incarnation)
    assert.equal(after.offset, before.offset)
  })
})
