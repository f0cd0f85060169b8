// The package in each browser engine. The server is on another origin, behind an HTTP/1.1 proxy that
// records the requests, and each request has a token.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { Headwater } from "headwater-client"
import { syncYDoc } from "headwater-client/yjs"
import { Doc } from "yjs"
import { hang, heldUntil, openProxy, pass } from "../../sdk/scenarios/tests/proxy.mjs"
import { startServer, until } from "../support/server.mjs"
import { ENGINES, openTabs } from "./browsers.mjs"
import { EXPECTED } from "./scenario.mjs"
import { needs, openFront } from "./support.mjs"

const HIDDEN_TABS = 10
const LIVE = /^(GET|POST) .*[?&]live=/
const LIB = `
  export { Headwater } from "headwater-client"
  export { syncYDoc } from "headwater-client/yjs"
  export { Doc } from "yjs"
  export { scenario } from "./scenario.mjs"`

// No live read ends by itself during a test.
const NO_TIMEOUTS = ["--sse-max-duration", "10m", "--long-poll-timeout", "5m"]
const SERVE = ["serve", "--bucket", "demo", ...NO_TIMEOUTS]
const server = await startServer(process.env.HEADWATER_BINARY, SERVE)
after(() => server.stop())
const front = await openFront({ after }, server.url)
const direct = new Headwater(server.url)

const range = (length) => Array.from({ length }, (_, index) => index)
const requestsOf = (proxy) => proxy.matching(/^(?!OPTIONS)/)
const openLiveReads = (proxy) => proxy.matching(LIVE).filter(({ isOpen }) => isOpen)

async function newStream(messages = [], bucket = "demo", options = {}) {
  const path = `/${bucket}/${randomUUID()}`
  const stream = await direct.stream(path, options).create()
  if (messages.length > 0) await stream.append(messages)
  return { path, stream }
}

async function messagesOf(stream) {
  const messages = []
  for await (const batch of stream.read()) messages.push(...batch.messages)
  return messages
}

/** Gives each tab a global `client`, whose requests pass through a new proxy. */
async function connect(t, ...tabs) {
  const proxy = await openProxy(t, server.url)
  const create = (url) => {
    window.stopped?.abort()
    window.stopped = new AbortController()
    window.client = new lib.Headwater(url, "token", { timeoutMs: 600_000 })
    window.received = []
  }
  await Promise.all(tabs.map((tab) => tab.run(create, proxy.url)))
  return proxy
}

/** Runs in a page. Starts readers, which add their messages to the global `received`. */
function follow(paths, options) {
  const { client, received, stopped } = window
  for (const path of paths) {
    const batches = client.stream(path).follow({ ...options, signal: stopped.signal })
    const read = async () => {
      for await (const { messages } of batches) received.push(...messages)
    }
    read()
  }
}

/** Runs in a page. The number of locks that all tabs hold for a server. */
async function heldLocks(server) {
  const { held } = await navigator.locks.query()
  return held.filter(({ name }) => name.endsWith(server)).length
}

const stop = (tabs) => Promise.all(tabs.map((tab) => tab.run(() => window.stopped.abort())))
const receives = (tab, message) => until(() => tab.run((it) => received.includes(it), message))

/** Runs in a page. Each client has its own live request, which `stops[index].abort()` ends. */
function followSeparately(url, path, count) {
  window.stops ??= []
  for (let index = 0; index < count; index++) {
    const stop = new AbortController()
    window.stops.push(stop)
    window.stopped.signal.addEventListener("abort", () => stop.abort())
    const stream = new lib.Headwater(url, "visible", { timeoutMs: 600_000 }).stream(path)
    const read = async () => {
      for await (const _ of stream.follow({ signal: stop.signal }));
    }
    read()
  }
}

/** Two hidden tabs hold a connection each, until the visible page opens its fourth live request. */
async function crowd(t, { visible, hidden }) {
  const behind = hidden.slice(0, 2)
  const proxy = await connect(t, visible, ...behind)
  const { path } = await newStream()
  const readsOf = (token) =>
    openLiveReads(proxy).filter(({ headers }) => headers.authorization === `Bearer ${token}`)
  const hold = (ofVisible, ofHidden) =>
    until(() => readsOf("visible").length === ofVisible && readsOf("token").length === ofHidden)
  for (const tab of behind) await tab.run(follow, [path])
  await hold(0, 2)
  const first = readsOf("token")
  await visible.run(followSeparately, proxy.url, path, 3)
  await hold(3, 2)
  await visible.run((path) => client.stream(path).append(["three"]), path)
  for (const tab of behind) await receives(tab, "three")
  assert.ok(first.every(({ isOpen }) => isOpen))
  await visible.run(followSeparately, proxy.url, path, 1)
  await hold(4, 0)
  return { proxy, path, behind, hold }
}

