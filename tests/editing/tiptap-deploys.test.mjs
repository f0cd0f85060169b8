// The editor of the Tiptap guide, beside a later version of it that has more extensions.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { Window } from "happy-dom"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }
const LOCKED = "This editor cannot show the document. Reload the page."

process.env.HEADWATER_ROOT_KEY = randomUUID()
const flags = ["serve", "--auth", "--bucket", "demo"]
const server = await startServer(process.env.HEADWATER_BINARY, flags)
const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
const bucket = root.bucket("demo")
const window = new Window()
after(() => Promise.all([server.stop(), window.happyDOM.close()]))
for (const name of ["window", "document", "navigator", "Node", "requestAnimationFrame"]) {
  Object.defineProperty(globalThis, name, { value: window[name], configurable: true })
}

const EXTENSIONS = `
  Mark.create({ name: "highlight", renderHTML: () => ["mark", 0] }),
  Node.create({ name: "callout", group: "block", content: "text*", renderHTML: () => ["aside", 0] }),
  Node.create({ name: "listItem", content: "block+", renderHTML: () => ["li", 0] }),
  Extension.create({
    addGlobalAttributes: () => [{ types: ["paragraph", "bold", "listItem"], attributes: { lang: {} } }],
  }),`
const TITLE = `
  Node.create({ name: "doc", topNode: true, content: "title block+" }),
  Node.create({ name: "title", content: "text*", renderHTML: () => ["header", 0] }),`
const [older] = await importRecipes("docs/guides/tiptap.md")
const [newer] = await importRecipes("docs/guides/tiptap.md", (code) =>
  code
    .replace("{ Editor }", "{ Editor, Extension, Mark, Node }")
    .replace("StarterKit.configure({", `${EXTENSIONS} $& listItem: false,`),
)
const [titled, { correctTitles }] = await importRecipes("docs/guides/tiptap.md", (code) =>
  code
    .replace("{ Editor }", "{ Editor, Node }")
    .replace("StarterKit.configure({", `${TITLE} $& document: false,`),
)
const { getSchema } = await import("@tiptap/core")
const { StarterKit } = await import("@tiptap/starter-kit")
const { editYDoc, guardSchema, syncYDoc } = await import("headwater-client/yjs")
const Y = await import("yjs")

const text = (letters, ...marks) => ({ type: "text", text: letters, marks })
const node = (type, ...content) => ({ type, content })
const paragraph = (...ofText) => node("paragraph", text(...ofText))
const UNKNOWN = {
  mark: paragraph("Work", { type: "highlight" }),
  node: node("callout", text("Work")),
  "attribute of a node": { ...paragraph("Work"), attrs: { lang: "en" } },
  "attribute of a mark": paragraph("Work", { type: "bold", attrs: { lang: "en" } }),
  "attribute in wrong nesting": node("bulletList", {
    ...node("listItem", node("heading", text("Work"))),
    attrs: { lang: "en" },
  }),
  nesting: node("bulletList", node("listItem", node("heading", text("Work")))),
}

function openTab(t, id, version, ofUser = bucket) {
  const errors = []
  const { editor, close } = version.openEditor({
    element: window.document.body.appendChild(window.document.createElement("div")),
    bucket: ofUser,
    id,
    user: { name: "Ada", color: "#0b7285" },
    onError: (error) => errors.push(error.message),
  })
  t.after(close)
  return { editor, errors, shows: (word) => until(() => editor.getText().includes(word)) }
}

/** Returns two tabs of a new document, and a function that opens more. */
async function begin(t, block, ofAuthor = newer) {
  const id = randomUUID()
  await older.createDocument(bucket, id)
  const open = (version) => openTab(t, id, version)
  const author = open(ofAuthor)
  await author.shows("Agenda")
  author.editor.commands.setContent(node("doc", block, paragraph("End")))
  const old = open(older)
  await old.shows("End")
  return { author, old, open }
}

const append = ({ editor }, word) =>
  editor.commands.insertContentAt(editor.state.doc.content.size - 1, word)

