// Devices take random steps in two chats. `SEED` repeats the steps of a run, but not their timing.
// `SEEDS` is the number of consecutive seeds to run. Up to 10 share their backends and faults.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { join } from "node:path"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { answerState, ChatStore } from "headwater-client/ai"
import { Device, isIdle, Journal, openRoute, ReactDevice } from "./chat-devices.mjs"
import { USE_CHAT } from "./chat-react.mjs"
import { below, SEED } from "./random.mjs"
import { range, setUp, until } from "./support.mjs"

const SEEDS = range(Number(process.env.SEEDS ?? 1)).map((index) => SEED + index)
const SEEDS_AT_ONCE = 10
const ROUNDS = 6
const STEPS = 40
const STEP_MS = 50
/** The hook of each page. Without one, it has a plain `Chat`. */
const PAGES = [undefined, USE_CHAT[6], USE_CHAT[7], undefined, undefined]

const here = (path) => join(import.meta.dirname, path)
const BACKENDS = [
  [process.execPath, here("backends/chat.mjs")],
  [here("../../python/.venv/bin/python"), here("backends/chat.py")],
]

const { server, client } = await setUp()
const store = new ChatStore(client.bucket("demo"))
const backends = []
/** The ids of the backends' processes that had no time to finish their answers. */
const killed = new Set()

const values = (messages) => JSON.parse(JSON.stringify(messages))

async function startBackend(t, index) {
  const [program, script] = BACKENDS[index]
  const child = spawn(program, [script, server.url], { stdio: ["ignore", "pipe", "inherit"] })
  t.after(() => child.kill("SIGKILL"))
  const [port] = await once(child.stdout, "data")
  const previous = backends[index]
  backends[index] = Object.assign(child, { port: Number(port) })
  return previous
}

async function startRun(t, seed) {
  process.env.SEED = seed
  const random = await import(`./random.mjs?${seed}`)
  const journals = new Map(["one", "other"].map((name) => [`${name}-${seed}`, new Journal()]))
  const devices = []
  for (const useChat of PAGES) {
    const route = await openRoute(t, server)
    const options = { useChat, journals, route, server, backends, random }
    const device = useChat ? new ReactDevice(options) : new Device(options)
    device.open([...journals.keys()][0])
    t.after(() => device.leave())
    devices.push(device)
  }
  return { seed, random, devices, journals }
}

/** No request destroys text, whichever page has sent it. */
function checkHistory({ questions, answers }, versions) {
  const messages = versions.flat()
  const texts = new Set(messages.map(({ id, parts }) => `${id} ${parts[0]?.text}`))
  const isKept = ([answer, count]) =>
    messages.some(({ id, parts }) => id === answer && parts.length >= count)
  const lostQuestions = [...questions.keys()].filter((question) => !texts.has(question))
  assert.deepEqual(lostQuestions, [], "questions are in no version")
  const lostAnswers = [...answers].filter((answer) => !isKept(answer))
  assert.deepEqual(lostAnswers, [], "answers are in no version")
}

/** The message in front of this answer when it was written. A page may have removed it since. */
function askedBefore(answer, versions) {
  const ids = versions.map((version) => version.map(({ id }) => id))
  const first = ids.find((version) => version.includes(answer))
  return first?.[first.indexOf(answer) - 1]
}

function checkMessages(journal, messages, versions) {
  const { questions, answers, questionOf, results, dropped, removed, repeated, failed } = journal
  const byId = new Map(messages.map((message) => [message.id, message]))
  assert.equal(byId.size, messages.length, "a message is there twice")
  assert.deepEqual(journal.unintended, [], "a page has sent changes that nobody made")
  // A regeneration replaces the answer to its question, even one that its device has not seen.
  // An answer whose question was removed counts as one to the question before.
  const isReplaced = (id) =>
    dropped.has(id) ||
    (answers.has(id) && repeated.has(askedBefore(id, versions))) ||
    [repeated, dropped].some((ids) => ids.has(questionOf.get(id)))
  const acknowledged = [...questions.values(), ...answers.keys()]
  const lost = acknowledged.filter((id) => !byId.has(id) && !isReplaced(id))
  assert.deepEqual(lost, [], "acknowledged messages are lost")
  const isSentAgain = (id) => repeated.has(id) || failed.has(id)
  const returned = [...removed.keys()].filter((id) => byId.has(id) && !isSentAgain(id))
  assert.deepEqual(returned, [], "removed messages are back")
  const isRefused = ({ id, parts: [{ text }] }) =>
    journal.refused.has(text) && !questions.has(`${id} ${text}`)
  assert.deepEqual(messages.filter(isRefused), [], "refused questions are stored")
  for (const message of messages.filter(({ role }) => role === "assistant")) {
    const { id, parts } = message
    const state = answerState(message)
    const last = parts.findLast(({ text }) => text)?.text
    const described = JSON.stringify(message)
    assert.ok(parts.length >= (answers.get(id) ?? 0), `parts are lost: ${described}`)
    for (const { toolCallId, output } of parts) {
      assert.ok(output || !results.has(`${id} ${toolCallId}`), `a result is lost: ${described}`)
    }
    if (state === "complete") assert.match(last, /^\d+ a b c \. $/, described)
    if (state === "interrupted" && last && !last.endsWith(". ")) {
      assert.ok(killed.has(Number.parseInt(last, 10)), `a deploy has cut ${described}`)
    }
  }
}

