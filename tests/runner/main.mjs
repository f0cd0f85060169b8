// The command line of `./test`: chooses steps, runs them, and reports.

import { existsSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { affectedSteps, changedFiles, isCommit, readSources } from "./changes.mjs"
import { environment } from "./environment.mjs"
import { execute } from "./execute.mjs"
import { plan, schedule } from "./plan.mjs"
import { progressLine, report, startLine, statusLine } from "./report.mjs"
import { ALL, DEFAULT, QUICK, STEPS, THOROUGH } from "./steps.mjs"

/**
 * @import { Causes } from "./changes.mjs"
 * @import { Mode } from "./environment.mjs"
 * @import { Job } from "./plan.mjs"
 * @import { Result } from "./report.mjs"
 * @import { Step } from "./steps.mjs"
 *
 * @typedef {{ steps: Step[], mode: Mode, causes?: Map<string, Causes> }} Choice
 */

const USAGE = `usage:
  ./test                   the group \`default\`, on the quick start's build; needs Rust, a C compiler and Node
  ./test quick [COMMIT]    a first verdict on the difference to main, or to COMMIT, in three minutes
  ./test changed [COMMIT]  each step that reads a file of this difference
  ./test NAME...           these steps or groups, and what they need
  ./test all               each test outside the group \`release\`, on the release build

  --release                use the release build, as \`all\` does; naming the step \`build\` does too
  --without=NAME           leave out this step or group, unless another step needs it
  --plan                   list the steps that would run

Named steps, \`quick\` and \`changed\` use HEADWATER_BINARY, or else the incremental debug build.
The times below are processor time on a Xeon at 2 GHz: with the release build, except in \`default\`.`

const DEFAULT_INTRODUCTION = `Running the public conformance suite, and the tests of the core, the server and the command line.
After the quick start, that takes about 4 minutes on two cores of an AMD EPYC.
`

const PROGRESS_MS = 60_000
const FLAGS = ["--release", "--plan", "--help", "-h"]
const WITHOUT = "--without="

/**
 * @param {string} message
 * @returns {never}
 */
function refuse(message) {
  console.error(`error: ${message}`)
  process.exit(2)
}

function help() {
  const width = Math.max(...STEPS.map(({ name }) => name.length))
  const groups = [...new Set(STEPS.map(({ group }) => group))].map((group) => {
    const steps = STEPS.filter((step) => step.group === group)
    const rows = steps.map(
      ({ name, seconds, purpose }) =>
        `  ${name.padEnd(width)} ${String(seconds).padStart(4)} s  ${purpose}`,
    )
    return [`${group}:`, ...rows].join("\n")
  })
  return [USAGE, ...groups].join("\n\n")
}

/** @param {string} name */
function stepsNamed(name) {
  const steps = STEPS.filter((step) => step.name === name || step.group === name)
  return steps.length > 0 ? steps : refuse(`no step or group '${name}'; ./test --help lists them`)
}

function givenBinary() {
  const path = process.env.HEADWATER_BINARY
  if (!path) return undefined
  return existsSync(path) ? resolve(path) : refuse(`HEADWATER_BINARY names no file: ${path}`)
}

/** @param {Causes} causes */
function explain({ files, readers }) {
  const [first, ...others] = [...files, ...readers.map((file) => `its reader ${file}`)]
  return others.length > 0 ? `${first}, and ${others.length} more` : first
}

/**
 * Prints why each step is chosen.
 * @param {Step[]} candidates
 * @param {string[]} bases The first of these that exists counts.
 */
function chooseChanged(candidates, bases) {
  const base = bases.find(isCommit) ?? refuse(`git knows no commit ${bases.join(" or ")}`)
  const affected = [...affectedSteps(candidates, changedFiles(base), readSources())]
  const steps = affected.map(([step]) => step)
  console.log(`The difference to ${base} selects ${steps.length} steps, or parts of them.`)
  for (const [{ name }, causes] of affected) console.log(`  ${name}: ${explain(causes)}`)
  console.log()
  return {
    steps,
    causes: new Map(affected.map(([{ name }, causes]) => [name, causes])),
  }
}

/**
 * @param {string[]} names
 * @param {boolean} isRelease
 * @returns {Choice}
 */
function choose(names, isRelease) {
  const [first, ...rest] = names
  if (first === undefined) {
    // This command installs only into the checkout.
    process.env.npm_config_cache = resolve(".cache/npm")
    const mode = { isRelease, isQuick: true, isIncremental: false }
    return { steps: DEFAULT, mode }
  }
  if (first === "all") {
    const mode = { isRelease: true, isQuick: true, isIncremental: false, hasDefault: true }
    return { steps: [...DEFAULT, ...ALL, ...rest.flatMap(stepsNamed)], mode }
  }
  const mode = { isRelease, isQuick: false, isIncremental: !isRelease, binary: givenBinary() }
  if (first !== "changed" && first !== "quick") return { steps: names.flatMap(stepsNamed), mode }
  if (rest.length > 1) refuse(`\`${first}\` takes at most one commit`)
  const bases = rest.length > 0 ? rest : ["origin/main", "main"]
  const choice = chooseChanged(first === "quick" ? QUICK : THOROUGH, bases)
  return { ...choice, mode: { ...mode, isQuick: true } }
}

/**
 * The arguments with which a job runs only its affected part.
 * @param {Job} job
 * @param {Choice} choice
 */
function argumentsOf({ name, narrow }, { causes }) {
  const own = causes?.get(name)
  return own && narrow ? [...new Set(narrow(own))] : []
}

/**
 * @param {Job[]} jobs
 * @param {Choice} choice
 */
async function runAll(jobs, choice) {
  const interruption = new AbortController()
  const { signal } = interruption
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => interruption.abort())
  // The reader of the output has ended.
  process.stdout.on("error", () => interruption.abort())
  const folder = mkdtempSync(join(tmpdir(), "headwater-test-"))
  process.on("exit", () => rmSync(folder, { recursive: true, force: true }))

  /** @type {Result[]} */
  const results = []
  /** @type {Map<string, number>} When each running step has begun. */
  const running = new Map()
  const progress = setInterval(() => console.log(progressLine(running, Date.now())), PROGRESS_MS)
  /** @type {Parameters<typeof schedule>[1]} */
  const run = async (job, isOnly) => {
    console.log(startLine(job))
    running.set(job.name, Date.now())
    const env = environment(choice.mode, job.isOptimised)
    const args = argumentsOf(job, choice)
    const follow = isOnly ? process.stdout.write.bind(process.stdout) : undefined
    const result = await execute(job, { folder, env, args, signal, follow })
    console.log(`${isOnly ? "" : `=== ${job.name}\n${result.output}`}${statusLine(result)}\n`)
    running.delete(job.name)
    results.push(result)
    return !result.failure
  }
  await schedule(jobs, run, signal)
  clearInterval(progress)
  return results
}