/** Each check gets the visible tab and the hidden ones. The one that closes a tab comes last. */
const CHECKS = {
  async "the scenario runs"(_t, { name, visible }) {
    const results = await visible.run((...all) => lib.scenario(...all), server.url, name, front.url)
    assert.deepEqual(results, EXPECTED)
  },

  async "ten appends take one preflight"(t, { visible }) {
    const proxy = await connect(t, visible)
    const { path, stream } = await newStream()
    await visible.run(async (path) => {
      for (let number = 0; number < 10; number++) await client.stream(path).append([number])
    }, path)
    assert.deepEqual(await messagesOf(stream), range(10))
    assert.equal(requestsOf(proxy).length, 10)
    assert.equal(proxy.matching(/^OPTIONS/).length, 1)
  },

  async "appends share requests, and do not wait for lost ones"(t, { visible }) {
    const proxy = await connect(t, visible)
    proxy.always(/^POST \/demo\/lost/, hang)
    const elapsedMs = await visible.run(async (url) => {
      const options = { fetch: (url, init) => fetch(url, init), timeoutMs: 600_000 }
      const bucket = new lib.Headwater(url, null, options).bucket("demo")
      const stream = await bucket.stream("after-lost").create()
      for (let count = 0; count < 4; count++) {
        bucket
          .stream(`lost-${count}`)
          .append([0], { signal: stopped.signal })
          .catch(() => {})
        await new Promise((resolve) => setTimeout(resolve, 50))
      }
      const start = performance.now()
      for (let count = 0; count < 5; count++) {
        await Promise.all([stream.append([1]), stream.append([2], { key: `key-${count}` })])
      }
      stopped.abort()
      return performance.now() - start
    }, proxy.url)
    assert.equal(proxy.matching(/^POST \/-\/append/).length, 5)
    // The longest pause between two requests is 10 s.
    assert.ok(elapsedMs < 30_000)
  },

  async "two readers of one URL do not wait for each other"(t, { visible }) {
    const proxy = await connect(t, visible)
    const { path } = await newStream([1])
    for (const pattern of [/^GET/, /^POST/]) {
      proxy.always(
        pattern,
        heldUntil(() => proxy.matching(pattern).length > 1),
      )
    }
    await visible.run(follow, [path])
    await visible.run((url) => {
      window.client = new lib.Headwater(url, "token")
    }, proxy.url)
    await visible.run(follow, [path])
    await until(() => openLiveReads(proxy).length === 2)
    const [first, second] = proxy.matching(/^GET/)
    assert.equal(first.line, second.line)
    assert.ok(second.time - first.time < 15_000, "Chromium waits for its cache for 20 s")
    await stop([visible])
  },

  async "a sidebar of sixty streams opens with two requests"(t, { visible }) {
    const proxy = await connect(t, visible)
    const channels = await Promise.all(range(60).map((number) => newStream(["old", number])))
    const paths = channels.map(({ path }) => path)
    await visible.run(follow, paths, { last: 1 })
    await receives(visible, 59)
    await channels[7].stream.append(["new"])
    await receives(visible, "new")
    assert.deepEqual(await visible.run(() => received), [...range(60), "new"])
    assert.equal(requestsOf(proxy).length, 2)
    await stop([visible])
  },

  async "a hidden tab with two live reads needs no further request"(t, { name, hidden }) {
    const [tab] = hidden
    const proxy = await connect(t, tab)
    await direct.bucket(`second-${name}`).create()
    const streams = [await newStream(), await newStream([], `second-${name}`)]
    const paths = streams.map(({ path }) => path)
    await tab.run(follow, paths)
    await until(() => openLiveReads(proxy).length === 2)
    for (const number of range(6)) {
      await streams[number % 2].stream.append([number])
      await receives(tab, number)
    }
    assert.equal(requestsOf(proxy).length, 4)

    // The tab keeps its right to both connections when it opens them again.
    proxy.disconnect()
    await until(() => requestsOf(proxy).length > 4 && openLiveReads(proxy).length === 2)
    assert.equal(requestsOf(proxy).length, proxy.matching(LIVE).length + 2)
    await stop([tab])
  },

  async "ten hidden tabs get their messages, and leave connections free"(t, { visible, hidden }) {
    const proxy = await connect(t, visible, ...hidden)
    const { path } = await newStream(["first"])
    const allReceive = (message) => Promise.all(hidden.map((tab) => receives(tab, message)))
    for (const tab of hidden) await tab.run(follow, [path])
    await allReceive("first")
    await until(() => openLiveReads(proxy).length === 2)
    await visible.run(follow, [path])
    await until(() => openLiveReads(proxy).length === 3)
    const start = performance.now()
    await visible.run((path) => client.stream(path).append(["second"]), path)
    await allReceive("second")
    t.diagnostic(`all had the message after ${Math.round(performance.now() - start)} ms`)
    assert.ok(openLiveReads(proxy).length <= 3)

    // The last two tabs get the connections that the others give up.
    const earlier = proxy.matching(LIVE)
    await stop([visible, ...hidden.slice(0, -2)])
    await until(() => openLiveReads(proxy).filter((read) => !earlier.includes(read)).length === 2)
    await stop(hidden)
  },

  async "a tab keeps its connection when another tab hides it"(t, { visible }) {
    const proxy = await connect(t, visible)
    const { path, stream } = await newStream()
    const locks = () => visible.run(heldLocks, proxy.url)
    await visible.run(follow, [path])
    await until(() => openLiveReads(proxy).length === 1)
    assert.equal(await locks(), 0)
    await visible.run(() => {
      window.other = window.open("about:blank")
    })
    await until(() => visible.run(() => document.hidden))
    await until(async () => (await locks()) === 1)
    await stream.append(["while hidden"])
    await receives(visible, "while hidden")
    await visible.run(() => other.close())
    await until(async () => (await locks()) === 0)
    assert.equal(requestsOf(proxy).length, 2)
    await stop([visible])
  },

  async "a page has the connections of hidden tabs while it has four live requests"(t, tabs) {
    const { path, behind, hold } = await crowd(t, tabs)
    const start = performance.now()
    await tabs.visible.run((path) => client.stream(path).append(["four"]), path)
    await Promise.all(behind.map((tab) => receives(tab, "four")))
    t.diagnostic(`both had the message after ${Math.round(performance.now() - start)} ms`)
    await hold(4, 0)
    await tabs.visible.run(() => stops.pop().abort())
    await hold(3, 2)
    await stop([tabs.visible, ...behind])
  },

  async "a page gives the connections back when another tab hides it"(t, tabs) {
    const { proxy, path, behind, hold } = await crowd(t, tabs)
    await tabs.visible.run(() => {
      window.other = window.open("about:blank")
    })
    // Now it is one of three hidden tabs, which share two connections.
    await until(() => openLiveReads(proxy).length <= 2)
    await direct.stream(path).append(["hidden"])
    for (const tab of behind) await receives(tab, "hidden")
    await until(() => openLiveReads(proxy).length === 2)
    await tabs.visible.run(() => other.close())
    await hold(4, 0)
    await stop([tabs.visible, ...behind])
  },

  async "a page gives the connections back when it leaves"(t, tabs) {
    const { behind, hold } = await crowd(t, tabs)
    await tabs.visible.leave(() => location.assign(`/crowded${location.search}`))
    await hold(0, 2)
    await stop(behind)
  },

  async "a page takes the connections again after a second such page has left"(t, tabs) {
    const { proxy, behind } = await crowd(t, tabs)
    // A test has only one visible page, so a hidden tab takes the locks as a second one would.
    const second = tabs.hidden[2]
    await connect(t, second)
    const locks = async (kind) => {
      const all = await second.run(() => navigator.locks.query())
      return all[kind].filter(({ name }) => name.endsWith(proxy.url))
    }
    const before = await locks("held")
    await second.run((held) => {
      const left = new Promise((resolve) => stopped.signal.addEventListener("abort", resolve))
      for (const { name } of held) navigator.locks.request(name, { steal: true }, () => left)
    }, before)
    await until(async () => (await locks("pending")).length === 2)
    await stop([second])
    const isOfVisible = ({ clientId }) => clientId === before[0].clientId
    await until(async () => (await locks("held")).filter(isOfVisible).length === 2)
    await stop([tabs.visible, ...behind])
  },
}

