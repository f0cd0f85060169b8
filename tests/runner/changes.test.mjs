import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { test } from "node:test"
import { affectedTests, ownTests } from "../unit/affected.mjs"
import { affectedSteps, changedFiles, readersOf, unknownFiles } from "./changes.mjs"
import { QUICK, THOROUGH } from "./steps.mjs"

/** The names of the steps that a file selects, each with the arguments that narrow it. */
function selectedBy(file, readers = [], steps = THOROUGH) {
  const affected = [...affectedSteps(steps, [file], () => readers)]
  return affected.map(([{ name, narrow }, causes]) => [name, ...(narrow?.(causes) ?? [])].join(" "))
}

function assertSelects(file, steps, others = []) {
  const selected = selectedBy(file)
  for (const step of steps) assert.ok(selected.includes(step), `${file} lacks ${step}`)
  for (const step of others) assert.ok(!selected.includes(step), `${file} selects ${step}`)
}

test("each file of the server selects the broad steps, also a new one", () => {
  const files = ["server/src/run/candidate.rs", "server/src/api/handlers/append.rs", "new/src/a.rs"]
  const broad = ["clippy", "conformance", "cluster", "split", "stored_data", "torture", "docs"]
  for (const file of files) {
    assertSelects(`crates/${file}`, [...broad, `unit crates/${file}`], ["examples", "packages"])
  }
})

test("the load generator and the Rust tests do not select the tests of the server", () => {
  assertSelects("crates/load-generator/src/lib.rs", ["programs"], ["conformance", "split"])
  assertSelects("crates/testing/sim/src/lib.rs", ["clippy"], ["cluster", "stored_data"])
})

test("a file of a package selects each step that uses the package", () => {
  const python = ["sdk_python", "examples", "scenarios python python-async"]
  assertSelects("sdk/python/src/headwater_client/ai.py", python, ["console", "cluster"])
  const typescript = ["sdk_typescript", "collab", "console", "examples", "runtimes"]
  assertSelects("sdk/typescript/src/stream.ts", typescript, ["sdk_python", "npm_install"])
})

test("a shared helper selects the steps that use it", () => {
  assertSelects("tests/stores/stores.py", ["stores", "cluster", "stored_data"], ["conformance"])
  assertSelects("tests/cluster/nodes.py", ["cluster", "split", "standbys"])
})

test("a step of the group release is selected by its own paths", () => {
  assertSelects("crates/os/src/platform/macos.rs", ["macos", "portable"], ["proxies"])
  assertSelects("LICENSE", ["packages"], ["cluster"])
  assertSelects("crates/uplink/src/protocol.rs", ["rolling_upgrade"], ["proxies"])
  assertSelects("sdk/typescript/src/yjs.ts", ["other_examples"], ["accessibility"])
  assertSelects("console/src/main.tsx", ["console", "accessibility"], ["examples"])
})

test("a page selects the tests that read it", () => {
  assert.deepEqual(selectedBy("docs/page.md"), ["site", "docs test_examples."])
  const readers = ["tests/docs/test_http.py", "crates/server/src/api/table/find.rs"]
  assert.deepEqual(selectedBy("docs/page.md", readers), [
    "unit module:crates/server/src/api/table/find.rs",
    "site",
    "docs test_examples. test_http.",
  ])
})

test("a helper of the pages' tests selects all of them", () => {
  assert.deepEqual(selectedBy("tests/docs/terminal.py"), [
    "lint",
    "guides",
    "docs",
    "packages",
    "contributing",
  ])
})

test("a file is unknown if only a linter reads it", () => {
  const unknown = ["Cargo.lock", "tests/support/server.py", "new/tool.py"]
  assert.deepEqual(unknownFiles(THOROUGH, [...unknown, "crates/new/src/lib.rs", "NEW.md"]), unknown)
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
  assert.deepEqual(tests("module:crates/core/src/a.rs"), ["core a::", "headwater tidy::"])
  assert.equal(tests("tests/unit/run.mjs").length, crates.length)
})

test("./test quick selects only the steps of the changed part", () => {
  const quick = (file) => selectedBy(file, [], QUICK)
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

test("git gives the committed, edited, moved and new files, and the readers of a page", (t) => {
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
  write("tests/reads.py", 'open("../README.md")')
  write("tests/mentions.py", "# See README.md.")
  write("package/tests/reads_its_own.py", 'open("README.md")')
  write("tests/README.md", "")
  write("package/pyproject.toml", "")
  commit("package/README.md")
  git("branch", "work")
  commit("only on main")
  git("switch", "-q", "work")
  commit("committed")
  git("mv", "tests/mentions.py", "tests/moved.py")
  write("package/README.md", "edited")
  write("new ü", "")

  const changed = ["committed", "package/README.md", "tests/mentions.py", "tests/moved.py", "new ü"]
  assert.deepEqual(changedFiles("main"), changed)
  assert.deepEqual(readersOf("README.md"), ["tests/reads.py"])
})
