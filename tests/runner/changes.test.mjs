import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { test } from "node:test"
import { affectedTests, ownTests } from "../unit/affected.mjs"
import { affectedSteps, changedFiles, UNAFFECTED } from "./changes.mjs"
import { ALL, QUICK, THOROUGH } from "./steps.mjs"

const stepsOf = (file, steps = THOROUGH) => [...affectedSteps(steps, [file]).keys()]
const namesOf = (steps) => steps.map(({ name }) => name)

/** The names of the steps that a file selects, each with the arguments that narrow it. */
function selectedBy(file, steps = THOROUGH) {
  return stepsOf(file, steps).map(({ name, narrow }) =>
    [name, ...(narrow?.([file]) ?? [])].join(" "),
  )
}

function assertSelects(file, steps, others = []) {
  const selected = selectedBy(file)
  for (const step of steps) assert.ok(selected.includes(step), `${file} lacks ${step}`)
  for (const step of others) assert.ok(!selected.includes(step), `${file} selects ${step}`)
}

test("a crate, a package, a file at the top and a new folder select each step", () => {
  for (const file of ["crates/new/src/a.rs", "sdk/python/a.py", "Cargo.lock", "new/tool.py"]) {
    assert.deepEqual(namesOf(stepsOf(file)), namesOf(ALL), file)
  }
})

test("a folder leaves out only the groups that do not read it", () => {
  assertSelects("console/src/main.tsx", ["console", "openapi", "site"], ["cluster", "conformance"])
  assertSelects("deploy/compose.yaml", ["deploy", "cluster", "split", "docs"], ["sdk_python"])
  assertSelects("bench/aged_store/run", ["bench", "aged", "state_bench"], ["cluster"])
  assertSelects("docs/new.md", ["site", "docs", "guides", "collab", "sdk_typescript"], ["abuse"])
})

test("the table of unaffected groups names only folders and groups that exist", () => {
  const known = new Set(ALL.map(({ group }) => group))
  for (const [folder, groups] of UNAFFECTED) {
    assert.ok(existsSync(folder), folder)
    for (const group of groups) assert.ok(known.has(group), group)
  }
})

test("a step of the group release is selected by its own tests and scripts", () => {
  assertSelects("tests/acme/test_new.py", ["acme", "tls"], ["proxies"])
  assertSelects("scripts/check-macos", ["macos"], ["acme"])
  assertSelects("crates/server/src/run.rs", ["cluster"], ["acme", "macos", "engines"])
})

test("the Rust tests and the scenarios run for the changed part", () => {
  assertSelects("crates/core/src/a.rs", ["unit crates/core/src/a.rs", "scenarios"])
  assertSelects("sdk/python/src/headwater_client/ai.py", ["scenarios python python-async"])
})

test("a change affects the Rust tests of its crate and of those that depend on it", () => {
  const crates = [
    { name: "core", folder: "crates/core", dependencies: [] },
    { name: "server", folder: "crates/server", dependencies: ["core"] },
    { name: "headwater", folder: "crates/cli", dependencies: ["server"] },
    { name: "headwater-client", folder: "sdk/rust", dependencies: [] },
  ]
  const tests = (change) =>
    [...affectedTests(crates, [change])].map(([name, [filter]]) => `${name} ${filter}`.trim())
  assert.deepEqual(tests("crates/server/src/a.rs"), ["server", "headwater", "headwater-client"])
  assert.deepEqual(tests("crates/core/tests/it/a.rs"), ["core", "headwater tidy::"])
  assert.equal(tests("tests/unit/run.mjs").length, crates.length)
})

test("./test quick selects only the steps of the changed part", () => {
  const quick = (file) => selectedBy(file, QUICK)
  const server = "crates/server/src/api/handlers/append.rs"
  assert.deepEqual(quick(server), [`quick_rust ${server}`, "quick_conformance"])
  assert.deepEqual(quick("sdk/rust/src/stream.rs"), ["quick_rust sdk/rust/src/stream.rs"])
  assert.deepEqual(quick("sdk/typescript/src/answers/drain.ts"), ["quick_typescript answer"])
  assert.deepEqual(quick("sdk/python/src/headwater_client/_stream.py"), ["quick_python stream"])
  assert.deepEqual(quick("Cargo.lock"), ["quick_conformance"])
  assert.deepEqual(quick("docs/page.md"), [])
})

test("./test quick filters only the slow Rust tests by the name of a changed file", () => {
  const crates = [
    { name: "headwater-core", folder: "crates/core" },
    { name: "headwater-server", folder: "crates/server" },
    { name: "headwater", folder: "crates/cli" },
  ]
  const tests = ownTests(crates, ["crates/core/src/a.rs", "crates/server/src/api/append.rs"])
  assert.deepEqual(Object.fromEntries(tests), {
    "headwater-core": [""],
    "headwater-server": ["append"],
  })
})

test("git gives the committed, edited, moved and new files", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "changes-"))
  t.after(() => rmSync(folder, { recursive: true }))
  process.chdir(folder)
  const settings = ["user.name=a", "user.email=a@example.com", "commit.gpgsign=false"]
  const git = (...args) => execFileSync("git", [...settings.flatMap((it) => ["-c", it]), ...args])
  const write = (file, text) => {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
  }
  const commit = (file) => {
    write(file, "text")
    git("add", ".")
    git("commit", "-qm", file)
  }
  git("init", "-qb", "main")
  write("tests/old.py", "moves")
  commit("package/README.md")
  git("branch", "work")
  commit("only on main")
  git("switch", "-q", "work")
  commit("committed")
  git("mv", "tests/old.py", "tests/moved.py")
  write("package/README.md", "edited")
  write("new ü", "")

  const changed = ["committed", "package/README.md", "tests/moved.py", "tests/old.py", "new ü"]
  assert.deepEqual(changedFiles("main"), changed)
})