for (const state of ["visible", "hidden"]) {
  CHECKS[`a ${state} page holds nothing in the back/forward cache`] = async (t, tabs) => {
    const tab = state === "visible" ? tabs.visible : tabs.hidden[0]
    const proxy = await connect(t, tab)
    const { path, stream } = await newStream(["before"])
    await tab.run(follow, [path])
    await until(() => openLiveReads(proxy).length === 1)
    await tab.leave(() => location.assign(`/away${location.search}`))
    await until(async () => (await tab.run(heldLocks, proxy.url)) === 0)
    await until(() => openLiveReads(proxy).length === 0)
    // Firefox caches no page that has an open request.
    if (tabs.name === "firefox") return
    await stream.append(["meanwhile"])
    await tab.leave(() => history.back())
    assert.ok(await tab.run(() => "received" in window), "the page was loaded again")
    await until(() => openLiveReads(proxy).length === 1)
    await receives(tab, "meanwhile")
    assert.deepEqual(await tab.run(() => received), ["before", "meanwhile"])
    await stop([tab])
  }
}

const EXITS = {
  navigates: () => location.assign(`/left${location.search}`),
  reloads: () => location.reload(),
  closes: () => window.close(),
}

/** Holds the appends of a page until it has left. One that the browser cancels is lost. */
function holdAppends(proxy) {
  const network = { isHolding: true }
  proxy.always(/^POST \/(?!-\/read)/, async (exchange) => {
    await until(() => !network.isHolding)
    if (!exchange.response.destroyed) await pass(exchange)
  })
  return network
}

