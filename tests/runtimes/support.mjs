import { existsSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { delimiter, join } from "node:path"
import { build } from "esbuild"
import { openProxy, refuse } from "../../sdk/scenarios/tests/proxy.mjs"

export const HERE = import.meta.dirname

export function temporaryFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), "headwater-runtime-"))
  t.after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 10 }))
  return folder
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
