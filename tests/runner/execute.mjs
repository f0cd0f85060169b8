// Runs one step as a process, and prints its output.

import { spawn } from "node:child_process"
import { once } from "node:events"
import { closeSync, existsSync, openSync, readFileSync } from "node:fs"
import { join } from "node:path"

/**
 * @import { Job } from "./plan.mjs"
 * @import { Result } from "./report.mjs"
 */

/**
 * @typedef {object} Options
 * @property {string} folder Where the step's log is kept.
 * @property {NodeJS.ProcessEnv} env
 * @property {string[]} args
 * @property {AbortSignal} signal Ends the step.
 * @property {(output: Buffer) => void} [follow] Gets the output while the step runs.
 */

const FOLLOW_MS = 200
const STEP = join(import.meta.dirname, "step")

/**
 * The Bash commands of a job.
 * @param {Job} job
 * @param {NodeJS.ProcessEnv} env
 */
export function commandsOf({ programs = [], run }, env) {
  // The default of macOS is 256 open files.
  const limit = process.platform === "darwin" ? ["ulimit -Sn 10240"] : []
  const lines = [...limit, `need ${programs.join(" ")}`, run].flat()
  return lines.join("\n").replaceAll("$WORKSPACE", () => env.TEST_CARGO_FLAGS ?? "")
}

/**
 * The command that lowers the priority of a job.
 * @param {Job} job
 */
function priorityOf({ load, group }) {
  // Beside other programs, a low priority gets almost no time, and `./test` would not end.
  if (group === "default") return []
  return load === "background" ? ["nice", "-n", "19"] : []
}

/**
 * The second line of `times` has the user and the system time of children, such as 1m2.345s.
 * @param {string} file
 */
function processorSeconds(file) {
  const children = existsSync(file) ? (readFileSync(file, "utf8").split("\n")[1] ?? "") : ""
  const times = [...children.matchAll(/(\d+)m(\d+)[.,](\d+)s/g)]
  return times.reduce((sum, [, min, s, part]) => sum + 60 * Number(min) + Number(`${s}.${part}`), 0)
}

/**
 * @param {Job} job
 * @param {Options} options
 * @returns {Promise<Result>}
 */
export async function execute(job, { folder, env, args, signal, follow }) {
  const began = performance.now()
  const log = join(folder, `${job.name}.log`)
  const times = join(folder, `${job.name}.times`)
  // A pipe would stay open for as long as a process that a test has left behind.
  const writer = openSync(log, "a")
  const reader = openSync(log, "r")
  const [program, ...words] = [...priorityOf(job), STEP, times, commandsOf(job, env), ...args]
  const child = spawn(program, words, { env, stdio: ["ignore", writer, writer] })

  const interrupt = () => child.kill()
  const showNew = () => follow?.(readFileSync(reader))
  const timer = setInterval(showNew, FOLLOW_MS)
  signal.addEventListener("abort", interrupt)
  const [code, endedBy] = await once(child, "exit")
  signal.removeEventListener("abort", interrupt)
  clearInterval(timer)
  showNew()
  closeSync(writer)
  closeSync(reader)

  return {
    name: job.name,
    failure: failureOf(code ?? endedBy, signal),
    seconds: (performance.now() - began) / 1000,
    processorSeconds: processorSeconds(times),
    output: readFileSync(log, "utf8"),
  }
}

/**
 * @param {number | string} code
 * @param {AbortSignal} signal
 */
function failureOf(code, signal) {
  if (code === 0) return undefined
  return signal.aborted ? "interrupted" : `exit code ${code}`
}
