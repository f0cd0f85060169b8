// Runs `examples/yjs-python` and the guide's Python code beside `syncYDoc`.
//
//   HEADWATER_BINARY=PATH node --test pycrdt.test.mjs

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { after, test } from "node:test"
import * as Y from "yjs"
import { randomFrom } from "../support/random.mjs"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import "./guides.mjs"

const BINARY = { contentType: "application/octet-stream" }
const ROOT = join(import.meta.dirname, "../..")
const SEEDS = Number(process.env.SEEDS ?? 3)

// After the guides' module hook, so that there is one copy of Yjs.
const { syncYDoc } = await import("headwater-client/yjs")

const server = await startServer(process.env.HEADWATER_BINARY, ["serve"])
after(() => server.stop())
const bucket = await new Headwater(server.url).bucket("demo").create()

function python(t, ...args) {
  const env = { PYTHONPATH: "sdk/python/src:examples/yjs-python" }
  const stdio = ["pipe", "pipe", "inherit"]
  const child = spawn(join(ROOT, ".venv/bin/python"), args, { cwd: ROOT, env, stdio })
  t.after(() => child.kill("SIGKILL"))
  return child
}

/** Creates a stream. `ask` runs a command of `pycrdt_peer.py` on it. */
async function startPeer(t, name) {
  const stream = await bucket.stream(name, BINARY).create()
  const child = python(t, "tests/editing/pycrdt_peer.py", server.url, "demo", name)
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  async function ask(command) {
    child.stdin.write(`${command}\n`)
    return JSON.parse((await lines.next()).value)
  }
  return { stream, ask }
}

async function openEditor(t, stream) {
  const doc = new Y.Doc()
  const log = syncYDoc(doc, stream, { snapshotEvery: 2 ** 30 })
  t.after(() => log.close())
  await log.whenLoaded
  return { text: doc.getText("text"), log }
}

/** The updates of three authors, each of whom has seen all earlier ones. */
function history(random, count) {
  const docs = [1, 2, 3].map((clientID) => Object.assign(new Y.Doc(), { clientID }))
  const below = (limit) => Math.floor(random() * limit)
  const updates = []
  for (let n = 0; n < count; n++) {
    const author = docs[below(docs.length)]
    const text = author.getText("text")
    const letters = [...text.toString()]
    const at = below(letters.length + 1)
    const index = letters.slice(0, at).join("").length
    author.once("update", (update) => updates.push(update))
    if (at < letters.length && random() < 0.3) text.delete(index, letters[at].length)
    else text.insert(index, `é${n}🙂`)
    for (const doc of docs) Y.applyUpdate(doc, updates.at(-1))
  }
  return { updates, text: docs[0].getText("text").toString() }
}

test("the guide's function edits after letters of several bytes, and publishes nothing", async (t) => {
  const guide = readFileSync(join(ROOT, "docs/guides/offline.md"), "utf8")
  const [, code] = guide.match(/^```python\n(.*?)^```$/ms)
  const call = `tick_off(Headwater("${server.url}").bucket("demo"), "guide")`
  const stream = await bucket.stream("guide", BINARY).create()
  const { text, log } = await openEditor(t, stream)
  text.insert(0, "Café 🙂 TODO!")
  python(t, "-c", `${code}\nfrom headwater_client import Headwater\n${call}`)
  await until(() => !text.toString().includes("TODO"))
  assert.equal(text.toString(), "Café 🙂 done!")

  const long = "é".repeat(140_000)
  text.insert(text.length, `${long} TODO`)
  await log.flush()
  await until(() => !text.toString().includes("TODO"))
  // Python has finished with the long update once it has made another edit.
  text.insert(text.length, " TODO")
  await until(() => !text.toString().includes("TODO"))
  assert.equal((await stream.head()).snapshotOffset, null)
  const newcomer = await openEditor(t, stream)
  assert.equal(newcomer.text.toString(), `Café 🙂 done!${long} done done`)
})

test("updates in any order reach Python through snapshots, trims and restarts", async (t) => {
  const { stream, ask } = await startPeer(t, "shuffled")
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = randomFrom(seed)
    const { updates, text } = history(random, 40)
    const order = updates.map((update) => ({ update, key: random() })).sort((a, b) => a.key - b.key)
    await stream.delete()
    await stream.create()
    await ask("restart")
    const editor = await openEditor(t, stream)
    while (order.length > 0) {
      const offset = await stream.append(order.splice(0, 4).map(({ update }) => update))
      if (random() < 0.5) {
        const publisher = await openEditor(t, stream)
        await publisher.log.publish()
        publisher.log.close()
        await stream.retain(offset)
      }
      await ask(random() < 0.3 ? "restart" : "load")
    }

    assert.deepEqual(await ask("load"), { text }, `seed ${seed}`)
    assert.deepEqual(await ask("restart"), { text }, `seed ${seed}`)
    const newcomer = await openEditor(t, stream)
    assert.equal(newcomer.text.toString(), text, `seed ${seed}`)
    await ask("add Zoë")
    await until(() => editor.text.toString() === `Zoë${text}`)
    editor.log.close()
    newcomer.log.close()
  }
})

test("Python continues from an editor's snapshot that has a waiting update", async (t) => {
  const { stream, ask } = await startPeer(t, "trimmed")
  const { updates, text } = history(randomFrom(1), 10)
  await ask("add x")
  await ask("load")
  const offset = await stream.append(updates.slice(1))
  const editor = await openEditor(t, stream)
  await editor.log.publish()
  await stream.retain(offset)
  await ask("load")
  await stream.append(updates.slice(0, 1))
  await until(() => editor.text.length === text.length + 1)
  assert.deepEqual(await ask("load"), { text: editor.text.toString() })
})

test("the changes of a block that fails are stored with the next edit", async (t) => {
  const { stream, ask } = await startPeer(t, "failed")
  assert.deepEqual(await ask("add-and-fail b"), { error: "ValueError" })
  assert.deepEqual(await ask("add a"), { text: "ab" })
  assert.equal((await openEditor(t, stream)).text.toString(), "ab")
})

test("an edit that splits an emoji stays as it is for a newcomer", async (t) => {
  const { stream, ask } = await startPeer(t, "split")
  const { text, log } = await openEditor(t, stream)
  text.insert(0, "Pay 🙂100 euros")
  await log.flush()
  text.delete(5, 1)
  await log.flush()
  await ask("load")
  await ask("add Please:")
  await until(() => text.toString().startsWith("Please:"))
  assert.equal((await openEditor(t, stream)).text.toString(), "Please:Pay \ufffd100 euros")
})

test("a malformed update is an error, and no edit reaches a new stream", async (t) => {
  const { stream, ask } = await startPeer(t, "malformed")
  await stream.append([Uint8Array.of(255, 255)])
  assert.deepEqual(await ask("load"), { error: "ValueError" })
  await stream.delete()
  await stream.create()
  assert.deepEqual(await ask("add x"), { error: "STREAM_REPLACED" })
})
