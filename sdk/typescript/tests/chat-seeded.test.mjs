// Devices take random steps in one chat. `SEED` repeats the steps of a run, but not their timing.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { join } from "node:path"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Chat } from "@ai-sdk/react"
import { lastAssistantMessageIsCompleteWithToolCalls } from "ai"
import { answerState, ChatStore, HeadwaterChatTransport } from "headwater-client/ai"
import { openRoute } from "./documents.mjs"
import { below, pick, SEED } from "./random.mjs"
import { range, setUp, until } from "./support.mjs"

const DEVICES = 4
const ROUNDS = 6
const STEPS = 40
const STEP_MS = 50
const ID = "shared"

const here = (path) => join(import.meta.dirname, path)
const BACKENDS = [
  [process.execPath, here("backends/chat.mjs")],
  [here("../../python/.venv/bin/python"), here("backends/chat.py")],
]

const { server, client } = await setUp()
const backends = []
/** Also those from before a reload, which read their own answer to its end. */
const chats = []
/** What the devices have done, and what the backends have acknowledged. */
const history = {
  texts: 0,
  questions: new Set(),
  results: new Set(),
  /** The number of parts that a device has seen of each answer that ended as usual. */
  answers: new Map(),
  questionOf: new Map(),
  /** Messages that a device has tried to remove, and those whose removal was acknowledged. */
  dropped: new Set(),
  removed: new Set(),
  /** Questions that a device has sent again, which can undo their removal. */
  repeated: new Set(),
  /** Questions whose request has failed. Their device sends them with its next one. */
  failed: new Set(),
  killed: new Set(),
}

const isIdle = ({ status }) => status === "ready" || status === "error"

async function startBackend(t, index) {
  const [program, script] = BACKENDS[index]
  const child = spawn(program, [script, server.url], { stdio: ["ignore", "pipe", "inherit"] })
  t.after(() => child.kill("SIGKILL"))
  const [port] = await once(child.stdout, "data")
  const previous = backends[index]
  backends[index] = Object.assign(child, { port: Number(port) })
  return previous
}

function acknowledge(method, body) {
  const changes = method === "PATCH" ? body : []
  for (const { type, id, result } of changes) {
    if (type === "remove") history.removed.add(id)
    if (type === "result") history.results.add(`${id} ${result.toolCallId}`)
  }
  for (const { id, role, parts } of body.messages ?? []) {
    if (role === "user") history.questions.add(id)
    for (const part of parts) if (part.output) history.results.add(`${id} ${part.toolCallId}`)
  }
}

class Device {
  #isOnline = true
  #resume
  #requests = 0
  /** For the report of a failure, since a seed does not repeat the timing. */
  writes = []

  constructor(route) {
    this.route = route
    this.reload()
  }

