// The real table of steps, with a stand-in for their commands.

import assert from "node:assert/strict"
import { execFileSync, spawnSync } from "node:child_process"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { setImmediate } from "node:timers/promises"
import { commandsOf } from "./execute.mjs"
import { nextJobs, plan, SLOTS, schedule, slotsOf } from "./plan.mjs"
import { ALL, DEFAULT, STEPS, THOROUGH } from "./steps.mjs"

const DEBUG = { isRelease: false, hasBinary: false }
const RELEASE = { isRelease: true, hasBinary: false }

const namesOf = (steps) => steps.map(({ name }) => name)
const named = (...names) => STEPS.filter(({ name }) => names.includes(name))
const planned = (names, build) => namesOf(plan(STEPS, named(...names), build))

/** Runs the jobs for times that depend on the seed. Returns each start with what ran beside it. */
async function rehearse(jobs, seed, failing) {
  const starts = []
  const running = new Set()
  const ended = new Set()
  let random = seed
  await schedule(jobs, async (job, isOnly) => {
    starts.push({ job, isOnly, beside: [...running], after: new Set(ended) })
    running.add(job)
    random = (random * 48271) % 2147483647
    for (let turns = random % 30; turns >= 0; turns--) await setImmediate()
    running.delete(job)
    ended.add(job.name)
    return job.name !== failing
  })
  return starts
}

test("./test installs only the conformance suite, and builds as the quick start does", () => {
  const jobs = plan(STEPS, DEFAULT, DEBUG)
  assert.deepEqual(namesOf(jobs), ["trial_build", "suite", ...namesOf(DEFAULT)])
  const [, profile] = readFileSync("README.md", "utf8").match(/^cargo run (--profile \w+) /m)
  const builds = jobs.map((job) => commandsOf(job, {})).filter((it) => /cargo|unit\/run/.test(it))
  assert.equal(builds.length, 3)
  for (const commands of builds) {
    assert.ok(commands.includes(profile) && !commands.includes("--features"), commands)
  }
})

test("the conformance suite of ./test does not wait for the build of the tests", () => {
  const [conformance, compile] = named("default_conformance", "default_compile")
  assert.deepEqual(conformance.needs, ["trial_build", "suite"])
  assert.deepEqual(nextJobs([conformance], [compile]), [conformance])
})

