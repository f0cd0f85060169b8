// `useStream` with the option `record`.

import assert from "node:assert/strict"
import { test } from "node:test"
import { useStream } from "headwater-client/react"
import { createElement, StrictMode } from "react"
import { connect } from "./hook-support.mjs"
import { all, range, setUp, until } from "./support.mjs"

const { server } = await setUp()
const { flushSync } = await import("react-dom")
const { createRoot } = await import("react-dom/client")

/** A stream whose messages equal their record numbers, from 0 to 5. */
async function numbers() {
  const { other } = await connect(server)
  await other.append(range(6))
  return other
}

function List({ page, stream, options }) {
  page.hook = useStream(stream, options)
  return null
}

function mount(t, stream, options) {
  const page = {}
  const root = createRoot(document.createElement("div"))
  t.after(() => root.unmount())
  page.render = (options) => {
    const list = createElement(List, { page, stream, options })
    flushSync(() => root.render(createElement(StrictMode, null, list)))
  }
  page.shown = () => {
    const { status, messages, error } = page.hook
    return `${status} ${messages.join("")}${error?.code ?? ""}`.trim()
  }
  page.shows = (text) =>
    until(() => page.shown() === text).catch(() => assert.equal(page.shown(), text))
  page.render(options)
  return page
}

test("the list begins at the record, and grows at both ends", async (t) => {
  const stream = await numbers()
  const page = mount(t, stream, { record: 4 })
  await page.shows("live 45")
  assert.deepEqual([page.hook.record, page.hook.hasOlder], [4, true])
  await stream.append([6])
  await page.hook.loadOlder(2)
  await page.shows("live 23456")
})

test("a list that begins at the tail waits for the next message", async (t) => {
  const stream = await numbers()
  const page = mount(t, stream, { record: 6 })
  await page.shows("live")
  assert.deepEqual([page.hook.record, page.hook.hasOlder], [6, true])
  await stream.append([6])
  await page.shows("live 6")
})

test("a new record restarts the list, and maxMessages can drop it", async (t) => {
  const page = mount(t, await numbers(), { record: 4, maxMessages: 3 })
  await page.shows("live 45")
  page.render({ record: 0, maxMessages: 3 })
  assert.equal(page.shown(), "connecting")
  await page.shows("live 345")
})

test("the hook fails beyond the tail, and together with last", async (t) => {
  const stream = await numbers()
  await mount(t, stream, { record: 7 }).shows("failed RECORD_OUT_OF_RANGE")
  const page = mount(t, stream, { record: 1, last: 2 })
  await until(() => page.hook.status !== "connecting")
  assert.deepEqual([page.hook.status, page.hook.error?.status], ["failed", 400])
})

test("a discarded record needs skipGaps", async (t) => {
  const stream = await numbers()
  const [{ offset }] = await all(stream.read({ last: 0, before: 3 }))
  await stream.publishSnapshot(offset, {})
  await stream.retain(offset)
  await mount(t, stream, { record: 3 }).shows("live 345")
  await mount(t, stream, { record: 1 }).shows("gone OFFSET_TRIMMED")
  const page = mount(t, stream, { record: 1, skipGaps: true })
  await page.shows("live 345")
  assert.deepEqual([page.hook.record, page.hook.hasOlder], [3, false])
})

test("with a batch as its options, the list continues after that batch", async (t) => {
  const stream = await numbers()
  const [batch] = await all(stream.read({ record: 1, before: 3 }))
  const page = mount(t, stream, batch)
  await page.shows("live 345")
  page.render({ ...batch, record: 0 })
  assert.equal(page.shown(), "live 345")
})

test("the hook takes each record that a read takes", async (t) => {
  const stream = await numbers()
  await mount(t, stream, { record: "4" }).shows("live 45")
  await mount(t, stream, { record: null, last: 2 }).shows("live 45")
  await mount(t, stream, { record: "invoice-7" }).shows("failed INVALID_QUERY")
})

test("the option incarnation ties the list to the stream of its offset", async (t) => {
  const stream = await numbers()
  const [{ offset, incarnation }] = await all(stream.read({ record: 0, before: 4 }))
  await mount(t, stream, { offset, incarnation }).shows("live 45")
  await stream.delete()
  await (await stream.create()).append([6, 6, 6, 6, 6, 6])
  await mount(t, stream, { offset, incarnation }).shows("gone STREAM_REPLACED")
})
