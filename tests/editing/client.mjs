// The TypeScript client of this repository, built from its present source.

import { execFileSync } from "node:child_process"

const cwd = new URL("../../sdk/typescript/", import.meta.url)
execFileSync("./build", { cwd, stdio: "inherit" })

export const { Headwater } = await import(new URL("dist/index.js", cwd))
export const { syncLoroDoc } = await import(new URL("dist/loro.js", cwd))
