// Type-checks the examples in the doc comments against the built package.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"

const PACKAGE = join(import.meta.dirname, "..")
/** What an example may use without declaring it. */
const GLOBALS = `
  declare const headwater: import("headwater-client").Headwater
  declare const bucket: import("headwater-client").Bucket
  declare const stream: import("headwater-client").Stream`

function examplesOf(file) {
  const text = readFileSync(join(PACKAGE, "src", file), "utf8")
  return [...text.matchAll(/\* ```(tsx?)\n(.*?) *\* ```\n/gs)].map(([, extension, code], n) => ({
    name: `${file.replace(/\W/g, "-")}-${n + 1}.${extension}`,
    code: code.replace(/^ *\* ?/gm, ""),
  }))
}

test("the examples in the doc comments compile", (t) => {
  // Below the package, so that the examples import it by its name.
  const folder = mkdtempSync(join(PACKAGE, ".cache/examples-"))
  t.after(() => rmSync(folder, { recursive: true }))
  const sources = readdirSync(join(PACKAGE, "src"), { recursive: true })
  const examples = sources.filter((file) => file.endsWith(".ts")).flatMap(examplesOf)
  assert.ok(examples.length > 5, `only ${examples.length} examples were found`)
  for (const { name, code } of examples) writeFileSync(join(folder, name), code)
  writeFileSync(join(folder, "globals.d.ts"), GLOBALS)
  const flags = "--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --jsx react-jsx"
  const args = [...flags.split(" "), "--types", "node", "--rootDir", ".", ...readdirSync(folder)]
  const tsc = spawnSync(join(PACKAGE, "node_modules/.bin/tsc"), args, { cwd: folder })
  assert.equal(tsc.status, 0, String(tsc.stdout))
})