test("a step installs only what it needs", () => {
  assert.deepEqual(planned(["site"], DEBUG), ["python_libraries", "site"])
  assert.deepEqual(planned(["aged"], DEBUG), ["build", "python_libraries", "minio", "aged"])
  for (const job of STEPS.filter((step) => / \.venv\/|^\.venv\//m.test(commandsOf(step, {})))) {
    if (job.group !== "quick") assert.ok(job.needs.includes("python_libraries"), job.name)
  }
})

test("./test all has the group default, and CI runs that group by the README's command", () => {
  const all = (...words) =>
    execFileSync("./test", ["all", "--plan", ...words], { encoding: "utf8" })
  assert.match(all(), /^default_rust$/m)
  assert.doesNotMatch(all("--without=default"), /^(default|trial)_/m)
  assert.match(readFileSync("README.md", "utf8"), /^\.\/test +#/m)
  assert.match(readFileSync(".ci/run", "utf8"), /^\.\/test 2>&1 /m)
})

test("the help has the processor time of each step", () => {
  const help = execFileSync("./test", ["--help"], { encoding: "utf8" })
  for (const { name } of STEPS) assert.match(help, new RegExp(`^  ${name} +[1-9]\\d* s `, "m"))
})

test("--without leaves out a step, but not one that another needs", () => {
  const words = ["--plan", "fmt", "deny", "--without=fmt", "--without=linters"]
  const env = { ...process.env, HEADWATER_BINARY: undefined }
  assert.equal(execFileSync("./test", words, { encoding: "utf8", env }), "linters\ndeny\n")
})

test("a step gets the debug build, the release build or the given binary", () => {
  const steps = ["python_package", "sdk_python"]
  assert.deepEqual(planned(["sdk_python"], DEBUG), ["debug", ...steps])
  assert.deepEqual(planned(["sdk_python"], RELEASE), ["build", ...steps])
  assert.deepEqual(planned(["sdk_python"], { ...DEBUG, hasBinary: true }), steps)
  assert.deepEqual(planned(["abuse"], DEBUG), ["build", "abuse"])
  assert.ok(plan(STEPS, named("abuse"), DEBUG).at(-1).isOptimised)
})

test("./test all runs each step once, after its needs, and beside no step that disturbs it", async () => {
  const jobs = plan(STEPS, ALL, RELEASE)
  for (let seed = 1; seed <= 50; seed++) {
    const starts = await rehearse(jobs, seed)
    assert.deepEqual(namesOf(starts.map(({ job }) => job)).sort(), namesOf(jobs).sort())
    const slots = ({ job, beside }) =>
      beside.reduce((sum, other) => sum + slotsOf(other), slotsOf(job))
    assert.equal(Math.max(...starts.map(slots)), SLOTS)
    const only = starts.filter(({ isOnly }) => isOnly).map(({ job }) => job)
    for (const { job, beside, after } of starts) {
      for (const need of job.needs) assert.ok(after.has(need), `${job.name} before ${need}`)
      const pairs = beside.flatMap((other) => [
        [job, other],
        [other, job],
      ])
      for (const [one, other] of pairs) {
        const pair = `${one.name} beside ${other.name}`
        assert.ok(one.load !== "alone" && !only.includes(one), pair)
        assert.ok(one.load !== "quiet" || other.load === "background", pair)
        const used = [...(other.reads ?? []), ...(other.writes ?? [])]
        assert.ok(!one.writes?.some((folder) => used.includes(folder)), pair)
      }
    }
  }
})

test("the quiet steps use the time in which the Rust tests compile", async () => {
  const jobs = plan(STEPS, named("sdk_python", "conformance", "cache", "unit"), RELEASE)
  const order = namesOf((await rehearse(jobs, 1)).map(({ job }) => job))
  assert.deepEqual(order.slice(5, 7), ["conformance", "cache"])
  assert.ok(order.indexOf("compile") < 5)
})

test("the longest tests start when the Rust tests are compiled", async () => {
  const starts = await rehearse(plan(STEPS, ALL, RELEASE), 1)
  for (const { job, after } of starts.filter(({ job }) => ["cluster", "unit"].includes(job.name))) {
    assert.ok(after.has("compile"), job.name)
  }
})

test("short steps run beside a long one, but do not keep it from starting", () => {
  const ready = named("unit", "import")
  assert.deepEqual(namesOf(nextJobs(ready, named("cluster"))), ["import"])
  assert.deepEqual(namesOf(nextJobs(ready, named("console", "editing"))), [])
})

test("a failure stops only the steps that need the failed one", async () => {
  const starts = await rehearse(plan(STEPS, named("conformance", "unit"), DEBUG), 1, "suite")
  assert.deepEqual(namesOf(starts.map(({ job }) => job)), ["debug", "suite", "compile", "unit"])
})

test("no step starts after an interrupt", async () => {
  const interruption = new AbortController()
  const started = []
  const run = async ({ name }) => {
    started.push(name)
    interruption.abort()
    return true
  }
  await schedule(plan(STEPS, named("unit"), DEBUG), run, interruption.signal)
  assert.deepEqual(started, ["debug"])
})

test("each step has a name of its own, and valid commands", () => {
  const names = [...namesOf(STEPS), ...new Set(STEPS.map(({ group }) => group)), "all", "changed"]
  assert.equal(new Set(names).size, names.length)
  const input = STEPS.map((step) => commandsOf(step, {})).join("\n")
  assert.equal(spawnSync("bash", ["-n"], { input }).status, 0)
})

test("the GitHub workflow has a job for each group", () => {
  const [, list] = readFileSync(".github/workflows/ci.yml", "utf8").match(/group:\n((?: +- .*\n)+)/)
  const groups = new Set(THOROUGH.map(({ group }) => group))
  assert.deepEqual(list.match(/\w+/g), [...groups])
})
