// `useStream` as a window on a long stream.

import assert from "node:assert/strict"
import { test } from "node:test"
import { useStream } from "headwater-client/react"
import { createElement, StrictMode } from "react"
import { connect, gate, pass } from "./hook-support.mjs"
import { recreate } from "./state-support.mjs"
import { all, newPath, proxyWithClient, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const { flushSync } = await import("react-dom")
const { createRoot } = await import("react-dom/client")

const between = (from, to) => range(to - from).map((index) => from + index)
const numberOf = (message) => message.n ?? message

async function filled(count, message = (n) => n) {
  const stream = await client.stream(newPath()).create()
  await stream.append(range(count).map(message))
  return stream
}

async function discardBefore(stream, record) {
  const [{ offset }] = await all(stream.read({ last: 0, before: record }))
  await stream.publishSnapshot(offset, {})
  await stream.retain(offset)
}

function List({ page, stream, options }) {
  page.hook = useStream(stream, options)
  page.results.push(page.hook)
  return null
}

function mount(t, stream, options) {
  const page = { results: [] }
  const root = createRoot(document.createElement("div"))
  t.after(() => root.unmount())
  page.render = (stream) => {
    const list = stream && createElement(List, { page, stream, options: { ...options } })
    flushSync(() => root.render(createElement(StrictMode, null, list)))
  }
  /** Waits for the records from `from` to `to`. Checks that no render had a gap or a repeat. */
  page.shows = async (from, to, hasOlder) => {
    const shown = () => [page.hook.record, page.hook.messages.length, page.hook.hasOlder]
    const expected = [from, to - from, hasOlder]
    await until(() => `${shown()}` === `${expected}`).catch(() =>
      assert.deepEqual(shown(), expected),
    )
    for (const { record = 0, messages } of page.results) {
      assert.deepEqual(messages.map(numberOf), between(record, record + messages.length))
    }
  }
  page.render(stream)
  return page
}

/** A stream whose requests for older messages go through `network.older`. */
async function intercepted(count, options) {
  const network = { older: pass, count: 0 }
  const send = (url, init) => {
    if (!url.searchParams.has("max_records")) return fetch(url, init)
    network.count++
    return network.older(() => fetch(url, init))
  }
  const { stream, other } = await connect(server, { fetch: send, multiplex: true, ...options })
  await other.append(range(count))
  return { stream, other, network }
}

test("a sidebar of sixty hooks opens with two requests, and each knows its record", async (t) => {
  const proxy = await proxyWithClient(t, server)
  const paths = range(60).map(() => newPath())
  const streams = await Promise.all(paths.map((path) => client.stream(path).create()))
  await Promise.all(streams.map((stream, number) => stream.append(range(number + 1))))
  await discardBefore(streams[59], 60)
  const pages = paths.map((path) => mount(t, proxy.client.stream(path), { last: 1 }))
  for (const number of range(59)) await pages[number].shows(number, number + 1, number > 0)
  await pages[59].shows(60, 60, false)
  await streams[7].append([8])
  await pages[7].shows(7, 9, true)
  assert.equal(proxy.requests.length, 2)
  await pages[7].hook.loadOlder(3)
  await pages[7].shows(4, 9, true)
})

test("older and live messages join, through a crash and after a close", async (t) => {
  const stream = await filled(10)
  const page = mount(t, stream, { last: 3 })
  await page.hook.loadOlder()
  await page.shows(7, 10, true)
  await Promise.all([page.hook.loadOlder(), stream.append([10])])
  await page.shows(4, 11, true)
  let loading
  await server.crash(async () => {
    await until(() => page.hook.status === "retrying")
    loading = page.hook.loadOlder(1)
  })
  await Promise.all([loading, stream.close(11)])
  await page.shows(3, 12, true)
  await until(() => page.hook.status === "closed")
  await page.hook.loadOlder({ type: "click" })
  await page.shows(0, 12, false)
  assert.equal(page.hook.status, "closed")
  await assert.rejects(page.hook.loadOlder(-1), TypeError)
})

test("older messages that fill several pages arrive in one render, even from a fork's source", async (t) => {
  const large = (n) => ({ n, text: "x".repeat(20_000) })
  const fork = await (await filled(15, large)).fork(newPath())
  await fork.append(between(15, 25).map(large))
  const page = mount(t, fork, { last: 8 })
  await page.shows(17, 25, true)
  page.results.length = 0
  await page.hook.loadOlder()
  await page.shows(9, 25, true)
  assert.ok(page.results.every(({ record }) => record === 17 || record === 9))
})

test("concurrent calls share a request, and maxMessages rises once", async (t) => {
  const { stream, other, network } = await intercepted(20)
  const page = mount(t, stream, { last: 3, maxMessages: 4 })
  await page.shows(17, 20, true)
  await Promise.all([page.hook.loadOlder(), page.hook.loadOlder()])
  await page.shows(14, 20, true)
  assert.equal(network.count, 1)
  await other.append(between(20, 25))
  await page.shows(18, 25, true)
  page.hook.restart()
  await page.shows(22, 25, true)
  await other.append(between(25, 30))
  await page.shows(26, 30, true)
})

test("messages that arrive during a load push out the oldest, without a gap", async (t) => {
  for (const [arriving, first] of [
    [1, 15],
    [5, 19],
  ]) {
    const { stream, other, network } = await intercepted(20)
    const page = mount(t, stream, { last: 3, maxMessages: 3 })
    await page.shows(17, 20, true)
    const held = gate()
    network.older = (send) => held.then(send)
    const loading = page.hook.loadOlder()
    await other.append(between(20, 20 + arriving))
    await until(() => page.hook.messages.at(-1) === 19 + arriving)
    held.open()
    await loading
    await page.shows(first, 20 + arriving, true)
  }
})

test("messages that maxMessages has pushed out can be loaded again", async (t) => {
  const stream = await filled(2)
  const page = mount(t, stream, { maxMessages: 2 })
  await page.shows(0, 2, false)
  await stream.append([2, 3])
  await page.shows(2, 4, true)
  await page.hook.loadOlder()
  await page.shows(0, 4, false)
})

test("a failed load changes neither the list nor its bound, and can be repeated", async (t) => {
  const { stream, other, network } = await intercepted(10)
  const page = mount(t, stream, { last: 2, maxMessages: 2 })
  await page.shows(8, 10, true)
  network.older = () => new Response("", { status: 403 })
  await assert.rejects(page.hook.loadOlder(), { status: 403 })
  await other.append([10])
  await page.shows(9, 11, true)
  network.older = pass
  await page.hook.loadOlder()
  await page.shows(7, 11, true)
  assert.equal(page.hook.error, undefined)
})

test("hasOlder ends at the oldest kept message", async (t) => {
  const stream = await filled(12)
  const [early, overtaken] = [mount(t, stream, { last: 4 }), mount(t, stream, { last: 2 })]
  await early.shows(8, 12, true)
  await overtaken.shows(10, 12, true)
  await discardBefore(stream, 4)
  await early.hook.loadOlder()
  await early.shows(4, 12, false)
  await mount(t, stream, { last: 8 }).shows(4, 12, false)
  await discardBefore(stream, 11)
  await overtaken.hook.loadOlder()
  await overtaken.shows(10, 12, false)
})

test("a discard between the pages of a load leaves no gap", async (t) => {
  const { stream, other, network } = await intercepted(1)
  await other.append(between(1, 12).map((n) => ({ n, text: "x".repeat(20_000) })))
  const page = mount(t, stream, { last: 1 })
  await page.shows(11, 12, true)
  network.older = async (send) => {
    if (network.count === 2) await discardBefore(other, 7)
    return send()
  }
  await page.hook.loadOlder(11)
  await page.shows(7, 12, false)
})

test("record stays right when the list moves across a skipped gap", async (t) => {
  const { stream, other, network } = await connect(server)
  await other.append([0, 1])
  const page = mount(t, stream, { skipGaps: true, maxMessages: 4 })
  await page.shows(0, 2, false)
  const held = gate()
  const reached = gate()
  network.read = (response) => {
    reached.open()
    return held.then(response)
  }
  await other.append([2])
  await reached
  await other.append([3, 4, 5, 6])
  await discardBefore(other, 5)
  held.open()
  await until(() => `${page.hook.messages}` === "1,2,5,6")
  assert.deepEqual([page.hook.record, page.hook.hasOlder], [1, false])
  await other.append([7, 8])
  await until(() => `${page.hook.messages}` === "5,6,7,8")
  assert.deepEqual([page.hook.record, page.hook.hasOlder], [5, false])
})

test("a re-created stream never mixes with the old one, and restart opens it", async (t) => {
  const stream = await filled(10)
  const page = mount(t, stream, { last: 3 })
  await page.shows(7, 10, true)
  await recreate(stream, range(20))
  await assert.rejects(page.hook.loadOlder(), { code: "STREAM_REPLACED" })
  await until(() => page.hook.error)
  await page.shows(7, 10, true)
  page.hook.restart()
  await page.shows(17, 20, true)
  await page.hook.loadOlder()
  await page.shows(14, 20, true)
  assert.deepEqual([page.hook.status, page.hook.error], ["live", undefined])
})

test("restart opens a failed reader again", async (t) => {
  const { stream, other, network } = await connect(server)
  await other.append([0, 1])
  network.read = () => new Response("", { status: 403 })
  const page = mount(t, stream, { last: 1 })
  await until(() => page.hook.status === "failed")
  network.read = pass
  page.hook.restart()
  await page.shows(1, 2, true)
})

test("a load ends without an error or a result after a restart, another stream or an unmount", async (t) => {
  const { stream, network } = await intercepted(10)
  const next = await filled(10)
  for (const leave of [(page) => page.hook.restart(), (p) => p.render(next), (p) => p.render()]) {
    const page = mount(t, stream, { last: 2 })
    await page.shows(8, 10, true)
    const held = gate()
    network.older = (send) => held.then(send)
    const loading = page.hook.loadOlder()
    flushSync(() => leave(page))
    held.open()
    await loading
    await page.shows(8, 10, true)
    assert.ok(page.results.every(({ messages }) => messages.length <= 2))
  }
})

test("a text stream and a snapshot have no older messages", async (t) => {
  const text = await client.stream(newPath(), { contentType: "text/plain" }).create()
  await text.append(["a"])
  await text.append(["b"])
  const json = await filled(4)
  await json.publishSnapshot((await all(json.read({ last: 1, before: 3 })))[0].offset, {})
  for (const page of [mount(t, text, { maxMessages: 1 }), mount(t, json, { bootstrap: true })]) {
    await until(() => page.hook.status === "live")
    await page.hook.loadOlder()
    const { messages, record, hasOlder } = page.hook
    assert.deepEqual([messages.length, record, hasOlder], [1, undefined, false])
  }
})

test("the result keeps its identity until it changes, and its functions always do", async (t) => {
  const stream = await filled(4)
  const page = mount(t, stream, { last: 2 })
  await page.shows(2, 4, true)
  const { hook } = page
  page.render(stream)
  assert.equal(page.hook, hook)
  await hook.loadOlder()
  await page.shows(0, 4, false)
  // The StrictMode of React 18 discards the state of the first render.
  const functions = page.results.slice(1).flatMap(({ loadOlder, restart }) => [loadOlder, restart])
  assert.equal(new Set(functions).size, 2)
})
