// The released versions of the package, built from the history of git.

import { execFileSync } from "node:child_process"
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs"
import { join } from "node:path"

const PACKAGE = join(import.meta.dirname, "..")
/** Below the package, so that the builds import its dependencies. */
const BUILDS = join(PACKAGE, ".cache/releases")

const listed = execFileSync("python3", [join(PACKAGE, "../../tests/released/releases.py")])
/** The first release has no package. */
const lines = String(listed).trim().split("\n").slice(1)
/** The commit of each version. */
export const COMMITS = Object.fromEntries(lines.map((line) => line.split(" ")))

function build(commit, folder) {
  mkdirSync(BUILDS, { recursive: true })
  const draft = mkdtempSync(join(BUILDS, "draft-"))
  const files = ["src", "package.json", "tsconfig.json"]
  const options = { cwd: PACKAGE, maxBuffer: 1 << 26 }
  const input = execFileSync("git", ["archive", commit, ...files], options)
  execFileSync("tar", ["-x"], { cwd: draft, input })
  execFileSync(join(PACKAGE, "node_modules/.bin/tsc"), ["--noCheck"], { cwd: draft })
  // The linter would check these.
  for (const name of ["src", "tsconfig.json"]) rmSync(join(draft, name), { recursive: true })
  try {
    renameSync(draft, folder)
  } catch (error) {
    // Another test file has built the same release meanwhile.
    if (!existsSync(folder)) throw error
    rmSync(draft, { recursive: true })
  }
}

/** The exports of these modules that a version has. `current` is today's. */
export async function packageOf(version, names = ["index", "ai"]) {
  const folder = version === "current" ? PACKAGE : join(BUILDS, COMMITS[version])
  if (!existsSync(folder)) build(COMMITS[version], folder)
  const files = names.map((name) => join(folder, `dist/${name}.js`))
  const modules = files.filter(existsSync).map((file) => import(file))
  return Object.assign({}, ...(await Promise.all(modules)))
}
