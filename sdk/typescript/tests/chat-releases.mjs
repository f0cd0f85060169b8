// The chat layer of released versions, built from the history of git.

import { execFileSync } from "node:child_process"
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs"
import { join } from "node:path"

const COMMITS = { "0.2.0": "2c10673", "0.3.0": "1aee3da" }
const PACKAGE = join(import.meta.dirname, "..")
/** Below the package, so that the builds import its dependencies. */
const BUILDS = join(PACKAGE, ".cache/chat-releases")

function build(commit, folder) {
  mkdirSync(BUILDS, { recursive: true })
  const draft = mkdtempSync(join(BUILDS, "draft-"))
  const files = ["src", "package.json", "tsconfig.json"]
  const options = { cwd: PACKAGE, maxBuffer: 1 << 26 }
  const input = execFileSync("git", ["archive", commit, ...files], options)
  execFileSync("tar", ["-x"], { cwd: draft, input })
  execFileSync(join(PACKAGE, "node_modules/.bin/tsc"), ["--noCheck"], { cwd: draft })
  try {
    renameSync(draft, folder)
  } catch (error) {
    // Another test file has built the same release meanwhile.
    if (!existsSync(folder)) throw error
    rmSync(draft, { recursive: true })
  }
}

/** The exports of `headwater-client` and `headwater-client/ai` in a version, or in `current`. */
export async function packageOf(version) {
  const folder = version === "current" ? PACKAGE : join(BUILDS, COMMITS[version])
  if (!existsSync(folder)) build(COMMITS[version], folder)
  const modules = ["index.js", "ai.js"].map((name) => import(join(folder, "dist", name)))
  return Object.assign({}, ...(await Promise.all(modules)))
}
