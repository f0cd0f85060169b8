// Finds the changed files, and the steps that they affect.

import { execFileSync, spawnSync } from "node:child_process"

/** @import { Step } from "./steps.mjs" */

/**
 * The groups that read nothing in a top-level folder. A change selects all other groups, so a
 * folder or group that is missing here costs time, but skips no test.
 * @type {Map<string, string[]>}
 */
export const UNAFFECTED = new Map([
  ["bench", ["replication", "compatibility", "integrations"]],
  ["console", ["timing", "sdk", "replication", "rust"]],
  ["deploy", ["timing", "sdk", "applications"]],
  ["docs", ["timing"]],
  ["examples", ["timing"]],
  ["fuzz", ["timing", "sdk", "applications", "replication", "integrations"]],
])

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
 * The steps that the changed files affect, each with the files that select it.
 * @param {Step[]} steps
 * @param {string[]} files
 * @returns {Map<Step, string[]>}
 */
export function affectedSteps(steps, files) {
  const affected = new Map()
  for (const step of steps) {
    const own = files.filter((file) => selects(file, step))
    if (own.length > 0) affected.set(step, own)
  }
  return affected
}

/**
 * @param {string} file
 * @param {Step} step
 */
function selects(file, { name, group, run }) {
  const [folder, entry] = file.split("/")
  if (group === "quick") return QUICK_PARTS[name].test(file)
  if (group !== "release") return !UNAFFECTED.get(folder)?.includes(group)
  // These are too slow for each change, so only their own tests and scripts select them.
  return ["tests", "scripts"].includes(folder) && `${run}`.includes(`${folder}/${entry}`)
}
