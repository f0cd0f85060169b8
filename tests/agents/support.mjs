// A server with --auth, and Python processes in a folder that has the guide's files.
// With STORE_URL, `server` is the standby of a cluster, whose owner a test can kill.

import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs"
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
const { HEADWATER_BINARY, STORE_URL } = process.env
const args = ["serve", "--auth", "--bucket", "demo"]
if (STORE_URL) args.push("--durable-in", STORE_URL)
const owners = STORE_URL ? [await startServer(HEADWATER_BINARY, args)] : []
export const killOwner = () => owners.pop()?.kill()
export const server = await startServer(HEADWATER_BINARY, args)
const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
await root.bucket("plain").create()
const scopes = ["demo", "plain"].map((id) => `${id}:read,create,append,delete,snapshot,subscribe`)
const { token } = await root.keys.create({ scopes })
export const client = new Headwater(server.url, token)
export const bucket = client.bucket("demo")
export const runs = new RunStore(bucket)

after(async () => {
  for (const child of children) child.kill("SIGKILL")
  await server.stop()
  await killOwner()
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

/** Starts the guide's backend, which is both a web server and a worker. */
export async function startBackend() {
  const options = ["--port", "0", "--no-access-log", "--timeout-keep-alive", "600"]
  const child = python("uvicorn", "backend:app", ...options)
  const url = await new Promise((resolve, reject) => {
    let log = ""
    child.stderr.on("data", (chunk) => {
      log += chunk
      const ready = /running on (\S+) /.exec(log)
      if (ready) resolve(ready[1])
    })
    child.on("exit", () => reject(new Error(log)))
  })
  const hold = join(cwd, `hold-${child.pid}`)
  const prefix = `held-${child.pid}-`
  return {
    child,
    url,
    /** Holds up the questions that match a pattern, and lets all others go on: see gate.py. */
    hold(pattern) {
      writeFileSync(`${hold}.new`, pattern)
      renameSync(`${hold}.new`, hold)
    },
    release: () => rmSync(hold, { force: true }),
    held: () =>
      readdirSync(cwd)
        .filter((name) => name.startsWith(prefix))
        .map((name) => name.slice(prefix.length)),
  }
}

/** The steps that the agents have begun, in their order. */
export const steps = () =>
  readFileSync(join(cwd, "steps.log"), "utf8")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))

export const hasFile = (name) => existsSync(join(cwd, name))
export const finishTool = (order) => writeFileSync(join(cwd, `${order}.finish`), "")