for (const [kind, block] of Object.entries(UNKNOWN)) {
  test(`an old tab locks at an unknown ${kind}, and changes nothing`, async (t) => {
    const { author, old, open } = await begin(t, paragraph("Work", { type: "bold" }))
    append(old, " early")
    await author.shows("early")
    author.editor.commands.setContent(node("doc", block, paragraph("End")))
    const written = author.editor.getJSON().content[0]
    await until(() => old.errors.length > 0)
    for (const tab of kind === "nesting" ? [old] : [old, open(older)]) {
      await until(() => !tab.editor.isEditable)
      tab.editor.commands.insertContentAt(1, "late")
      assert.deepEqual(tab.errors, [LOCKED])
    }
    append(author, " done")
    const reader = open(newer)
    await reader.shows("End done")
    assert.deepEqual(reader.editor.getJSON().content[0], written)
    assert.deepEqual([...author.errors, ...reader.errors], [])
  })
}

test("two people who together empty a list go on editing", async (t) => {
  const items = ["a", "b"].map((letter) => node("listItem", paragraph(letter)))
  const { author, old } = await begin(t, node("bulletList", ...items))
  author.editor.view.dispatch(author.editor.state.tr.delete(1, 6))
  old.editor.view.dispatch(old.editor.state.tr.delete(6, 11))
  await until(() => [author, old].every(({ editor }) => editor.getHTML() === "<p>End</p>"))
  append(old, " more")
  assert.deepEqual([...author.errors, ...old.errors], [])
  await author.shows("End more")
})

test("two people who together remove the paragraphs of a list item can reload and edit", async (t) => {
  const inner = node("bulletList", node("listItem", paragraph("c")))
  const list = node("bulletList", node("listItem", paragraph("a"), paragraph("b"), inner))
  const { author, old, open } = await begin(t, list, older)
  author.editor.view.dispatch(author.editor.state.tr.delete(2, 5))
  old.editor.view.dispatch(old.editor.state.tr.delete(5, 8))
  await until(() => [author, old].every(({ editor }) => !editor.isEditable))
  const later = open(older)
  await later.shows("End")
  append(later, " more")
  const filled = "<ul><li><p></p><ul><li><p>c</p></li></ul></li></ul><p>End more</p>"
  assert.equal(later.editor.getHTML(), filled)
  await open(older).shows("End more")
  assert.deepEqual(later.errors, [])
})

test("an old tab locks if a deletion leaves new nesting", async (t) => {
  const item = node("listItem", paragraph("a"), node("heading", text("Work")))
  const { author, old, open } = await begin(t, node("bulletList", item))
  author.editor.view.dispatch(author.editor.state.tr.delete(2, 5))
  await until(() => !old.editor.isEditable)
  await open(newer).shows("Work")
})

function element(name, ...children) {
  const created = new Y.XmlElement(name)
  created.insert(
    0,
    children.map((child) => (typeof child === "string" ? new Y.XmlText(child) : child)),
  )
  return created
}
const listOf = (...children) => element("bulletList", element("listItem", ...children))
const headingInList = () => [listOf(element("heading", "Work")), element("paragraph", "End")]
const FILLED = "<ul><li><p></p><h1>Work</h1></li></ul><p>End</p>"

/** A new document with these blocks, and a script that has it open. */
async function store(t, blocks) {
  const id = randomUUID()
  await older.createDocument(bucket, id)
  const stream = bucket.stream(`doc-${id}`, BINARY)
  const doc = new Y.Doc()
  const log = syncYDoc(doc, stream, { snapshotEvery: Infinity })
  t.after(() => doc.destroy())
  const fragment = doc.getXmlFragment("default")
  fragment.push(blocks)
  await log.flush()
  await log.whenLoaded
  async function publish() {
    await stream.publishSnapshot((await stream.head()).offset, Y.encodeStateAsUpdate(doc))
  }
  return { id, stream, fragment, log, publish }
}

test("an old tab that loads new nesting keeps it, and can edit", async (t) => {
  const { id } = await store(t, headingInList())
  const [author, old] = [openTab(t, id, newer), openTab(t, id, older)]
  await old.shows("End")
  append(old, " more")
  await author.shows("End more")
  assert.equal(author.editor.getHTML(), FILLED.replace("End", "End more"))
  assert.deepEqual([...author.errors, ...old.errors], [])
})

