// Hooks, runs and summaries after a redaction. sdk/scenarios has the rules of all packages.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { RunStore } from "headwater-client"
import { useStream } from "headwater-client/react"
import { createElement, StrictMode } from "react"
import { MASKED, redact, SECRET } from "../../../tests/support/redact.mjs"
import { connect, gate, mountLive, pass } from "./hook-support.mjs"
import { LIST } from "./state-support.mjs"
import { all, messagesOf, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const { createRoot } = await import("react-dom/client")

async function created(...messages) {
  const stream = await client.stream(`/demo/${randomUUID()}`).create()
  await stream.append(messages)
  return stream
}

function List({ page, stream, options }) {
  page.hook = useStream(stream, options)
  page.statuses.add(page.hook.status)
  return null
}

function mountList(t, stream, options) {
  const page = { statuses: new Set() }
  const root = createRoot(document.createElement("div"))
  t.after(() => root.unmount())
  root.render(createElement(StrictMode, null, createElement(List, { page, stream, options })))
  page.shows = async (...expected) => {
    const shown = () => [page.hook?.status, ...(page.hook?.messages ?? [])]
    await until(() => `${shown()}` === `${expected}`).catch(() => {})
    assert.deepEqual(shown(), expected)
  }
  return page
}

test("only the error of a redacted stream has `redacted`", async () => {
  const stream = await created(SECRET)
  const pinned = stream.withIncarnation((await stream.head()).incarnation)
  await redact(stream.url)
  await assert.rejects(all(pinned.read()), { code: "STREAM_REPLACED", redacted: true })
  await assert.rejects(pinned.state(LIST).load(), { code: "STREAM_REPLACED", redacted: true })
  await stream.delete()
  await stream.create()
  const error = await all(pinned.read()).catch((error) => error)
  assert.deepEqual([error.code, error.redacted], ["STREAM_REPLACED", undefined])
})

test("appends with an earlier incarnation keep their order", async () => {
  const stream = await created(SECRET)
  const pinned = stream.withIncarnation((await stream.head()).incarnation)
  await redact(stream.url)
  await Promise.all(range(50).map((number) => pinned.append([number])))
  assert.deepEqual(await messagesOf(stream.read()), [MASKED, ...range(50)])
})

test("the next summary of a handle lacks the text", async () => {
  const stream = await created(SECRET)
  const handle = stream.state({ ...LIST, attrs: ([title]) => ({ title }) })
  await handle.update(() => [1])
  assert.deepEqual(await stream.attrs(), { title: SECRET })
  await redact(stream.url)
  await handle.update(() => [2])
  assert.deepEqual(await stream.attrs(), { title: MASKED })
})

test("useStream reads its messages again, from where it began", async (t) => {
  const stream = await created("a")
  const { offset, incarnation } = await stream.head()
  const pages = [{ offset, incarnation }, { offset: "now" }].map((at) => mountList(t, stream, at))
  const whole = mountList(t, stream)
  for (const page of pages) await page.shows("live")
  await stream.append([SECRET])
  for (const page of pages) await page.shows("live", SECRET)
  await redact(stream.url)
  await stream.append(["b"])
  for (const page of pages) await page.shows("live", MASKED, "b")
  await whole.shows("live", "a", MASKED, "b")
  for (const { statuses } of [whole, ...pages]) assert.ok(!statuses.has("gone"))
})

test("useStream on a closed stream starts again when it loads older messages", async (t) => {
  const stream = await created("a", SECRET)
  await stream.close()
  const page = mountList(t, stream, { last: 1 })
  await page.shows("closed", SECRET)
  await redact(stream.url)
  await page.hook.loadOlder()
  await page.shows("closed", MASKED)
  await page.hook.loadOlder()
  await page.shows("closed", "a", MASKED)
})

test("the hooks are gone if their handle has an incarnation", async (t) => {
  const stream = await created(SECRET)
  const pinned = stream.withIncarnation((await stream.head()).incarnation)
  const pages = [mountList(t, pinned), await mountLive(t, { stream: pinned })]
  await pages[0].shows("live", SECRET)
  await redact(stream.url)
  for (const page of pages) {
    await until(() => page.hook.status === "gone")
    assert.equal(page.hook.error.redacted, true)
  }
})

test("useStreamState loads again, and keeps the events that are under way", async (t) => {
  const { stream, other, network, stored } = await connect(server)
  await other.append([SECRET])
  const page = await mountLive(t, { stream })
  const released = gate()
  network.write = (send) => released.then(send)
  const calls = [page.hook.append(["a"]), page.hook.command(["b"], () => other.append(["b"]))]
  await page.shows(`live ${SECRET}ab`)
  const earlier = page.states.length
  await redact(other.url)
  await page.shows(`live ${MASKED}ab`)
  network.write = pass
  released.open()
  await Promise.all([...calls, page.hook.append(["c"])])
  await other.append(["d"])
  await page.shows(`live ${MASKED}abcd`)
  assert.equal(await stored(), `${MASKED}abcd`)
  assert.equal(page.hook.error, undefined)
  const allowed = ["ab", "abc", "abcd"].map((events) => MASKED + events)
  for (const state of page.states.slice(earlier)) assert.ok(allowed.includes(state), state)
})

test("useStreamState does not continue a state from before the redaction", async (t) => {
  const stream = await created(SECRET)
  const preloaded = await stream.state(LIST).load()
  await redact(stream.url)
  await (await mountLive(t, { stream, preloaded })).shows(`live ${MASKED}`)
})

test("a run and its readers go on, and its thread stays busy", async () => {
  const errors = []
  const runs = new RunStore(client.bucket("demo"), { onError: (error) => errors.push(error) })
  const [thread, finished] = [randomUUID(), gate()]
  const run = await runs.start(thread, async function* () {
    yield SECRET
    await finished
    yield "b"
  })
  const items = run.follow()
  assert.equal((await items.next()).value.event, SECRET)
  const [rest, waiting] = [all(items), runs.get(run.id).wait()]
  assert.equal(await redact(`${server.url}/demo/run-${run.id}`), 1)
  await assert.rejects(runs.start(thread, []), { code: "THREAD_BUSY" })
  assert.equal(await run.status(), "open")
  finished.open()
  const shown = (items) => items.map(({ event, reason }) => event ?? reason)
  assert.deepEqual(shown(await rest), ["b", "complete"])
  assert.deepEqual([await waiting, await run.wait()], ["complete", "complete"])
  assert.deepEqual(shown(await all(run.follow())), [MASKED, "b", "complete"])
  assert.deepEqual(errors, [])
})
