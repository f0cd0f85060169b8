// usage: node tests/unit/run.mjs [FLAGS OF CARGO TEST] [SELECTION] [-- CHANGE...]
//
// Runs the test binaries of `cargo test`, but several at a time. Many tests wait, so that one
// binary alone leaves the cores idle for half of its time. With changes, it runs only the tests
// that these affect. With the selection `--own`, it builds and runs only those of the changed
// crates. `--default` selects the tests of `./test`, and `--beyond-default` all others.

import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { statSync } from "node:fs"
import { availableParallelism } from "node:os"
import { basename, dirname, relative } from "node:path"
import { affectedTests, ownTests, testsBeyondDefault, testsInDefault } from "./affected.mjs"

// In `./test all`, other steps run beside them.
const BINARIES_AT_ONCE = process.argv.includes("--release") ? 2 : 3
const THREADS_MIN = 4

const SELECTIONS = {
  "--own": ownJobs,
  "--default": (crates) => filtered(build(flags), crates, testsInDefault()),
  "--beyond-default": (crates) => filtered(build(flags), crates, testsBeyondDefault(crates)),
}

const selection = process.argv.find((word) => Object.hasOwn(SELECTIONS, word))
const words = process.argv.slice(2).filter((word) => word !== selection)
const flags = words.includes("--") ? words.slice(0, words.indexOf("--")) : words
const changes = words.slice(flags.length + 1)
const env = {
  RUST_TEST_THREADS: `${Math.max(availableParallelism(), THREADS_MIN)}`,
  ...process.env,
  // The servers reach only loopback, and would parse the machine's certificates at each start.
  SSL_CERT_DIR: undefined,
  SSL_CERT_FILE: undefined,
}

function cargo(...args) {
  const options = { encoding: "utf8", maxBuffer: Infinity, stdio: ["ignore", "pipe", "inherit"] }
  return execFileSync("cargo", args, options).trim().split("\n").map(JSON.parse)
}

/** Builds the test binaries. The large integration tests come first, since they take longest. */
function build(flags) {
  const messages = cargo("test", ...flags, "--no-run", "--message-format=json-render-diagnostics")
  const weight = (it) => (it.target.kind[0] === "test" ? statSync(it.executable).size : 0)
  return messages
    .filter((it) => it.executable && it.profile.test)
    .sort((a, b) => weight(b) - weight(a))
    .map(({ executable, manifest_path, target }) => {
      const cwd = dirname(manifest_path)
      const name = `${basename(cwd)}: ${target.name}`
      return { name, program: executable, args: [], cwd, isUnit: target.kind[0] !== "test" }
    })
}

function workspaceCrates() {
  const [{ packages }] = cargo("metadata", "--no-deps", "--format-version=1")
  return packages.map(({ name, manifest_path, dependencies }) => ({
    name,
    folder: relative(".", dirname(manifest_path)),
    dependencies: dependencies.map((it) => it.name),
  }))
}

/** Keeps the jobs whose crates have filters, and gives them these. */
function filtered(jobs, crates, filters) {
  return jobs.flatMap((job) => {
    const args = filters.get(crates.find((it) => it.folder === relative(".", job.cwd)).name)
    return args ? [{ ...job, args: args.includes("") ? [] : args }] : []
  })
}

function affectedJobs(crates) {
  return changes.length > 0
    ? filtered(build(flags), crates, affectedTests(crates, changes))
    : build(flags)
}

function ownJobs(crates) {
  if (changes.length === 0) return build(flags)
  const filters = ownTests(crates, changes)
  // With the crate of the binary, all dependencies have the same features as in the workspace.
  const packages = ["headwater", ...filters.keys()].map((name) => `--package=${name}`)
  const others = flags.filter((flag) => flag !== "--workspace")
  const jobs = filtered(build([...others, ...packages]), crates, filters)
  return jobs.map((job) => (job.isUnit ? { ...job, args: [] } : job))
}

/**
 * Prints the output of a job when it has ended, so that it is not mixed with that of others.
 * Returns the lines that name its failures.
 */
async function run({ name, program, args, cwd }) {
  const child = spawn(program, args, { cwd, env, stdio: ["ignore", "pipe", "pipe"] })
  const output = []
  for (const pipe of [child.stdout, child.stderr]) pipe.on("data", (data) => output.push(data))
  const [code] = await once(child, "close")
  const text = Buffer.concat(output).toString()
  console.log(`--- ${name}\n${text}`)
  return code === 0 ? [] : [`FAILED ${name}`, ...(text.match(/^test .* FAILED$/gm) ?? [])]
}

const jobs = (SELECTIONS[selection] ?? affectedJobs)(workspaceCrates())
if (jobs.length === 0) throw new Error("cargo has built no test binary")
const failed = []
const queue = jobs.values()
await Promise.all(
  Array.from({ length: BINARIES_AT_ONCE }, async () => {
    for (const job of queue) failed.push(...(await run(job)))
  }),
)
for (const line of failed) console.log(line)
process.exitCode = failed.length === 0 ? 0 : 1
