import { existsSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { delimiter, join } from "node:path"
import { build } from "esbuild"
import { openProxy, refuse } from "../../sdk/scenarios/tests/proxy.mjs"

export const HERE = import.meta.dirname
// The packages `bun` and `deno` would need their install scripts.
const BUN_ARCH = process.arch === "arm64" ? "aarch64" : process.arch
export const BUN = join(HERE, `node_modules/@oven/bun-linux-${BUN_ARCH}/bin/bun`)
export const DENO = join(HERE, `node_modules/@deno/linux-${process.arch}-glibc/deno`)

export function temporaryFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), "headwater-runtime-"))
  t.after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 10 }))
  return folder
}

/** The environment of a runtime that neither looks for updates nor writes to the user's home. */
export function environment(t) {
  return { ...process.env, DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1", HOME: temporaryFolder(t) }
}

/** The proxy of the scenario. It answers a POST below `/301`, for example, with that status. */
export async function openFront(t, url) {
  const front = await openProxy(t, url)
  front.rule = ({ line }) => {
    const [, status, location] = /^POST \/(\d{3})(\/.*)/.exec(line) ?? []
    return status && refuse(Number(status), { location, "access-control-allow-origin": "*" })
  }
  return front
}

/** One module with all that `source` imports from this folder and its packages. */
export async function bundle(source, options = {}) {
  const stdin = { contents: source, resolveDir: HERE }
  const built = await build({ stdin, bundle: true, format: "esm", write: false, ...options })
  return built.outputFiles[0].text
}

/** The options of a test that is skipped unless `program`, a path or a name, is installed. */
export function needs(program) {
  const onPath = process.env.PATH.split(delimiter).map((folder) => join(folder, program))
  return { skip: ![program, ...onPath].some(existsSync) && `${program} is not installed` }
}
