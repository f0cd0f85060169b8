import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { test } from "node:test"
import { affectedTests, ownTests, testsBeyondDefault, testsInDefault } from "../unit/affected.mjs"
import { affectedSteps, changedFiles, readSources } from "./changes.mjs"
import { INPUTS } from "./inputs.mjs"
import { readersOf, verbsOf } from "./readers.mjs"
import { ALL, QUICK, STEPS, THOROUGH } from "./steps.mjs"

const SOURCES = readSources()
const TIDY = "--reader=crates/cli/tests/it/tidy.rs --reader=crates/cli/tests/it/modules.rs"
const COMMANDS = "crates/cli/src/commands"

/** A small checkout, so that a new test of the project changes no result here. */
const SMALL = new Map(
  Object.entries({
    [`${COMMANDS}.rs`]: `
      Verb::Serve(args) => serve::run(args),
      Verb::Ls(args) => ls::run(args),
      Verb::Bucket(verb) => bucket::run(verb),
      Verb::GoLive(args) => go_live::run(args),
      Verb::Backup(args) => backup::backup(args),
      Verb::RestoreAll(args) => backup::restore(args),
      Verb::Torture(args) => torture::run(args),`,
    [`${COMMANDS}/bucket.rs`]: "use crate::commands::{\n    backup,\n    ls,\n};",
    [`${COMMANDS}/serve.rs`]: "use crate::commands::go_live;",
    "crates/cli/tests/it/help.rs": 'include_str!("../../../../docs/cli.md")',
    "docs/recovery.md": "headwater restore-all here",
    "sdk/python/pyproject.toml": 'readme = "README.md"',
    "tests/cache/test_cache.py": 'self.tool("ls", "demo")',
    "tests/cluster/test_tools.py": 'block("docs/recovery.md")',
    "tests/docs/test_examples.py": 'ROOT.glob("docs/*.md")',
    "tests/docs/test_readme.py": 'block("README.md")',
    "tests/machine/test_disk.py": "from tests.cache.test_cache import Nginx",
    "tests/support/proxy.py": 'read("docs/proxies.md")',
  }),
)

const namesOf = (steps) => steps.map(({ name }) => name)

/** The names of the steps that a file selects, each with the arguments that narrow it. */
function selectedBy(file, steps = THOROUGH) {
  return [...affectedSteps(steps, [file], SMALL)].map(([{ name, narrow }, causes]) =>
    [name, ...(narrow?.(causes) ?? [])].join(" "),
  )
}

/** A step among `others` may not even be selected in part. */
function assertSelects(file, steps, others = []) {
  const selected = selectedBy(file)
  for (const step of steps) assert.ok(selected.includes(step), `${file} lacks ${step}: ${selected}`)
  const names = selected.map((it) => it.split(" ")[0])
  for (const step of others) assert.ok(!names.includes(step), `${file} selects ${step}`)
}

test("a file that no step lists, and one that all share, selects each step", () => {
  const files = ["Cargo.lock", "new/tool.py", "tests/new/a.py", "tests/support/server.py"]
  for (const file of [...files, "docs/proxies.md"]) {
    assert.deepEqual(namesOf([...affectedSteps(ALL, [file], SMALL).keys()]), namesOf(ALL), file)
  }
})

test("a crate of the binary selects each step that needs the binary", () => {
  const steps = ALL.filter(({ needs = [] }) => needs.includes("debug") || needs.includes("build"))
  for (const file of ["crates/new/src/a.rs", "sdk/rust/src/a.rs", `${COMMANDS}/serve.rs`]) {
    assert.equal(affectedSteps(steps, [file], SMALL).size, steps.length, file)
  }
})

test("a step without a list of inputs always runs", () => {
  const step = { name: "new", group: "checks", run: "true" }
  assert.deepEqual(selectedBy("docs/new.md", [step]), ["new"])
})

test("a folder selects only the steps that read it", () => {
  assertSelects("console/src/api/types.ts", ["console", "openapi"], ["cluster", "conformance"])
  assertSelects("deploy/compose.yaml", ["deploy", "cluster", "split", "docs"], ["sdk_python"])
  assertSelects("bench/state/run", ["bench", "state_bench"], ["cluster"])
  assertSelects("crates/core/tests/it/a.rs", ["clippy"], ["conformance", "scenarios"])
  assertSelects("crates/server/console/console.js", ["console", "scenarios console"], ["cluster"])
})

test("a package selects the steps that need it", () => {
  const steps = ["sdk_python", "examples", "guides", "agents", "offline", "docs"]
  assertSelects("sdk/python/src/headwater_client/ai.py", steps, ["cluster", "console", "editing"])
  assertSelects("sdk/typescript/src/a.ts", ["sdk_typescript", "console", "editing"], ["cluster"])
  const [part] = selectedBy("sdk/python/src/a.py").filter((it) => it.startsWith("sdk_typescript"))
  assert.match(part, /client-pages\.test\.mjs/)
})

