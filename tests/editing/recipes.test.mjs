// Runs the recipes of the guides for Loro and Tiptap, and what the manual says about StreamDB.
//
//   HEADWATER_BINARY=PATH node --test recipes.test.mjs

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { createStateSchema, MaterializedState } from "@durable-streams/state"
import { createStreamDB } from "@durable-streams/state/db"
import { Window } from "happy-dom"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const server = await startServer(process.env.HEADWATER_BINARY, ["serve", "--bucket", "demo"])
after(() => server.stop())
const bucket = new Headwater(server.url).bucket("demo")

test("StreamDB throws 410 on a trimmed stream, and a bootstrap loads its state", async (t) => {
  const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } }
  const state = createStateSchema({ users: { schema, type: "user", primaryKey: "id" } })
  const [ada, ben] = ["Ada", "Ben"].map((id) => state.users.insert({ value: { id } }))
  const stream = await bucket.stream("users").create({ inheritRule: false })
  async function loadWithStreamDb() {
    const streamOptions = { url: stream.url, contentType: "application/json" }
    const db = createStreamDB({ streamOptions, state, live: false })
    await db.preload()
    t.after(() => db.close())
    return [...db.collections.users.keys()]
  }

  const offset = await stream.append([ada])
  await stream.append([ben])
  await stream.publishSnapshot(offset, [ada])
  assert.deepEqual(await loadWithStreamDb(), ["Ada", "Ben"])
  await stream.retain(offset)
  await assert.rejects(loadWithStreamDb(), { status: 410 })

  const rows = new MaterializedState()
  for await (const { snapshot, messages, upToDate } of stream.follow({ bootstrap: true })) {
    if (snapshot) {
      rows.clear()
      rows.applyBatch(JSON.parse(new TextDecoder().decode(snapshot)))
    }
    rows.applyBatch(messages)
    if (upToDate) break
  }
  assert.deepEqual([...rows.getType("user").keys()], ["Ada", "Ben"])
})

test("Loro: an editor opens during an outage, and a viewer needs only read", async (t) => {
  const [, , , { openNotes }] = await importRecipes("docs/guides/documents.md")
  const rootKey = randomUUID()
  process.env.HEADWATER_ROOT_KEY = rootKey
  const args = ["serve", "--auth", "--bucket", "demo"]
  const guarded = await startServer(process.env.HEADWATER_BINARY, args)
  delete process.env.HEADWATER_ROOT_KEY
  const { keys } = new Headwater(guarded.url, rootKey)
  const editorKey = await keys.create({ scopes: ["demo:create,read,append,snapshot"] })
  const viewerKey = await keys.create({ scopes: ["demo:read"] })
  const errors = []
  const logs = []
  t.after(() => {
    for (const log of logs) log.close()
    return guarded.stop()
  })
  function open({ token }) {
    const shown = {}
    const { insert, log } = openNotes({
      url: guarded.url,
      token,
      id: "notes",
      showText: (text) => Object.assign(shown, { text }),
      showStatus: (status) => Object.assign(shown, { status }),
      showError: (error) => errors.push(error),
    })
    logs.push(log)
    const shows = (text, status) => until(() => shown.text === text && shown.status === status)
    return { insert, log, shows }
  }

  let editor
  await guarded.crash(async () => {
    editor = open(editorKey)
    editor.insert(0, "Agenda")
    await editor.shows("Agenda", "retrying")
  })
  await editor.log.flush()
  const viewer = open(viewerKey)
  await viewer.shows("Agenda", "live")
  editor.insert(6, ": lunch")
  for (const person of [editor, viewer]) await person.shows("Agenda: lunch", "live")
  assert.deepEqual(errors, [])
})

test("Tiptap: editors share text and carets, begin with one template, and clean up", async (t) => {
  const window = new Window()
  t.after(() => window.happyDOM.close())
  for (const name of ["window", "document", "navigator", "Node", "requestAnimationFrame"]) {
    Object.defineProperty(globalThis, name, { value: window[name], configurable: true })
  }
  const [recipe] = await importRecipes("docs/guides/tiptap.md")
  const errors = []
  function open(name) {
    const element = window.document.body.appendChild(window.document.createElement("div"))
    const [user, onError] = [{ name, color: "#0b7285" }, (error) => errors.push(error)]
    const { editor, close } = recipe.openEditor({ element, bucket, id: "plan", user, onError })
    t.after(close)
    editor.view.dom.focus()
    const labels = () => [...element.querySelectorAll(".collaboration-carets__label")]
    return {
      close,
      type(text) {
        for (const key of text) editor.chain().focus("end").insertContent(key).run()
      },
      shows: (html) => until(() => editor.getHTML() === html),
      seesCarets: (names) => until(() => `${labels().map((label) => label.textContent)}` === names),
    }
  }

  await recipe.createDocument(bucket, "plan")
  const [ada, ben] = [open("Ada"), open("Ben")]
  for (const person of [ada, ben]) await person.shows("<p>Agenda</p>")
  ada.type(":")
  await ben.shows("<p>Agenda:</p>")
  await ben.seesCarets("Ada")
  ada.type("lunch")
  ada.close()
  await ben.seesCarets("")
  for (const person of [ben, open("Cleo")]) await person.shows("<p>Agenda:lunch</p>")
  assert.deepEqual(errors, [])
})
