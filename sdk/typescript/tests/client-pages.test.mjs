// Runs the code of docs/clients.md, and the backends of docs/users.md in both languages.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { Headwater } from "headwater-client"
import { messagesOf, setUp } from "./support.mjs"

const PACKAGE = join(import.meta.dirname, "..")
const ROOT_KEY = randomUUID()
process.env.HEADWATER_ROOT_KEY = process.env.STREAM_KEY = ROOT_KEY
const { server } = await setUp("--auth")
const operator = new Headwater(server.url, ROOT_KEY)
const folder = mkdtempSync(join(PACKAGE, ".cache/pages-"))
after(() => rmSync(folder, { recursive: true }))

const run = (program, ...args) => execFileSync(program, args, { cwd: folder, encoding: "utf8" })

function blocks(page, language) {
  const text = readFileSync(join(PACKAGE, `../../docs/${page}.md`), "utf8")
  const found = text.matchAll(new RegExp(`^\`{3}${language}\n(.*?)^\`{3}$`, "gms"))
  return [...found].map(([, code]) => code.replace("http://127.0.0.1:4437", server.url))
}

for (const page of ["clients", "users"]) {
  writeFileSync(join(folder, `${page}.ts`), blocks(page, "ts").join("\n"))
}
const compilerOptions = { strict: true, module: "nodenext", types: ["node"], skipLibCheck: true }
writeFileSync(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions }))
run(join(PACKAGE, "node_modules/.bin/tsc"))

test("the program of clients.md stores its message once in two runs", async () => {
  for (const _ of [1, 2]) assert.match(run(process.execPath, "clients.js"), /Lamp/)
  assert.deepEqual(await messagesOf(operator.stream("demo/orders").read()), [{ item: "Lamp" }])
})

const PYTHON_MAIN = `
import asyncio, json, sys
async def main():
    async with headwater:
        calls = [add_note(*call) for call in json.loads(sys.argv[1])]
        await asyncio.gather(*calls, return_exceptions=True)
asyncio.run(main())`

const BACKENDS = {
  async typescript(calls) {
    const { addNote } = await import(join(folder, "users.js"))
    await Promise.allSettled(calls.map((call) => addNote(...call)))
  },
  python(calls) {
    const program = blocks("users", "python")[0] + PYTHON_MAIN
    run(join(PACKAGE, "../python/.venv/bin/python"), "-c", program, JSON.stringify(calls))
  },
}

for (const [id, addNotes] of Object.entries(BACKENDS)) {
  test(`the ${id} backend of users.md stores only the note of the stream's user`, async () => {
    const stream = await operator.bucket("demo").stream(id).create()
    const owner = await operator.keys.create({ scopes: [`demo/${id}*:append`] })
    const other = await operator.keys.create({ scopes: ["demo/other*:append"] })
    await addNotes([
      [owner.token, id, "own"],
      [other.token, id, "foreign"],
    ])
    assert.deepEqual(await messagesOf(stream.read()), [{ text: "own" }])
  })
}