test("a page selects the tests that name it, and those that read all pages", () => {
  const all = "tests/docs/test_examples.py"
  const help = `unit --reader=crates/cli/tests/it/help.rs ${TIDY}`
  assertSelects("docs/cli.md", ["site", `docs ${all}`, help], ["cluster", "sdk_typescript"])
  assertSelects("docs/recovery.md", ["cluster tests/cluster/test_tools.py", `unit ${TIDY}`])
  assertSelects("README.md", ["site", "docs tests/docs/test_readme.py"], ["sdk_python", "guides"])
})

test("a test selects itself and the tests that import it, and a helper selects its users", () => {
  const file = "tests/cluster/test_tools.py"
  assertSelects(file, [`cluster ${file}`], ["split", "standbys", "rolling_upgrade"])
  assertSelects("tests/cache/test_cache.py", ["cache", "machine"], ["cluster"])
  assertSelects("tests/cluster/test_deleted.py", ["cluster"])
  assertSelects("tests/cluster/nodes.py", ["cluster", "split", "standbys", "stored_data"])
  assertSelects("tests/runtimes/workers.test.mjs", ["runtimes"])
})

test("a module of the command line belongs to its commands, and to those of its users", () => {
  assert.deepEqual(verbsOf(`${COMMANDS}/bucket/new.rs`, SMALL), ["bucket"])
  assert.deepEqual(verbsOf(`${COMMANDS}/backup.rs`, SMALL), ["backup", "restore-all", "bucket"])
  for (const file of ["commands/go_live.rs", "commands/new.rs", "commands.rs", "output.rs"]) {
    assert.equal(verbsOf(`crates/cli/src/${file}`, SMALL), undefined, file)
  }
})

test("a command selects the tests and steps that run it, also through a page", () => {
  assertSelects(`${COMMANDS}/ls.rs`, ["cache", "clippy"], ["cluster", "conformance", "torture"])
  assertSelects(`${COMMANDS}/backup.rs`, ["cluster tests/cluster/test_tools.py"], ["cache"])
  assertSelects(`${COMMANDS}/torture.rs`, ["torture", "cluster"], ["cache"])
})

test("the readers of a page and the modules of commands are found in the real checkout", () => {
  assert.ok(readersOf("docs/tutorial.md", SOURCES).includes("tests/docs/test_tutorial.py"))
  assert.deepEqual(verbsOf(`${COMMANDS}/whoami.rs`, SOURCES), ["whoami"])
})

test("the table of inputs names only steps and files that exist", () => {
  const files = execFileSync("git", ["ls-files"], { encoding: "utf8" }).split("\n")
  for (const [name, inputs] of Object.entries(INPUTS)) {
    assert.ok(namesOf(STEPS).includes(name), name)
    for (const input of inputs) {
      const matches = (file) => input.test?.(file) ?? file.startsWith(input)
      assert.ok(files.some(matches), `${name}: ${input}`)
    }
  }
})

test("a step of the group release is selected by its tests, and by what only it tests", () => {
  assertSelects("deploy/headwater-backup.service", ["engines", "packages"], ["acme"])
  assertSelects("examples/orders/page.ts", ["other_examples"], ["engines", "wallet"])
  assertSelects("tests/acme/test_new.py", ["acme"], ["proxies", "tls"])
  assertSelects("scripts/check-macos", ["macos"], ["acme"])
  assertSelects("crates/server/src/run.rs", ["cluster"], ["acme", "macos", "engines"])
})

test("the Rust tests and the scenarios run for the changed part", () => {
  assertSelects("crates/core/src/a.rs", [`unit crates/core/src/a.rs ${TIDY}`, "scenarios"])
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
  assert.deepEqual(tests("crates/core/tests/it/a.rs"), ["core"])
  assert.deepEqual(tests("--reader=crates/server/tests/it/metrics.rs"), ["server metrics::"])
  assert.deepEqual(tests("--reader=crates/server/tests/it/support.rs"), ["server"])
  assert.equal(tests("tests/unit/run.mjs").length, crates.length)
})

test("./test all runs each Rust test once, either in the group default or in the step unit", () => {
  const [{ run }] = STEPS.filter(({ name }) => name === "default_rust")
  const inDefault = run.match(/(?<=-p )\S+/g)
  const filters = testsBeyondDefault([...inDefault, "other"].map((name) => ({ name })))
  const whole = [...filters].filter(([, it]) => it?.includes("")).map(([name]) => name)
  assert.deepEqual([whole, filters.size], [["other"], inDefault.length + 1])
  for (const [name, args] of testsInDefault()) {
    for (const arg of args) assert.ok(filters.get(name).includes(arg.replace("--skip=", "")), arg)
  }
  // The group `default` lacks this feature, and `unit` finds its tests by the name of their module.
  for (const [file, text] of SOURCES) {
    if (file.endsWith(".rs")) assert.doesNotMatch(text, /feature = "otel"(?!.*\n.*mod otel;)/, file)
  }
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
