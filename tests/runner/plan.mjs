// Adds to the chosen steps what they need, and decides which of them start next. Does no I/O.

/** @import { Step } from "./steps.mjs" */

/**
 * @typedef {object} Build
 * @property {boolean} isRelease All steps use the release binary.
 * @property {boolean} hasBinary The caller has given the binary, so that no step builds one.
 *
 * @typedef {Step & { needs: string[], isOptimised: boolean }} Job
 */

/** Many tests wait, so several steps keep two cores busy. With more, tests would time out. */
export const SLOTS = 6

/** A step with this much processor time takes one more slot, since it runs more processes. */
const SECONDS_OF_FURTHER_SLOTS = [60, 180, 300]

const START_ORDER = ["preparation", "background", "quiet", "long", "usual", "alone"]

/**
 * The chosen steps and all that they need, in the order of the table.
 * @param {Step[]} steps
 * @param {Step[]} chosen
 * @param {Build} build
 * @returns {Job[]}
 */
export function plan(steps, chosen, build) {
  /** @type {Map<string, Job>} */
  const jobs = new Map()
  const names = new Set(chosen.map(({ name }) => name))
  // The loop also visits the names that it adds.
  for (const name of names) {
    const step = steps.find((it) => it.name === name)
    if (!step) throw new Error(`a step needs the unknown step ${name}`)
    const isOptimised = build.isRelease || (step.needs ?? []).includes("build")
    const needs = needsOf(step, build)
    jobs.set(name, { ...step, needs, isOptimised })
    for (const need of needs) names.add(need)
  }
  return steps.flatMap(({ name }) => jobs.get(name) ?? [])
}

/**
 * @param {Step} step
 * @param {Build} build
 */
function needsOf({ needs = [] }, { isRelease, hasBinary }) {
  if (hasBinary) return needs.filter((name) => name !== "debug" && name !== "build")
  return needs.map((name) => (isRelease && name === "debug" ? "build" : name))
}

/**
 * Whether `job` forbids that `other` runs beside it.
 * @param {Job} job
 * @param {Job} other
 */
function excludes(job, other) {
  if (job.load === "alone") return true
  if (job.load === "quiet" && other.load !== "background") return true
  const folders = [...(other.reads ?? []), ...(other.writes ?? [])]
  return (job.writes ?? []).some((folder) => folders.includes(folder))
}

/** @param {Job} job */
const cost = ({ seconds }) => seconds

/** @param {Job} job */
export function slotsOf(job) {
  if (job.load === "quiet") return 1
  // Beside more than one short step, it would get no processor time, and others wait for it.
  if (job.load === "background") return SLOTS - 1
  return 1 + SECONDS_OF_FURTHER_SLOTS.filter((seconds) => cost(job) >= seconds).length
}

/** @param {Job} job */
function rank({ group, load }) {
  return START_ORDER.indexOf(group === "preparation" ? group : (load ?? "usual"))
}

/**
 * Whether the end of one active job makes room for `job`, whatever starts until then.
 * @param {Job} job
 * @param {Job[]} active
 */
const fitsAfterOne = (job, active) => active.some((other) => slotsOf(other) >= slotsOf(job))

/**
 * The jobs that start now. `ready` are those whose needs have passed.
 * @param {Job[]} ready
 * @param {Job[]} running
 */
export function nextJobs(ready, running) {
  const active = [...running]
  for (const job of ready.toSorted((a, b) => rank(a) - rank(b) || cost(b) - cost(a))) {
    const fits = [...active, job].reduce((sum, other) => sum + slotsOf(other), 0) <= SLOTS
    const isExcluded = active.some((other) => excludes(job, other) || excludes(other, job))
    if (fits && !isExcluded) active.push(job)
    // If later jobs started, this one would wait for them too.
    else if (job.load === "quiet" || (!isExcluded && !fitsAfterOne(job, active))) break
  }
  return active.slice(running.length)
}

/**
 * Runs each job as soon as it may, and leaves out those that need a failed one.
 * @param {Job[]} jobs
 * @param {(job: Job, isOnly: boolean) => Promise<boolean>} run Returns whether the job has passed.
 *   `isOnly` says that no other job will run beside it.
 * @param {AbortSignal} [signal] After it, no job starts.
 */
export async function schedule(jobs, run, signal) {
  const waiting = new Set(jobs)
  const passed = new Set()
  /** @type {Map<Job, Promise<void>>} */
  const running = new Map()
  do {
    const ready = [...waiting].filter(({ needs }) => needs.every((name) => passed.has(name)))
    const starting = signal?.aborted ? [] : nextJobs(ready, [...running.keys()])
    const isOnly = running.size + starting.length === 1
    for (const job of starting) {
      waiting.delete(job)
      const ended = run(job, isOnly).then((hasPassed) => {
        if (hasPassed) passed.add(job.name)
        running.delete(job)
      })
      running.set(job, ended)
    }
    if (running.size === 0) return
    await Promise.race(running.values())
  } while (waiting.size + running.size > 0)
}
