// The lines that a run prints about its steps, and whether it has passed. Does no I/O.

/** @import { Step } from "./steps.mjs" */

/**
 * @typedef {object} Result
 * @property {string} name
 * @property {string} [failure] Why the step has failed, if it has.
 * @property {number} seconds
 * @property {number} processorSeconds Of all processes that the step has waited for.
 * @property {string} output
 *
 * @typedef {object} Run
 * @property {Result[]} results
 * @property {string[]} notRun
 * @property {number} seconds
 * @property {boolean} isCI
 * @property {boolean} isLinux
 * @property {boolean} countsTests Whether all steps report their tests as `PASSED_TESTS` expects.
 */

/** How our scripts and pytest, unittest and Node report a skip. */
const SKIP =
  /^(\*\*\* |SUB)?SKIPPED|(^|\.\.\. )skipped .|^OK \(.*skipped=|^[#ℹ] (skipped|todo) [1-9]/
/** The Rust tests that are ignored on systems other than Linux. Nothing can be installed for them. */
const NEEDS_LINUX = /\.\.\. ignored, needs (\/|the address|Linux)/
/** The last line of a Rust test binary, and of the conformance suite for one surface. */
const PASSED_TESTS = /^(?:test result: ok\.|\w+:) (\d+) passed[;,]/gm
const FAILURE_LINES = 40

/** @param {Step} step */
export function startLine({ name, purpose, seconds }) {
  return `started ${name} (usually CPU ${seconds} s): ${purpose}`
}

/**
 * @param {Map<string, number>} running When each running step has begun.
 * @param {number} now
 */
export function progressLine(running, now) {
  const steps = [...running].map(
    ([name, began]) => `${name} (${Math.round((now - began) / 1000)} s)`,
  )
  return `still running: ${steps.join(", ")}`
}

/** @param {Pick<Result, "seconds" | "processorSeconds">} result */
function took({ seconds, processorSeconds }) {
  return `${Math.round(seconds)} s (CPU ${Math.round(processorSeconds)} s)`
}

/** @param {Result} result */
export function statusLine(result) {
  const { name, failure } = result
  if (!failure) return `=== ${name} ok, ${took(result)}`
  return `=== ${name} FAILED after ${took(result)}: ${failure}`
}

/** @param {Result} result */
function skipsOf({ name, output }) {
  const lines = output.split("\n").filter((line) => SKIP.test(line) || NEEDS_LINUX.test(line))
  return lines.map((line) => `${name}: ${line}`)
}

/**
 * Other steps may have printed thousands of lines since.
 * @param {Result} result
 */
function endOf({ name, output }) {
  return [`--- the end of ${name}`, ...output.trimEnd().split("\n").slice(-FAILURE_LINES)].join(
    "\n",
  )
}

/** @param {Result[]} results */
function passedTests(results) {
  const counts = results.flatMap(({ output }) => [...output.matchAll(PASSED_TESTS)])
  return counts.reduce((sum, [, count]) => sum + Number(count), 0)
}

/**
 * @param {Run} run
 * @param {string[]} skips
 */
function verdict({ results, notRun, seconds, isCI, isLinux, countsTests }, skips) {
  const failures = results.filter((it) => it.failure).map(({ name }) => `FAILED: ${name}`)
  if (notRun.length > 0) failures.unshift(`not run: ${notRun.join(" ")}`)
  if (failures.length > 0) return { hasPassed: false, text: failures.join("\n") }

  const processorSeconds = results.reduce((sum, result) => sum + result.processorSeconds, 0)
  const time = took({ seconds, processorSeconds })
  const passed = countsTests ? `${passedTests(results)} tests passed` : "passed"
  if (skips.length === 0) return { hasPassed: true, text: `${passed} without skips, ${time}` }
  if (!isCI) return { hasPassed: true, text: `${passed}, except for the skips above, ${time}` }
  if (!isLinux && skips.every((line) => NEEDS_LINUX.test(line))) {
    return {
      hasPassed: true,
      text: `${passed}, except for the tests above that need Linux, ${time}`,
    }
  }
  return { hasPassed: false, text: "FAILED: nothing may be skipped when CI is set" }
}

/** @param {Run} run */
export function report(run) {
  const passed = run.results
    .filter((it) => !it.failure)
    .sort((a, b) => b.processorSeconds - a.processorSeconds)
    .map((it) => `${it.name} ${took(it)}`)
  const skips = run.results.flatMap(skipsOf)
  const { hasPassed, text } = verdict(run, skips)
  const paragraphs = [
    ...(passed.length > 0 ? [`Passed, the slowest first: ${passed.join(", ")}`] : []),
    ...(skips.length > 0 ? [["Skipped:", ...skips].join("\n")] : []),
    ...run.results.filter((it) => it.failure).map(endOf),
    text,
  ]
  return { hasPassed, text: paragraphs.join("\n\n") }
}