for (const [how, exit] of Object.entries(EXITS)) {
  CHECKS[`a page that ${how} stores the queues of a writer and a document`] = async (t, tabs) => {
    const tab = how === "closes" ? tabs.hidden.at(-1) : tabs.visible
    const proxy = await connect(t, tab)
    const binary = { contentType: "application/octet-stream" }
    const [list, document] = [await newStream(), await newStream([], "demo", binary)]
    await tab.run(
      async (list, document, binary) => {
        const text = new lib.Doc().getText()
        const writer = client.stream(list).writer()
        await lib.syncYDoc(text.doc, client.stream(document, binary)).whenLoaded
        window.write = (letter) => {
          writer.append(letter)
          text.insert(text.length, letter)
        }
      },
      list.path,
      document.path,
      binary,
    )
    await until(() => openLiveReads(proxy).length === 1)
    const network = holdAppends(proxy)
    await tab.run(() => write("a"))
    await until(() => proxy.matching(/^POST \/(?!-\/read)/).length > 0)
    await tab.run(() => ["b", "c"].forEach(write))
    await tab.leave(exit)
    await until(() => openLiveReads(proxy).length === 0)
    network.isHolding = false
    await until(async () => (await messagesOf(list.stream)).length >= 3)
    assert.deepEqual(await messagesOf(list.stream), ["a", "b", "c"])
    await until(async () => {
      const doc = new Doc()
      const log = syncYDoc(doc, document.stream)
      await log.whenLoaded
      await log.close()
      return `${doc.getText()}` === "abc"
    })
  }
}

const IMPOSSIBLE = {
  // It sends no request after `window.close()`. The step `examples` closes tabs as a user does.
  chromium: /^a page that closes/,
  // In MiniBrowser, `window.open()` leaves the page visible.
  webkit: /when another tab hides it$/,
}

for (const [name, engine] of Object.entries(ENGINES)) {
  const skip = needs(engine.program).skip || needs("Xvfb").skip
  test(name, { skip }, async (t) => {
    const tabs = await openTabs(t, engine, HIDDEN_TABS + 1, LIB)
    let hidden
    await until(async () => {
      const states = await Promise.all(tabs.map((tab) => tab.run(() => document.hidden)))
      hidden = tabs.filter((_, index) => states[index])
      return hidden.length === HIDDEN_TABS
    })
    const visible = tabs.find((tab) => !hidden.includes(tab))
    for (const [title, check] of Object.entries(CHECKS)) {
      if (IMPOSSIBLE[name]?.test(title)) continue
      await t.test(title, (t) => check(t, { name, visible, hidden }))
    }
  })
}
