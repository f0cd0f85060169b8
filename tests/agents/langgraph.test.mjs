// Runs the guide's LangGraph backend as two workers, and its AG-UI code as browser tabs.
// Needs ./install and HEADWATER_BINARY.

import assert from "node:assert/strict"
import { once } from "node:events"
import { text } from "node:stream/consumers"
import { test } from "node:test"
import { until } from "../support/server.mjs"
import { openThread, watchThread } from "./guide.mjs"
import { bucket, finishTool, hasFile, python, runs, server } from "./support.mjs"

const GUARD = { timeout: 120_000 }

async function startWorker() {
  const child = python("uvicorn", "backend:app", "--port", "0", "--no-access-log")
  let log = ""
  child.stderr.on("data", (chunk) => {
    log += chunk
  })
  const url = () => /running on (\S+) /.exec(log)?.[1]
  await until(() => url() || child.exitCode !== null)
  assert.ok(url(), log)
  return { child, url: url() }
}

const [first, second] = [await startWorker(), await startWorker()]

function openTab(worker, threadId) {
  const tab = openThread(`${worker.url}/threads/${threadId}`, server.url)
  const errors = []
  tab.agent.subscribe({
    onRunErrorEvent: ({ event }) => void errors.push(event.code ?? event.message),
  })
  const texts = () => tab.agent.messages.map(({ content }) => content).filter(Boolean)
  return { ...tab, errors, texts }
}

/** Asks the first worker, and joins through the second one while the tool runs. */
async function duringTool(threadId) {
  const tabs = [openTab(first, threadId), openTab(second, threadId)]
  const asking = tabs[0].ask(`find ${threadId}`)
  await until(() => hasFile(`${threadId}.started`))
  const ended = Promise.all([asking, tabs[1].load()])
  await until(() =>
    tabs.every(({ agent }) => agent.isRunning && agent.messages.some((each) => each.toolCalls)),
  )
  return { tabs, ended }
}

async function assertNextAnswer(tab, earlier) {
  await tab.ask("next")
  assert.deepEqual(tab.texts().slice(-2), ["next", `You asked: ${earlier}, next`])
}

test("a reloaded tab shows the conversation once", GUARD, async () => {
  const [tab, reloaded] = [openTab(first, "reload"), openTab(second, "reload")]
  await tab.load()
  await tab.ask("hello")
  await assertNextAnswer(tab, "hello")
  await reloaded.load()
  await reloaded.load()
  assert.deepEqual(reloaded.texts(), [
    "hello",
    "You asked: hello",
    "next",
    "You asked: hello, next",
  ])
})

test("a tab that has missed a turn shows it in its place", GUARD, async () => {
  const [tab, stale] = [openTab(first, "missed"), openTab(second, "missed")]
  await tab.ask("hello")
  await stale.ask("next")
  assert.deepEqual(stale.texts(), [...tab.texts(), "next", "You asked: hello, next"])
})

test("tabs that watch a thread show each other's turns", GUARD, async (t) => {
  const tabs = [openTab(first, "watch"), openTab(second, "watch")]
  const leaving = new AbortController()
  t.after(() => leaving.abort())
  for (const { load } of tabs) watchThread(bucket, "watch", load, leaving.signal)
  const allShow = (text) =>
    until(() => tabs.every(({ agent, texts }) => !agent.isRunning && texts().join("|") === text))
  await tabs[0].ask("a")
  await allShow("a|You asked: a")
  await tabs[1].ask("b")
  await allShow("a|You asked: a|b|You asked: a, b")
})

test("of two questions at once, one is refused before its model is called", GUARD, async () => {
  const tabs = [openTab(first, "race"), openTab(second, "race")]
  const asked = tabs.map((tab, index) =>
    assert.rejects(tab.ask(`find ${index}`), /still answering/).then(() => index),
  )
  const loser = await Promise.any(asked)
  const winner = 1 - loser
  finishTool(winner)
  await Promise.allSettled(asked)
  assert.equal(tabs[winner].texts().at(-1), `You asked: find ${winner}`)
  assert.equal(hasFile(`find ${loser}.asked`), false)
  await tabs[loser].load()
  await assertNextAnswer(tabs[loser], `find ${winner}`)
})

test("a stop through the other worker cancels the tool", GUARD, async (t) => {
  const { tabs, ended } = await duringTool("stop")
  const stoppedAt = performance.now()
  tabs[1].agent.abortRun()
  await until(() => hasFile("stop.cancelled"))
  t.diagnostic(`cancelled after ${Math.round(performance.now() - stoppedAt)} ms`)
  await ended
  for (const { errors } of tabs) assert.deepEqual(errors, ["stopped"])
  await assertNextAnswer(tabs[1], "find stop")
})

test("a run goes on through kill -9 of the server", GUARD, async () => {
  const { tabs, ended } = await duringTool("crash")
  await server.crash(() => finishTool("crash"))
  await ended
  for (const { texts, errors } of tabs) {
    assert.deepEqual([texts(), errors], [["find crash", "shipped", "You asked: find crash"], []])
  }
  await assertNextAnswer(tabs[1], "find crash")
})

test("TypeScript is refused by a run of Python, and stops it", GUARD, async () => {
  const { ended } = await duringTool("python")
  await assert.rejects(runs.start("python", []), { code: "THREAD_BUSY" })
  await runs.stop("python")
  await Promise.all([ended, until(() => hasFile("python.cancelled"))])
})

test("Python is refused by a run of TypeScript, reads it and stops it", GUARD, async () => {
  const event = { type: "end", list: [null, "ü"] }
  const run = await runs.start("typescript", async function* (signal) {
    yield event
    await once(signal, "abort")
  })
  await assert.rejects(openTab(first, "typescript").ask("hello"), /still answering/)
  const lines = (await text(python("reader", "typescript").stdout)).trim().split("\n")
  assert.deepEqual(lines.map(JSON.parse), [
    { type: "event", event },
    { type: "end", reason: "stopped" },
  ])
  assert.equal(await run.wait(), "stopped")
})

test("the Python recipe for any framework prints the events and the end", GUARD, async () => {
  assert.equal(await text(python("any_worker").stdout), "{'text': 'hello'}\ncomplete\n")
})

test(
  "the runs of a killed worker end as interrupted, even one that nobody reads",
  GUARD,
  async () => {
    const body = JSON.stringify({ id: "question", role: "user", content: "find unread" })
    const headers = { "content-type": "application/json" }
    await fetch(`${first.url}/threads/unread`, { method: "POST", headers, body })
    await until(() => hasFile("unread.started"))
    const unread = await runs.newest("unread")
    const { tabs, ended } = await duringTool("kill")
    const run = await runs.newest("kill")
    first.child.kill("SIGKILL")
    await ended
    for (const { errors } of tabs) assert.deepEqual(errors, ["interrupted"])
    await assertNextAnswer(tabs[1], "find kill")
    assert.equal(await run.status(), "interrupted")
    // `status` ends no run, so the other worker has done that, and no later caller has to wait.
    await until(async () => (await unread.status()) === "interrupted")
    const returning = openTab(second, "unread")
    await returning.load()
    assert.deepEqual(returning.errors, ["interrupted"])
    await assertNextAnswer(returning, "find unread")
  },
)
