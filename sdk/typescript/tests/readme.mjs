// Installs the package with the commands of its page, and runs the page's code.

import assert from "node:assert/strict"
import { execSync } from "node:child_process"
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { basename, join } from "node:path"
import { test } from "node:test"
import { startServer } from "../../../tests/support/server.mjs"

const PACKAGE = join(import.meta.dirname, "..")
const ROOT = join(PACKAGE, "../..")
const page = readFileSync(join(PACKAGE, "README.md"), "utf8")
const blocks = (language) =>
  [...page.matchAll(new RegExp(`^\`{3}${language}\n(.*?)^\`{3}$`, "gms"))].map(([, text]) => text)
const [fromPath, fromGit] = blocks("sh")
const program = blocks("ts").join("\n")
const expected = [...program.matchAll(/console\.log.* \/\/ (.*\n)/g)].map(([, line]) => line)

/** With a second copy of Yjs, the two texts would differ. */
const YJS_PROGRAM = `
  import { setTimeout } from "node:timers/promises"
  import { Headwater } from "headwater-client"
  import { syncYDoc } from "headwater-client/yjs"
  import { Doc } from "yjs"
  const binary = { contentType: "application/octet-stream" }
  const stream = await new Headwater(process.argv[2]).stream("/shop/doc", binary).create()
  const texts = [new Doc().getText("t"), new Doc().getText("t")]
  const logs = texts.map(({ doc }) => syncYDoc(doc, stream))
  for (const [index, word] of ["a", "b"].entries()) {
    texts[index].insert(index, word)
    for (let n = 0; n < 6000 && texts[1 - index].length <= index; n++) await setTimeout(20)
  }
  for (const log of logs) log.close()
  console.log(texts.join())`

test("the manifest in the root describes this package", () => {
  const read = (folder) => {
    const text = readFileSync(join(folder, "package.json"), "utf8")
    const manifest = JSON.parse(text.replaceAll("sdk/typescript/dist", "dist"))
    return { ...manifest, description: "", scripts: {}, devDependencies: {} }
  }
  assert.deepEqual(read(ROOT), read(PACKAGE))
})

function makeRepository(folder) {
  const filter = (path) => !["node_modules", "dist", ".cache"].includes(basename(path))
  cpSync(PACKAGE, join(folder, "sdk/typescript"), { recursive: true, filter })
  for (const name of ["package.json", ".gitignore"]) cpSync(join(ROOT, name), join(folder, name))
  const git = "git -c user.name=test -c user.email=test@example.com"
  execSync(`git init -q && git add . && ${git} commit -qm test`, { cwd: folder, stdio: "pipe" })
}

for (const [source, commands] of Object.entries({ path: fromPath, git: fromGit })) {
  test(`installed from ${source}, the page's code runs, and Yjs documents converge`, async (t) => {
    const home = mkdtempSync(join(tmpdir(), "headwater-client-"))
    const [clone, app] = [join(home, "headwater"), join(home, "app")]
    const server = await startServer(process.env.HEADWATER_BINARY, ["dev"])
    t.after(() => server.stop())
    t.after(() => rmSync(home, { recursive: true }))
    const env = {
      ...process.env,
      TMPDIR: home,
      REPOSITORY: `file://${clone}`,
      npm_config_prefer_offline: "true",
      npm_config_audit: "false",
    }
    const options = { cwd: app, env, encoding: "utf8", stdio: "pipe" }
    const run = (command) => execSync(`set -e; ${command}`, options)
    makeRepository(clone)
    mkdirSync(app)
    writeFileSync(join(app, "package.json"), '{"type":"module"}')
    writeFileSync(join(app, "main.ts"), program.replaceAll("http://127.0.0.1:4437", server.url))
    run(commands)
    rmSync(clone, { recursive: true })
    run(`"${PACKAGE}/node_modules/.bin/tsc" --strict --module nodenext main.ts`)
    assert.equal(run("node main.js"), expected.join(""))
    writeFileSync(join(app, "yjs.js"), YJS_PROGRAM)
    run("npm install yjs y-protocols")
    assert.equal(run(`node yjs.js ${server.url}`), "ab,ab\n")
  })
}