test("a snapshot's nesting is not filled again if a later update has filled it", async (t) => {
  const { id, stream, fragment, log, publish } = await store(t, headingInList())
  await publish()
  // The update that fills comes several pages after the snapshot.
  const padding = new Y.Doc()
  padding.getText("padding").insert(0, "x".repeat(1 << 20))
  for (let page = 0; page < 6; page++) await stream.append([Y.encodeStateAsUpdate(padding)])
  fragment
    .get(0)
    .get(0)
    .insert(0, [element("paragraph")])
  await log.flush()
  const old = openTab(t, id, older)
  await old.shows("End")
  assert.deepEqual([old.editor.getHTML(), old.errors], [FILLED, []])
})

test("a viewer sees new nesting and later edits, without an error", async (t) => {
  const { id, fragment } = await store(t, headingInList())
  const { token } = await root.keys.create({ scopes: ["demo:read", "demo/presence-*:append"] })
  const refused = []
  const client = new Headwater(server.url, token, {
    async fetch(...request) {
      const response = await fetch(...request)
      if (response.status === 403) refused.push(response)
      return response
    },
  })
  const viewer = openTab(t, id, older, client.bucket("demo"))
  // The server refuses the guide's check for a viewer, and the empty paragraph.
  await until(() => refused.length >= 2)
  fragment.push([element("paragraph", "Later")])
  await viewer.shows("Later")
  assert.deepEqual([viewer.editor.getHTML(), viewer.errors], [`${FILLED}<p>Later</p>`, []])
  assert.doesNotMatch(fragment.toString(), /<paragraph><.paragraph>/)
})

test("a tab that locks while it loads inserts nothing", async (t) => {
  const { id, stream } = await store(t, [...headingInList(), element("callout", "New")])
  const { offset } = await stream.head()
  const old = openTab(t, id, older)
  await until(() => old.errors.length > 0)
  await openTab(t, id, newer).shows("New")
  assert.deepEqual([old.errors, (await stream.head()).offset], [[LOCKED], offset])
})

test("an open tab does not delete an emptied node that has attributes", async (t) => {
  const list = element("orderedList", element("listItem", element("paragraph", "a")))
  list.setAttribute("start", 7)
  const { id } = await store(t, [list, element("paragraph", "End")])
  const open = openTab(t, id, older)
  await open.shows("End")
  list.delete(0)
  await until(() => open.errors.length > 0)
  const later = openTab(t, id, older)
  await later.shows("End")
  assert.equal(later.editor.getHTML(), '<ol start="7"><li><p></p></li></ol><p>End</p>')
})

test("a missing title is inserted", async (t) => {
  const { id, fragment } = await store(t, [element("paragraph", "End")])
  openTab(t, id, titled)
  await until(() => fragment.toString() === "<title></title><paragraph>End</paragraph>")
})

/** A way to the server whose requests wait, if they match, until `release` is called. */
function heldBucket(pattern, token = process.env.HEADWATER_ROOT_KEY) {
  let release
  const released = new Promise((resolve) => {
    release = resolve
  })
  const client = new Headwater(server.url, token, {
    multiplex: false,
    async fetch(url, init) {
      if (pattern.test(`${init.method ?? "GET"} ${url.pathname}`)) await released
      return fetch(url, init)
    },
  })
  return { bucket: client.bucket("demo"), release }
}

const setTitle = ({ editor }, word) => editor.commands.insertContentAt(1, word)
const allHave = (tabs, html) => until(() => tabs.every(({ editor }) => editor.getHTML() === html))

test("two tabs that each insert a title keep one, and go on editing", async (t) => {
  const { id, fragment } = await store(t, [element("paragraph", "End")])
  const held = heldBucket(/^POST .*doc-/)
  const tabs = [openTab(t, id, titled, held.bucket), openTab(t, id, titled, held.bucket)]
  await allHave(tabs, "<header></header><p>End</p>")
  held.release()
  await until(() => Y.snapshot(fragment.doc).ds.clients.size > 0)
  assert.equal(fragment.toString(), "<title></title><paragraph>End</paragraph>")
  // The tab whose title has gone must have noticed that before it types.
  for (const [index, tab] of tabs.entries()) {
    append(tab, `${index}`)
    await Promise.all(tabs.map(({ shows }) => shows(`${index}`)))
  }
  for (const [index, tab] of tabs.entries()) {
    setTitle(tab, "ab"[index])
    await Promise.all(tabs.map(({ shows }) => shows("ab"[index])))
  }
  tabs.push(openTab(t, id, titled))
  await allHave(tabs, "<header>ba</header><p>End01</p>")
  for (const { editor, errors } of tabs) assert.deepEqual([editor.isEditable, errors], [true, []])
})

