// Runs the guide's LangGraph backend as two workers, and its AG-UI code as browser tabs.
// Needs ./install and HEADWATER_BINARY.

import assert from "node:assert/strict"
import { once } from "node:events"
import { test } from "node:test"
import { openInChromium } from "../editing/ag-ui-page.mjs"
import { until } from "../support/server.mjs"
import { openThread, watchThread } from "./guide.mjs"
import { bucket, finishTool, hasFile, runs, server, startBackend, steps } from "./support.mjs"

const GUARD = { timeout: 120_000 }

const [first, second] = await Promise.all([startBackend(), startBackend()])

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

test("a question waits for the earlier one, also in a reloaded tab", GUARD, async () => {
  const { tabs, ended } = await duringTool("queue")
  const asked = tabs[0].ask("next")
  await until(async () => (await (await runs.newest("queue")).status()) === "queued")
  const reloaded = openTab(second, "queue")
  const loaded = reloaded.load()
  await until(() => reloaded.agent.isRunning)
  finishTool("queue")
  await Promise.all([ended, asked, loaded])
  const turns = ["find queue", "shipped", "You asked: find queue"]
  for (const { texts, errors } of [tabs[0], reloaded]) {
    assert.deepEqual([texts(), errors], [[...turns, "next", "You asked: find queue, next"], []])
  }
})

test("a failure ends the run with error, whose text no reader sees", GUARD, async () => {
  const tab = openTab(first, "fail")
  await tab.ask("fail")
  assert.deepEqual([tab.errors, await (await runs.newest("fail")).status()], [["error"], "error"])
  await assertNextAnswer(tab, "fail")
})

test("the backend signs no link for the run of another thread", GUARD, async () => {
  const { id } = await runs.submit("own", { id: "1", role: "user", content: "hello" })
  const tokenBy = async (threadId) =>
    (await fetch(`${first.url}/threads/${threadId}/token?run=${id}`)).json()
  assert.deepEqual([typeof (await tokenBy("own")), await tokenBy("ow")], ["string", null])
})

test("a run resumes rightly before its first checkpoint, and after its last", GUARD, async () => {
  const pool = bucket.subscription("hw-runs")
  const question = { id: "1", role: "user", content: "ship edges" }
  for (const _ of ["no checkpoint", "all checkpoints"]) {
    // The second run has the same id, and LangGraph has finished it.
    await runs.delete("edges")
    await pool.pause()
    const run = await runs.submit("edges", question, { key: question.id })
    await bucket.stream(`run-${run.id}`).append([{ type: "start" }])
    await pool.resume()
    const tab = openTab(first, "edges")
    await tab.load()
    assert.equal(await run.wait(), "complete")
    assert.deepEqual(
      [tab.texts(), tab.errors],
      [["ship edges", "shipped", "You asked: ship edges"], []],
    )
  }
  const own = steps().filter((each) => each.question === question.content)
  assert.deepEqual(
    own.map(({ step }) => step),
    ["call", "tool", "answer"],
  )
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

test("in Chromium, tabs show each message once through a deploy", {
  timeout: 600_000,
}, async (t) => {
  const backends = [first, second]
  for (const backend of backends) backend.hold("^ship")
  let api = first.url
  const held = () => backends.flatMap((backend) => backend.held())
  const browser = await openInChromium(t, () => api, server.url)
  const questions = ["call", "tool", "answer"].map((step) => `ship ${step}`)
  const tabs = []
  for (const question of questions) {
    const tab = await browser.openTab(question.replace(" ", "-"))
    tabs.push(tab)
    await tab.ask(question)
    await tab.ask("next")
  }
  await until(() => held().length === 3)
  await until(async () => /^You asked: \[/.test((await tabs[2].lines()).at(-1)))

  // Both backends are replaced, so each run changes its worker.
  const replacement = await startBackend()
  api = replacement.url
  const exits = backends.map(({ child }) => once(child, "exit"))
  for (const { child } of backends) child.kill("SIGTERM")
  await Promise.all(exits)

  for (const [index, question] of questions.entries()) {
    const turn = [question, "calls ship", "shipped", `You asked: ${question}`]
    const expected = [...turn, "next", `You asked: ${question}, next`]
    const { lines, errors, renders, loads } = await tabs[index].finished()
    assert.deepEqual([lines, errors, loads], [expected, [], 1])
    for (const shown of renders) {
      const beforeNext = shown.includes("next") ? shown.slice(0, shown.indexOf("next")) : shown
      const kinds = beforeNext.map((line) => line.replace(/^You asked.*/, "answer"))
      assert.equal(new Set(kinds).size, kinds.length, `a message is shown twice: ${shown}`)
    }
    const own = steps().filter((each) => each.question === question)
    assert.ok(own.length > 3, "the run was not resumed")
  }
})
