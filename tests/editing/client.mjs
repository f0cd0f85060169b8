// The TypeScript client of this repository, built from its present source.

import { execFileSync } from "node:child_process"
import { existsSync } from "node:fs"

const cwd = new URL("../../sdk/typescript/", import.meta.url)
const npm = (...args) => execFileSync("npm", ["--silent", ...args], { cwd, stdio: "inherit" })

if (!existsSync(new URL("node_modules", cwd))) npm("ci", "--ignore-scripts", "--no-audit")
npm("run", "prepare")

export const { Headwater } = await import(new URL("dist/index.js", cwd))
export const { syncLoroDoc } = await import(new URL("dist/loro.js", cwd))
