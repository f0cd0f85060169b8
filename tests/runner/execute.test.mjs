import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { getPriority, tmpdir } from "node:os"
import { join } from "node:path"
import { test } from "node:test"
import { execute } from "./execute.mjs"
import { progressLine, report } from "./report.mjs"

function run(t, row, options) {
  const folder = mkdtempSync(join(tmpdir(), "execute-"))
  t.after(() => rmSync(folder, { recursive: true }))
  const { signal } = new AbortController()
  return execute({ name: "a", ...row }, { folder, env: process.env, args: [], signal, ...options })
}

function reportOf(outputs, options) {
  const results = outputs.map((it) => ({ name: "a", seconds: 1, processorSeconds: 1, ...it }))
  return report({ results, notRun: [], seconds: 1, isCI: true, isLinux: true, ...options })
}

test("a step ends at its first failure, also within a pipeline", async (t) => {
  const lines = ['echo "$@"', "(exit 3) | cat", "echo too far"]
  const { failure, output } = await run(t, { run: lines }, { args: ["a  b", "$c"] })
  assert.deepEqual([failure, output], ["exit code 3", "a  b $c\n"])
})

test("a step without its program is skipped", async (t) => {
  const { failure, output } = await run(t, { programs: ["sh", "no-such-program"], run: "false" })
  assert.deepEqual([failure, output], [undefined, "SKIPPED: no-such-program is not installed\n"])
})

test("a background step has the lowest priority, and its processor time counts", async (t) => {
  const result = await run(t, { load: "background", run: 'node -p "os.getPriority()"' })
  assert.equal(Number(result.output), Math.min(19, getPriority() + 19))
  assert.ok(result.processorSeconds > 0)
})

test("an interrupt ends children in other groups, and those that ignore SIGTERM", async (t) => {
  const lines = [
    `sh -c 'trap "" TERM; echo $$; exec sleep 300' &`,
    "set -m",
    "sh -c 'echo $$; exec sleep 300' &",
    "wait",
  ]
  const interruption = new AbortController()
  let pids = []
  const follow = (output) => {
    if (interruption.signal.aborted) return
    pids = pids.concat(String(output).match(/^\d+$/gm) ?? [])
    if (pids.length === 2) interruption.abort()
  }
  const { failure } = await run(t, { run: lines }, { signal: interruption.signal, follow })
  assert.equal(failure, "interrupted")
  const states = () => String(spawnSync("ps", ["-o", "stat=", "-p", pids.join()]).stdout)
  // A killed process needs a moment to end, and is a zombie until its new parent has noticed.
  const deadline = Date.now() + 60_000
  while (/^\s*[^Z\s]/m.test(states())) assert.ok(Date.now() < deadline, states())
})

test("the report of ./test ends with the number of passed tests", () => {
  const suite = "base: 338 passed, 0 failed, 0 skipped\nds: 332 passed, 0 failed, 6 skipped\n"
  const rust = "test a_7_passed ... ok\n\ntest result: ok. 30 passed; 0 failed; 2 ignored\n"
  const { text } = reportOf([{ output: suite }, { output: rust }], { countsTests: true })
  assert.match(text, /\n700 tests passed without skips, .*$/)
})

test("the progress names each running step and its time", () => {
  const running = new Map(Object.entries({ a: 0, b: 50_000 }))
  assert.equal(progressLine(running, 60_000), "still running: a (60 s), b (10 s)")
})

test("the report ends with the failed steps and their last lines", () => {
  const failed = { name: "b", failure: "exit code 1", output: "the reason\n" }
  const { hasPassed, text } = reportOf([failed, { output: "" }], { notRun: ["c"] })
  assert.equal(hasPassed, false)
  assert.ok(text.endsWith("--- the end of b\nthe reason\n\nnot run: c\nFAILED: b"), text)
  assert.equal(reportOf([{ output: "" }], { notRun: ["c"] }).hasPassed, false)
})

test("a skip fails the run only in CI", () => {
  const skips = [
    "SKIPPED: b is not installed",
    "test_a (a.A.test_a) ... skipped 'needs root'",
    "OK (skipped=1)",
    "SKIPPED [1] tests/a/test_a.py:9: needs root",
    "SUBSKIPPED(a='1') [1] tests/a/test_a.py:9: needs root",
    "ℹ skipped 2",
    "# todo 1",
  ]
  for (const skip of skips) {
    const results = [{ output: `first\n${skip}\nlast\n` }]
    assert.equal(reportOf(results).hasPassed, false, skip)
    assert.equal(reportOf(results, { isCI: false }).hasPassed, true, skip)
  }
  assert.equal(reportOf([{ output: "ℹ skipped 0\n" }]).hasPassed, true)
})

test("on other systems than Linux, CI permits only the skips of Rust tests that need Linux", () => {
  const output = "test a ... ignored, needs /proc"
  assert.equal(reportOf([{ output }], { isLinux: false }).hasPassed, true)
  assert.equal(reportOf([{ output: `${output}\nSKIPPED` }], { isLinux: false }).hasPassed, false)
  assert.equal(reportOf([{ output }]).hasPassed, false)
})
