// A server with --auth, and Python processes in a folder that has the guide's files.

import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after } from "node:test"
import { startServer } from "../support/server.mjs"
import { PYTHON_FILES } from "./guide.mjs"

const { Headwater, RunStore } = await import("headwater-client")
const here = import.meta.dirname
const cwd = mkdtempSync(join(tmpdir(), "headwater-agents-"))
const children = []
for (const [name, code] of Object.entries(PYTHON_FILES)) writeFileSync(join(cwd, name), code)

process.env.HEADWATER_ROOT_KEY = randomUUID()
export const server = await startServer(process.env.HEADWATER_BINARY, [
  "serve",
  "--auth",
  "--bucket",
  "demo",
])
const { keys } = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
const { token } = await keys.create({ scopes: ["demo:read,create,append,delete"] })
export const bucket = new Headwater(server.url, token).bucket("demo")
export const runs = new RunStore(bucket)

after(async () => {
  for (const child of children) child.kill("SIGKILL")
  await server.stop()
  rmSync(cwd, { recursive: true })
})

/** The process inherits no variable, so none can turn on a framework's tracing. */
export function python(module, ...args) {
  const env = {
    PYTHONPATH: `${here}:${here}/../../sdk/python/src`,
    STREAM_URL: server.url,
    STREAM_KEY: token,
  }
  const child = spawn(`${here}/.venv/bin/python`, ["-m", module, ...args], { cwd, env })
  child.stderr.pipe(process.stderr)
  children.push(child)
  return child
}

export const hasFile = (name) => existsSync(join(cwd, name))
export const finishTool = (order) => writeFileSync(join(cwd, `${order}.finish`), "")