  /** Like a load balancer. The links lead through the route of this device. */
  #fetch = async (target, init) => {
    if (!this.#isOnline) throw new TypeError("fetch failed")
    const url = new URL(target)
    url.port = backends[this.#requests++ % backends.length].port
    const sent = init.body && (await new Response(init.body).json())
    const last = sent?.messages?.at(-1)
    const fail = () => last?.role === "user" && history.failed.add(last.id)
    const changes = init.method === "PATCH" ? sent.map(({ type, id }) => `${type} ${id}`) : last?.id
    const write = { atMs: Math.round(performance.now()), method: init.method, changes }
    if (sent) this.writes.push(write)
    const response = await fetch(url, init).catch((error) => {
      fail()
      throw error
    })
    write.status = response.status
    if (response.status >= 500) fail()
    if (response.ok && sent) acknowledge(init.method, sent)
    const body = (await response.text()).replaceAll(server.url, this.route.url)
    const headers = { "content-type": "application/json" }
    return new Response(body || null, { status: response.status, headers })
  }

  reload() {
    this.leave?.()
    const transport = new HeadwaterChatTransport({ api: "http://127.0.0.1/", fetch: this.#fetch })
    this.chat = new Chat({
      id: ID,
      transport,
      sendAutomaticallyWhen: ({ messages }) =>
        lastAssistantMessageIsCompleteWithToolCalls({ messages }) &&
        messages.at(-1).parts.at(-1).type !== "text",
      onFinish({ message, messages, isAbort, isError }) {
        const question = messages[messages.findIndex(({ id }) => id === message.id) - 1]
        if (question && !history.questionOf.has(message.id))
          history.questionOf.set(message.id, question.id)
        const parts = Math.max(message.parts.length, history.answers.get(message.id) ?? 0)
        if (!isAbort && !isError) history.answers.set(message.id, parts)
      },
    })
    chats.push(this.chat)
    this.leave = transport.sync(this.chat, { onError() {} })
  }

  /** A stale device reaches the backends, but gets no news from Headwater. */
  setNetwork(kind) {
    this.#resume?.()
    this.#resume = kind === "stale" ? this.route.pauseResponses() : undefined
    this.#isOnline = kind !== "offline"
    this.route.setOnline(this.#isOnline)
  }

  /** Takes the same amount of random numbers whatever the chat contains. */
  step() {
    const { chat } = this
    const { messages } = chat
    const text = `${pick(["plain", "tools", "tools", "fail"])} ${history.texts++}`
    const network = pick(["online", "online", "online", "stale", "offline"])
    const target = messages.filter(({ role }) => role === "user").at(-1 - below(2))
    const index = messages.indexOf(target)
    const drop = (some) => some.map(({ id }) => history.dropped.add(id))
    const repeat = (send) => () => {
      if (!target || !isIdle(chat)) return
      history.repeated.add(target.id)
      drop(messages.slice(index + 1))
      void send()
    }
    const remove = () => {
      if (!target) return
      const turn = messages.slice(index, index + 2)
      drop(turn)
      chat.messages = messages.filter((message) => !turn.includes(message))
    }
    const giveResult = () => {
      const open = messages.at(-1)?.parts.find(({ state }) => state === "input-available")
      if (open) void chat.addToolOutput({ tool: "pay", toolCallId: open.toolCallId, output: text })
    }
    const weighted = [
      [3, () => isIdle(chat) && chat.sendMessage({ text })],
      [12, giveResult],
      [1, repeat(() => chat.regenerate({ messageId: target.id }))],
      [1, repeat(() => chat.sendMessage({ text, messageId: target.id }))],
      [1, remove],
      [1, () => chat.stop()],
      [1, () => this.reload()],
      [4, () => this.setNetwork(network)],
    ]
    pick(weighted.flatMap(([weight, action]) => Array(weight).fill(action)))()
  }
}

function check(messages) {
  const { questions, answers, questionOf, results, dropped, removed, repeated, killed } = history
  const byId = new Map(messages.map((message) => [message.id, message]))
  assert.equal(byId.size, messages.length, "a message is there twice")
  // A regeneration replaces the answer to its question, also one that its device has not seen.
  // An answer whose question was removed counts as one to the question before.
  const replaced = (id) =>
    dropped.has(id) || [repeated, dropped].some((ids) => ids.has(questionOf.get(id)))
  const lost = [...questions, ...answers.keys()].filter((id) => !byId.has(id) && !replaced(id))
  assert.deepEqual(lost, [], "acknowledged messages are lost")
  const returned = [...removed].filter(
    (id) => byId.has(id) && !repeated.has(id) && !history.failed.has(id),
  )
  assert.deepEqual(returned, [], "removed messages are back")
  for (const message of messages.filter(({ role }) => role === "assistant")) {
    const { id, parts } = message
    const [state, last] = [answerState(message), parts.findLast(({ text }) => text)?.text]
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

test(`all devices show one chat, with each acknowledged turn (SEED=${SEED})`, async (t) => {
  console.log(`SEED=${SEED}`)
  await Promise.all(BACKENDS.map((_, index) => startBackend(t, index)))
  const devices = []
  for (const _ of range(DEVICES)) devices.push(new Device(await openRoute(t, server)))
  t.after(() => devices.map((device) => device.leave()))
  async function run(steps) {
    for (const _ of range(steps)) {
      pick(devices).step()
      await sleep(STEP_MS)
    }
  }
  const replace = async (index, signal) => {
    const previous = await startBackend(t, index)
    if (signal === "SIGKILL") history.killed.add(previous.pid)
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
    await Promise.all([run(STEPS), faults[(first + round) % faults.length]()])
  }

  for (const device of devices) device.setNetwork("online")
  await until(() => chats.every(isIdle))
  // A device keeps a question that has failed, until the next turn.
  await devices[0].chat.sendMessage({ text: "plain end" })
  const store = new ChatStore(client.bucket("demo"))
  let stored
  const showsStored = ({ chat }) => JSON.stringify(chat.messages) === JSON.stringify(stored)
  await until(async () => {
    stored = await store.load(ID)
    return devices.every((device) => isIdle(device.chat) && showsStored(device))
  }).catch(() => {
    for (const device of devices) {
      const [{ status, error }, writes] = [device.chat, device.writes.slice(-10)]
      const isEqual = showsStored(device)
      console.log(JSON.stringify({ isEqual, status, error: error?.message, writes }))
    }
  })
  for (const { chat } of devices)
    assert.equal(JSON.stringify(chat.messages), JSON.stringify(stored))
  check(stored)
  const { questions, answers, results, removed } = history
  assert.ok(questions.size > 1 && answers.size > 0)
  t.diagnostic(
    `acknowledged: ${questions.size} questions, ${results.size} results, ${removed.size} removals; ` +
      `${answers.size} whole answers; ${stored.length} messages at the end`,
  )
})
