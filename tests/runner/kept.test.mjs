// The kept build of `.ci/run` and the lints in that build, on a small workspace with the real Cargo.

import assert from "node:assert/strict"
import { execFileSync, spawnSync } from "node:child_process"
import { cpSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { after, test } from "node:test"
import { LINTS } from "./environment.mjs"
import { STEPS } from "./steps.mjs"

const COPIED = [".ci", ".gitignore", "rust-toolchain.toml", "tests/unit"]
const MANIFEST = '[package]\nname = "small"\nedition = "2024"\n[lints.clippy]\npedantic = "warn"\n'
const WORKSPACE = `--release ${LINTS.join(" ")}`
const RUN = `cargo run ${WORKSPACE}`
const CLIPPY = STEPS.find(({ name }) => name === "clippy").run.replace("$WORKSPACE", WORKSPACE)
const PRINTS_ONE = { "src/main.rs": 'fn main() { println!("1"); }' }

const folder = mkdtempSync(join(tmpdir(), "kept-"))
after(() => rmSync(folder, { recursive: true }))

/** Runs a command as CI does, from a new repository whose files are older than any build. */
function inNewClone(command, committed, uncommitted = {}) {
  const cwd = mkdtempSync(join(folder, "clone-"))
  const write = (files) => {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true })
      writeFileSync(join(cwd, name), text)
      utimesSync(join(cwd, name), 1, 1)
    }
  }
  const settings = ["user.name=a", "user.email=a@example.com", "commit.gpgsign=false"]
  const git = (...args) =>
    execFileSync("git", [...settings.flatMap((it) => ["-c", it]), ...args], { cwd })
  for (const name of COPIED) cpSync(name, join(cwd, name), { recursive: true })
  write({ "Cargo.toml": MANIFEST, "clippy.toml": "", ...committed })
  git("init", "-qb", "main")
  git("add", ".")
  git("commit", "-qm", "A change")
  write(uncommitted)
  const env = { ...process.env, CI_CACHE: join(folder, "cache") }
  const words = ["bash", "-eo", "pipefail", "-c", `{ ${command}; } 2>&1`]
  const done = spawnSync(".ci/in-kept-checkout", words, { cwd, env, encoding: "utf8" })
  return { hasPassed: done.status === 0, output: done.stdout + done.stderr }
}

test("a build is reused only for the same source", () => {
  const two = { "src/main.rs": 'fn main() { println!("22"); }' }
  assert.match(inNewClone(RUN, PRINTS_ONE).output, /\n1\n$/)
  assert.match(inNewClone(RUN, PRINTS_ONE).output, /^Reusing (?![\s\S]*Compiling)[\s\S]*\n1\n$/)
  assert.match(inNewClone(RUN, two).output, /\n22\n$/)
  assert.match(inNewClone(RUN, two, PRINTS_ONE).output, /\n1\n$/)
  assert.match(inNewClone(RUN, two).output, /\n22\n$/)
})

test("no program or file of an earlier run stays", () => {
  assert.ok(inNewClone(`${RUN}; touch left`, PRINTS_ONE, { new: "" }).hasPassed)
  const isClean = "[ ! -e target/release/small ] && [ ! -e left ] && [ ! -e new ]"
  assert.ok(inNewClone(isClean, PRINTS_ONE).hasPassed)
})

test("a clock that was set back, and a changed installer, discard the kept files", () => {
  inNewClone("touch -d tomorrow target/tmp/future", PRINTS_ONE)
  assert.match(inNewClone("true", PRINTS_ONE).output, /^Starting from nothing/)
  assert.match(inNewClone("true", { "a/install": "" }).output, /^Starting from nothing/)
})

test("a lint fails the step clippy: in optimised code, in a test, and in a kept build", () => {
  const add = "pub fn add(a: u8, b: u8) -> u8 { a + b }"
  const clean = { "src/lib.rs": `#[cfg(not(test))] #[must_use] ${add}` }
  const cases = [
    [{ ...clean, "clippy.toml": "too-many-arguments-threshold = 1" }, /too many arguments/],
    [{ "src/lib.rs": `#[cfg(not(test))] ${add}` }, /must_use/],
    [{ ...clean, "tests/a.rs": "#[test] fn a() { drop(vec![1].len() as u8); }" }, /truncate/],
  ]
  assert.ok(inNewClone(CLIPPY, clean).hasPassed)
  for (const [files, lint] of cases.flatMap((it) => [it, it])) {
    const { hasPassed, output } = inNewClone(CLIPPY, files)
    assert.match(output, lint)
    assert.equal(hasPassed, false)
  }
})