for (const [titles, kept] of [
  [["", "", ""], ""],
  [["", "Plan"], "Plan"],
  [["Plan", ""], "Plan"],
]) {
  test(`of the stored titles ${JSON.stringify(titles)}, one stays, and so do empty paragraphs`, async (t) => {
    const blocks = titles.map((title) => element("title", ...(title ? [title] : [])))
    const rest = [element("paragraph"), element("paragraph"), element("paragraph", "End")]
    const { id, fragment } = await store(t, [...blocks, ...rest])
    const tabs = [openTab(t, id, titled), openTab(t, id, titled)]
    await allHave(tabs, `<header>${kept}</header><p></p><p></p><p>End</p>`)
    await until(() => fragment.length === 4)
    append(tabs[0], " more")
    await tabs[1].shows("End more")
    assert.deepEqual([tabs.flatMap(({ errors }) => errors), fragment.length], [[], 4])
  })
}

for (const word of ["", "Plan"]) {
  test(`a local copy without a title leaves the stored title "${word}", and locks nobody`, async (t) => {
    const { id, stream, fragment, log } = await store(t, [element("paragraph", "End")])
    const copy = Y.encodeStateAsUpdate(fragment.doc)
    const title = element("title", ...(word ? [word] : []))
    fragment.insert(0, [title])
    await log.flush()
    const open = openTab(t, id, titled)
    await open.shows("End")

    // The lowest client id puts the device's title first.
    const doc = Object.assign(new Y.Doc(), { clientID: 1 })
    t.after(() => doc.destroy())
    const errors = []
    guardSchema(doc.getXmlFragment("default"), open.editor.schema, (error) => errors.push(error))
    const held = heldBucket(/bootstrap/)
    const device = syncYDoc(doc, held.bucket.stream(`doc-${id}`, BINARY))
    Y.applyUpdate(doc, copy, "local copy")
    const { offset } = await stream.head()
    assert.deepEqual(
      [doc.getXmlFragment("default").length, (await stream.head()).offset],
      [2, offset],
    )
    held.release()
    await device.whenLoaded
    doc.getXmlFragment("default").push([element("paragraph", "Later")])
    await allHave([open], `<header>${word}</header><p>End</p><p>Later</p>`)
    await until(() => fragment.length === 3)
    assert.deepEqual([fragment.get(0) === title, errors, open.errors], [true, [], []])
  })
}

test("an open tab that has inserted nothing locks at a second empty title, and leaves it", async (t) => {
  const { id, stream, fragment, log } = await store(t, [
    element("title"),
    element("paragraph", "End"),
  ])
  const open = openTab(t, id, titled)
  await open.shows("End")
  fragment.insert(1, [element("title")])
  await log.flush()
  await until(() => open.errors.length > 0)
  assert.equal(await editYDoc(stream, (doc) => doc.getXmlFragment("default").length), 3)
})

test("a surplus title locks the document until the guide's script corrects it", async (t) => {
  const blocks = [element("title", "One"), element("title", "Two"), element("paragraph", "End")]
  const { id, stream, publish } = await store(t, blocks)
  await publish()
  const locked = openTab(t, id, titled)
  await until(() => !locked.editor.isEditable)
  assert.deepEqual(locked.errors, [LOCKED])
  await correctTitles(stream)
  const later = openTab(t, id, titled)
  await later.shows("End")
  assert.equal(later.editor.getHTML(), "<header>One</header><p>Two</p><p>End</p>")
  assert.deepEqual(later.errors, [])
})

test("with another provider, only the first update is filled", () => {
  const [author, doc] = [new Y.Doc(), new Y.Doc()]
  const fragment = doc.getXmlFragment("default")
  guardSchema(fragment, getSchema([StarterKit]), () => {})
  author.on("update", (update) => Y.applyUpdate(doc, update))
  author.getXmlFragment("default").push(headingInList())
  assert.match(fragment.toString(), /<paragraph><.paragraph><heading>Work/)
  assert.equal(doc.isDestroyed, false)
  author.getXmlFragment("default").push(headingInList())
  assert.equal(doc.isDestroyed, true)
})
