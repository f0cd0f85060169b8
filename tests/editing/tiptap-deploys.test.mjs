// The editor of the Tiptap guide, beside a later version of it that has more extensions.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { Window } from "happy-dom"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { importRecipes } from "./guides.mjs"

const server = await startServer(process.env.HEADWATER_BINARY, ["serve", "--bucket", "demo"])
const bucket = new Headwater(server.url).bucket("demo")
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
const [older] = await importRecipes("docs/guides/tiptap.md")
const [newer] = await importRecipes("docs/guides/tiptap.md", (code) =>
  code
    .replace("{ Editor }", "{ Editor, Extension, Mark, Node }")
    .replace("StarterKit.configure({", `${EXTENSIONS} $& listItem: false,`),
)
const [strict] = await importRecipes("docs/guides/tiptap.md", (code) =>
  code.replace("editor.schema, options.onError", "$&, { strictNesting: true }"),
)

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

/** Returns two tabs of a new document, and a function that opens more. */
async function begin(t, block, ofAuthor = newer) {
  const id = randomUUID()
  await older.createDocument(bucket, id)
  function open(version) {
    const errors = []
    const { editor, close } = version.openEditor({
      element: window.document.body.appendChild(window.document.createElement("div")),
      bucket,
      id,
      user: { name: "Ada", color: "#0b7285" },
      onError: (error) => errors.push(error.message),
    })
    t.after(close)
    return { editor, errors, shows: (word) => until(() => editor.getText().includes(word)) }
  }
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
      assert.deepEqual(tab.errors, ["This editor cannot show the document. Reload the page."])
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

test("after a reload, an old tab removes wrong nesting, warns, and can edit", async (t) => {
  const warn = t.mock.method(console, "warn", () => {})
  const { author, old: locked, open } = await begin(t, paragraph("Work"))
  author.editor.commands.setContent(node("doc", UNKNOWN.nesting, paragraph("End")))
  await until(() => !locked.editor.isEditable)
  const old = open(older)
  await old.shows("End")
  append(old, " more")
  await until(() => author.editor.getHTML() === "<p>End more</p>")
  assert.deepEqual([...author.errors, ...old.errors], [])
  assert.match(String(warn.mock.calls.map((call) => call.arguments)), /deletes a listItem node/)
})

test("by default, an old tab also locks when it loads new nesting", async (t) => {
  const { author, old: locked, open } = await begin(t, paragraph("Work"))
  author.editor.commands.setContent(node("doc", UNKNOWN.nesting, paragraph("End")))
  await until(() => !locked.editor.isEditable)
  const old = open(strict)
  await until(() => old.errors.length > 0)
  append(author, " done")
  const reader = open(newer)
  await reader.shows("End done")
  assert.match(reader.editor.getHTML(), /<li><h1>Work/)
})
