// Finds the changed files, and the steps that they affect.

import { execFileSync, spawnSync } from "node:child_process"
import { existsSync } from "node:fs"
import { dirname, join } from "node:path"

/** @import { Cause, Pattern, Step } from "./steps.mjs" */

const MANIFESTS = ["Cargo.toml", "package.json", "pyproject.toml"]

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
 * The files that have the path of a page in quotes, as the tests do that read it.
 * @param {string} page
 */
export function readersOf(page) {
  if (!page.endsWith(".md")) return []
  const quoted = `["'][./]*${page.replace(/[^\w/-]/g, "[$&]")}["']`
  const excluded = [":!*.md", ":!tests/runner"]
  const args = ["grep", "-z", "-l", "--untracked", "-E", quoted, "--", ...excluded]
  const files = pathsIn(spawnSync("git", args, { encoding: "utf8" }).stdout)
  return files.filter((file) => !hasOwn(dirname(file), page))
}

/**
 * Whether a folder belongs to a package that has such a page itself, such as a README.
 * @param {string} folder
 * @param {string} page
 * @returns {boolean}
 */
function hasOwn(folder, page) {
  if (folder === ".") return false
  const has = (/** @type {string} */ name) => existsSync(join(folder, name))
  return (has(page) && MANIFESTS.some(has)) || hasOwn(dirname(folder), page)
}

/**
 * @param {Pattern[] | undefined} patterns
 * @param {string} path
 */
export function matches(patterns, path) {
  return (patterns ?? []).some((it) => (it instanceof RegExp ? it.test(path) : path.startsWith(it)))
}

/**
 * The changed files that no step tests. Such a file could affect any step.
 * @param {Step[]} steps
 * @param {string[]} files
 */
export function unknownFiles(steps, files) {
  return files.filter((file) => !steps.some((step) => matches(step.paths, file)))
}

/**
 * The steps that the changed files affect, each with its causes.
 * @param {Step[]} steps
 * @param {string[]} files
 * @param {(page: string) => string[]} findReaders
 * @returns {Map<Step, Cause[]>}
 */
export function affectedSteps(steps, files, findReaders) {
  /** @type {Cause[]} */
  const causes = files.flatMap((path) => [
    { path },
    ...findReaders(path).map((reader) => ({ path, reader })),
  ])
  const affected = new Map()
  for (const step of steps.filter(({ group }) => group !== "preparation")) {
    const own = causes.filter(({ path, reader }) =>
      reader ? readsFor(step, reader) : selects(path, step, steps),
    )
    if (own.length > 0) affected.set(step, own)
  }
  return affected
}

/**
 * A step depends on its own files, and on those of the binary, packages and installations that it
 * needs. A step of the group `release` is too slow to run for each of the latter.
 * @param {string} path
 * @param {Step} step
 * @param {Step[]} steps
 */
function selects(path, step, steps) {
  if (matches(step.paths, path) || matches(step.lints, path)) return true
  if (step.group === "release" || matches(step.except, path)) return false
  return steps.some((needed) => step.needs?.includes(needed.name) && matches(needed.paths, path))
}

/**
 * Whether a step runs this reader of a page. Only `unit` runs the tests within Rust sources.
 * @param {Step} step
 * @param {string} reader
 */
function readsFor(step, reader) {
  return reader.endsWith(".rs") ? step.name === "unit" : matches(step.paths, reader)
}
