// The guide's LangGraph backend answers three questions in each thread, through a deploy, kill -9
// of a worker, a frozen worker and a failover. Needs ./install and HEADWATER_BINARY.
//
//   tests/stores/run minio node --test tests/agents/faults.test.mjs
//
// FULL_SIZE=1 takes 200 threads, replaces all workers in the deploy, and lets the leases expire.

import assert from "node:assert/strict"
import { once } from "node:events"
import { test } from "node:test"
import { setTimeout } from "node:timers/promises"
import { bucket, killOwner, runs, startBackend, steps } from "./support.mjs"

const IS_FULL = Boolean(process.env.FULL_SIZE)
const THREADS = Array.from({ length: IS_FULL ? 200 : 6 }, (_, index) => index)
const TURNS = [0, 1, 2]
const STEPS = ["call", "tool", "answer"]
/** That of the guide. */
const CONCURRENCY = 20
/** In the full size, the other questions are at any point of their runs when a fault comes. */
const SOME = IS_FULL ? "^ship \\d*[05]\\." : "^ship"

const questionOf = (thread, turn) => `ship ${thread}.${turn} ${STEPS[(thread + turn) % 3]}`
const threadOf = (question) => Number(/\d+/.exec(question)[0])
const runIds = new Map()
const pool = bucket.subscription("hw-runs")
let workers = []

async function all(iterable) {
  const items = []
  for await (const item of iterable) items.push(item)
  return items
}

async function stored(question) {
  const batches = await all(bucket.stream(`run-${runIds.get(question)}`).read())
  return batches.flatMap(({ messages }) => messages)
}

/** Asks each thread's next question, whether or not the earlier ones have their answers. */
async function askAll(turn) {
  const ask = async (thread) => {
    const content = questionOf(thread, turn)
    const body = JSON.stringify({ id: `question-${turn}`, role: "user", content })
    const request = { method: "POST", headers: { "content-type": "application/json" }, body }
    const response = await fetch(
      `${workers[thread % workers.length].url}/threads/${thread}`,
      request,
    )
    runIds.set(content, (await response.json()).runId)
  }
  for (let first = 0; first < THREADS.length; first += CONCURRENCY) {
    await Promise.all(THREADS.slice(first, first + CONCURRENCY).map(ask))
  }
}

const holdAll = (pattern) => workers.forEach((worker) => void worker.hold(pattern))
const releaseAll = () => workers.forEach((worker) => void worker.release())
const allHeld = () => workers.flatMap((worker) => worker.held())

/** Takes the worker that holds up the most questions out of `workers`. */
function takeBusiest() {
  const [victim, ...others] = workers.sort((one, other) => other.held().length - one.held().length)
  workers = others
  return victim
}

/** In the small size, a seek has the effect of their expiry. Returns the threads that they had. */
async function endLeasesOf({ child }) {
  const own = (await all(pool.cursors())).filter(({ holder }) => holder?.endsWith(`-${child.pid}`))
  if (!IS_FULL) await pool.seek(Object.fromEntries(own.map(({ id, offset }) => [id, offset])))
  return own.map(({ id }) => threadOf(id))
}

const timeout = IS_FULL ? 1_800_000 : 600_000

