// Finds the changed files, and the steps that they affect.

import { execFileSync, spawnSync } from "node:child_process"
import { readFileSync, statSync } from "node:fs"
import { INPUTS, SHARED, UNLISTED } from "./inputs.mjs"
import { isTest, readersOf, verbsOf } from "./readers.mjs"
import { STEPS } from "./steps.mjs"

/**
 * @import { Input } from "./inputs.mjs"
 * @import { Sources } from "./readers.mjs"
 * @import { Step } from "./steps.mjs"
 *
 * @typedef {object} Causes
 * @property {string[]} files The changed files that the step reads.
 * @property {string[]} readers Those of its files that name a changed one.
 */

/** These name files and commands without using them, or are no text. */
const NO_SOURCE =
  /^(tests\/(runner|data|released\/data)|crates\/server\/console)\/|\/(golden|corpus)\/(?!.*\.rs$)|\.(json|lock)$/

/** @type {Record<string, RegExp>} The part of the tree on which each quick step gives a verdict. */
const QUICK_PARTS = {
  quick_rust: /^(crates|examples\/wallet|sdk\/rust)\//,
  quick_conformance: /^(crates\/|Cargo\.)/,
  quick_typescript: /^sdk\/typescript\//,
  quick_python: /^sdk\/python\//,
}

/** @param {string[]} args */
function git(...args) {
  return execFileSync("git", args, { encoding: "utf8", maxBuffer: Infinity })
}

/** @param {string} output */
const pathsIn = (output) => output.split("\0").filter(Boolean)

/** @param {string} name */
export function isCommit(name) {
  return spawnSync("git", ["rev-parse", "--verify", "--quiet", `${name}^{commit}`]).status === 0
}

/**
 * The files that differ from the last commit in common with `base`, also uncommitted and new ones.
 * @param {string} base
 */
export function changedFiles(base) {
  const common = git("merge-base", base, "HEAD").trim()
  return [
    ...pathsIn(git("diff", "-z", "--name-only", "--no-renames", common, "--")),
    ...pathsIn(git("ls-files", "-z", "--others", "--exclude-standard")),
  ]
}

/**
 * The files of the checkout, without the lines that are comments.
 * @returns {Sources}
 */
export function readSources() {
  const files = pathsIn(git("ls-files", "-z", "--cached", "--others", "--exclude-standard"))
  /** @param {string} file */
  const isSource = (file) =>
    !NO_SOURCE.test(file) && statSync(file, { throwIfNoEntry: false })?.isFile()
  /** @param {string} file */
  const textOf = (file) => readFileSync(file, "utf8").replace(/^ *(\/\/|# ).*/gm, "")
  return new Map(files.filter(isSource).map((file) => [file, textOf(file)]))
}

/**
 * The paths of tests, benchmarks and scripts in the commands of a step, up to a wildcard.
 * @param {Step} step
 */
const pathsOf = ({ run }) => `${run}`.match(/(?<![\w/])(tests|bench|scripts)\/[\w./-]+/g) ?? []

/** @param {string} path */
const folderOf = (path) => `${path.split("/", 2).join("/")}/`

/**
 * @param {string} file
 * @param {Input[]} inputs
 */
const isAmong = (file, inputs) =>
  inputs.some((input) => (typeof input === "string" ? file.startsWith(input) : input.test(file)))

const NAMED_TESTS = STEPS.flatMap(pathsOf).filter((path) => path.startsWith("tests/"))
const KNOWN = [UNLISTED, ...Object.values(INPUTS).flat(), ...NAMED_TESTS.map(folderOf)]

/** @param {string} file */
const isInDoubt = (file) => SHARED.test(file) || !isAmong(file, KNOWN)

/**
 * A test matters only to the steps that run it, unlike the helpers in its folder.
 * @param {string} file
 */
const isNamedTest = (file) => isTest(file) && isAmong(file, NAMED_TESTS)

/**
 * Whether the commands of a step name the file, or its folder.
 * @param {Step} step
 * @param {string} file
 */
function isOwn(step, file) {
  const paths = pathsOf(step)
  return isNamedTest(file) ? isAmong(file, paths) : paths.map(folderOf).includes(folderOf(file))
}

/**
 * @param {Step} step
 * @param {string} file
 */
function reads(step, file) {
  if (!(step.name in INPUTS) || isInDoubt(file) || isOwn(step, file)) return true
  return !isNamedTest(file) && isAmong(file, INPUTS[step.name])
}

/**
 * @param {Step} step
 * @param {string} file
 * @returns {boolean}
 */
function needsRead({ needs = [] }, file) {
  const needed = STEPS.filter(({ name }) => needs.includes(name))
  return needed.some((step) => reads(step, file) || needsRead(step, file))
}

/**
 * The steps that the changed files affect.
 * @param {Step[]} steps
 * @param {string[]} changed
 * @param {Sources} sources
 * @returns {Map<Step, Causes>}
 */
export function affectedSteps(steps, changed, sources) {
  const allReaders = [...new Set(changed.flatMap((file) => readersOf(file, sources)))]
  // A step that needs the binary does not run each of its commands.
  const commands = new Map(changed.map((file) => [file, verbsOf(file, sources)]))
  /** @type {(step: Step, file: string) => boolean} */
  const uses = (step, file) =>
    commands.get(file)?.some((verb) => `${step.run}`.includes(`BINARY" ${verb}`)) ??
    needsRead(step, file)
  /** @param {Step} step */
  const causesOf = (step) => {
    if (step.group === "quick") {
      return { files: changed.filter((file) => QUICK_PARTS[step.name].test(file)), readers: [] }
    }
    if (step.group === "release") {
      // These are too slow for each change, so the inputs of what they need do not select them.
      const listed = INPUTS[step.name] ?? []
      const files = changed.filter((file) => isOwn(step, file) || isAmong(file, listed))
      return { files, readers: [] }
    }
    return {
      files: changed.filter((file) => reads(step, file) || uses(step, file)),
      readers: allReaders.filter((file) => reads(step, file)),
    }
  }
  const affected = new Map(steps.map((step) => [step, causesOf(step)]))
  return new Map([...affected].filter(([, it]) => it.files.length + it.readers.length > 0))
}