const words = process.argv.slice(2)
const names = words.filter((word) => !FLAGS.includes(word) && !word.startsWith(WITHOUT))
if (words.includes("--help") || words.includes("-h")) {
  console.log(help())
} else {
  const choice = choose(names, words.includes("--release") || names.includes("build"))
  const { isRelease, binary } = choice.mode
  const omitted = words
    .filter((word) => word.startsWith(WITHOUT))
    .flatMap((word) => stepsNamed(word.slice(WITHOUT.length)))
  const steps = choice.steps.filter((step) => !omitted.includes(step))
  const jobs = plan(STEPS, steps, { isRelease, hasBinary: binary !== undefined })
  if (words.includes("--plan")) {
    for (const job of jobs) console.log([job.name, ...argumentsOf(job, choice)].join(" "))
  } else if (jobs.length > 0) {
    const isDefault = names.length === 0
    if (isDefault) console.log(DEFAULT_INTRODUCTION)
    const results = await runAll(jobs, choice)
    const { hasPassed, text } = report({
      results,
      notRun: jobs.map((job) => job.name).filter((name) => !results.some((it) => it.name === name)),
      seconds: performance.now() / 1000,
      isCI: Boolean(process.env.CI),
      isLinux: process.platform === "linux",
      countsTests: isDefault,
    })
    console.log(text)
    process.exitCode = hasPassed ? 0 : 1
  }
}