test("each question gets one complete answer, in order", { timeout }, async (t) => {
  assert.ok(process.env.STORE_URL, "STORE_URL has to name an empty store")
  async function until(condition) {
    while (!(await condition())) await setTimeout(50, null, { signal: t.signal })
  }
  const untilHeld = (count) => until(() => allHeld().length >= count)
  const hit = { deploy: [] }
  workers = await Promise.all([0, 1, 2].map(startBackend))
  // SQLite refuses processes that set up a database at the same time.
  for (const { url } of workers) await (await fetch(`${url}/threads/0`)).json()

  await askAllHeld(0)
  for (const _ of IS_FULL ? [0, 1, 2] : [0]) {
    const replacement = await startBackend()
    const old = takeBusiest()
    hit.deploy.push(...old.held())
    old.child.kill("SIGTERM")
    await once(old.child, "exit")
    workers.push(replacement)
  }

  await askAllHeld(1)
  const killed = takeBusiest()
  hit.kill = killed.held()
  killed.child.kill("SIGKILL")
  await once(killed.child, "exit")
  const orphans = await endLeasesOf(killed)
  releaseAll()
  // After a second crash, a worker would take only one of these runs while the test holds it up.
  for (const thread of orphans) await runs.get(runIds.get(questionOf(thread, 1))).wait()

  // A process that froze while it had the lock of SQLite would stop the others too.
  holdAll("^ship")
  await askAll(2)
  await untilHeld(Math.min(THREADS.length, CONCURRENCY * workers.length))
  const frozen = takeBusiest()
  hit.freeze = frozen.held()
  frozen.child.kill("SIGSTOP")
  await endLeasesOf(frozen)
  holdAll(hit.freeze.map((question) => `^${question.replace(".", "\\.")}$`).join("|"))
  await until(() => hit.freeze.every((question) => allHeld().includes(question)))
  frozen.child.kill("SIGCONT")
  await until(() => !hit.freeze.some((question) => frozen.held().includes(question)))
  workers.push(frozen)

  await killOwner()
  releaseAll()

  for (const thread of THREADS) await checkThread(thread)
  checkSteps()
  for (const [fault, questions] of Object.entries(hit)) {
    t.diagnostic(`${fault}: at least ${questions.length} runs`)
    assert.ok(questions.length > 0, fault)
    for (const question of questions) {
      const types = (await stored(question)).map(({ type }) => type)
      assert.ok(types.includes("resumed"), question)
      if (fault === "deploy") assert.ok(types.includes("paused"), question)
    }
  }
  for (const question of hit.freeze) {
    const messages = await stored(question)
    const last = messages.slice(messages.findLastIndex(({ type }) => type === "resumed"))
    // Snapshots also have the earlier answers, which that worker may have written before it froze.
    const streamed = last.filter(({ event }) => !event?.type.endsWith("_SNAPSHOT"))
    const { event } = last.findLast(({ event }) => event?.type === "MESSAGES_SNAPSHOT")
    const own = [streamed, event.messages.at(-1)]
    assert.ok(!JSON.stringify(own).includes(`[${frozen.child.pid}]`), question)
  }
  t.diagnostic(`${runIds.size} answers in ${steps().length} steps`)

  async function askAllHeld(turn) {
    holdAll(SOME)
    await askAll(turn)
    await untilHeld(Math.min(THREADS.length, CONCURRENCY))
  }
})

/** Each run ends with the conversation so far, and LangGraph has the whole one. */
async function checkThread(thread) {
  const linesOf = (messages) =>
    messages.map(({ content, toolCalls }) => toolCalls?.length || content.replace(/\[\d+\]/g, ""))
  const [asked, expected] = [[], []]
  for (const turn of TURNS) {
    const question = questionOf(thread, turn)
    asked.push(question)
    expected.push(question, 1, "shipped", `You asked: ${asked.join(", ")}`)
    const items = await all(runs.get(runIds.get(question)).follow())
    assert.deepEqual(items.at(-1), { type: "end", reason: "complete" }, question)
    const { event } = items.findLast(({ event }) => event?.type === "MESSAGES_SNAPSHOT")
    assert.deepEqual(linesOf(event.messages), expected)
  }
  const { messages } = await (await fetch(`${workers[0].url}/threads/${thread}`)).json()
  assert.deepEqual(linesOf(messages), expected)
}

/** No step begins again once the next one has begun, and a repeated tool has the same key. */
function checkSteps() {
  const begun = steps()
  for (const thread of THREADS) {
    const own = begun.filter(({ question }) => threadOf(question) === thread)
    const names = own.map(({ question, step }) => `${question}: ${step}`)
    assert.deepEqual(
      names.filter((name, index) => name !== names[index - 1]),
      TURNS.flatMap((turn) => STEPS.map((step) => `${questionOf(thread, turn)}: ${step}`)),
    )
    const tools = own.filter(({ step }) => step === "tool")
    assert.equal(new Set(tools.map(({ key }) => key)).size, TURNS.length)
    assert.ok(
      tools.every(({ unsaved }) => unsaved === 0),
      "a tool ran before its call was saved",
    )
  }
}