/** Brings the devices to this chat, and waits until they show what is stored. */
async function converge(devices, id, journal) {
  const { writes } = journal
  await until(() => devices.every(({ chat }) => chat))
  for (const device of devices) device.switchTo(id, 0)
  await until(() => devices.every(({ chat }) => chat?.id === id && isIdle(chat)))
  // A device keeps its failed question until it sees a later turn. Before its first load, it cannot
  // know which turn is later.
  await until(() => devices.every(({ chat, isLoaded }) => isLoaded || chat.messages.length === 0))
  const [asker] = devices
  let posts
  async function askLast() {
    posts = journal.posts + 1
    await asker.chat.sendMessage({ text: "plain end" })
  }
  await askLast()
  let stored
  let versions
  const shows = (messages) => (device) =>
    isIdle(device.chat) && isDeepStrictEqual(values(device.chat.messages), values(messages))
  async function read() {
    stored = await store.load(id)
    versions = await store.history(id)
  }
  await until(async () => {
    // A stopped request goes on although its chat is idle, so the question may not have been last.
    if (journal.posts > posts && isIdle(asker.chat)) await askLast()
    if (!devices.every(shows(asker.chat.messages))) return false
    // A page that was reloaded or stopped still sends its question, possibly during these reads.
    const { ended } = writes
    await read()
    return writes.started === ended && devices.every(shows(stored))
  }).catch(read)
  for (const device of devices) {
    const { status, error, messages } = device.chat
    const described = `device ${devices.indexOf(device)}: ${status} ${error?.message}`
    assert.ok(isIdle(device.chat), described)
    assert.deepEqual(values(messages), values(stored), described)
  }
  return { stored, versions }
}

async function finishRun(t, { devices, journals }) {
  for (const device of devices) device.setNetwork("online")
  for (const [id, journal] of journals) {
    try {
      const { stored, versions } = await converge(devices, id, journal)
      checkHistory(journal, versions)
      checkMessages(journal, stored, versions)
      const { questions, answers, results, removed, refused } = journal
      assert.ok(questions.size > 0 && answers.size > 0)
      t.diagnostic(
        `${id}: ${questions.size} questions, ${answers.size} whole answers, ${results.size} ` +
          `results, ${removed.size} removals, ${refused.size} refusals`,
      )
    } catch (error) {
      const writes = devices.flatMap(({ writes }, device) =>
        writes.filter((write) => write.id === id).map((write) => ({ device, ...write })),
      )
      writes.sort((first, second) => first.atMs - second.atMs)
      for (const write of writes) console.log(JSON.stringify(write))
      throw error
    }
  }
}

async function runSeeds(t, seeds) {
  console.log(`SEED=${seeds[0]}`)
  await Promise.all(BACKENDS.map((_, index) => startBackend(t, index)))
  const runs = []
  for (const seed of seeds) runs.push(await startRun(t, seed))
  async function takeSteps({ devices, random }, round) {
    for (const step of range(STEPS)) {
      random.pick(devices).step(round * STEPS + step)
      await sleep(STEP_MS)
    }
  }
  const replace = async (index, signal) => {
    const previous = await startBackend(t, index)
    if (signal === "SIGKILL") killed.add(previous.pid)
    previous.kill(signal)
  }
  const faults = [
    () => replace(0, "SIGTERM"),
    () => replace(1, "SIGTERM"),
    () => replace(0, "SIGKILL"),
    () => replace(1, "SIGKILL"),
    () => server.crash(() => sleep(200)),
  ]
  const first = below(faults.length)
  for (const round of range(ROUNDS)) {
    const fault = faults[(first + round) % faults.length]
    await Promise.all([fault(), ...runs.map((run) => takeSteps(run, round))])
  }
  await Promise.all(runs.map((run) => t.test(`SEED=${run.seed}`, (t) => finishRun(t, run))))
}

for (let index = 0; index < SEEDS.length; index += SEEDS_AT_ONCE) {
  const seeds = SEEDS.slice(index, index + SEEDS_AT_ONCE)
  test("all devices show one chat, with each acknowledged turn", { concurrency: true }, (t) =>
    runSeeds(t, seeds),
  )
}
