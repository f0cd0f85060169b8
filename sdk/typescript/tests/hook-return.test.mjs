// What `useStreamState` shows when its component returns, and after a deletion or a deploy.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { setImmediate } from "node:timers/promises"
import { connect, gate, MUTABLE, mount, mountLive, offline, pass } from "./hook-support.mjs"
import { recreate } from "./state-support.mjs"
import { newPath, range, setUp, until } from "./support.mjs"

const { server } = await setUp()

const forbidden = () => Response.json({ error: { code: "FORBIDDEN" } }, { status: 403 })

/** A live page whose `preloaded` has the event "a". */
async function visit(t, props) {
  const connected = await connect(server)
  await connected.other.append(["a"])
  const preloaded = await connected.other.state(MUTABLE).load()
  const page = await mountLive(t, { stream: connected.stream, preloaded, ...props })
  return { ...connected, page }
}

async function edit(page, event) {
  await page.hook.append([event])
  await until(() => page.hook.unsent === 0 && page.hook.state.includes(event))
}

async function leave(page) {
  page.render(null)
  await setImmediate()
}

/** Mounts the component again while the server is away. Returns the state of its first render. */
function returnOffline({ page, network }, props = {}) {
  Object.assign(network, { read: offline, tail: offline })
  page.states.length = 0
  page.render(props)
  return page.states[0]
}

/** Returns the state that the component shows once it has noticed the outage. */
async function returnToOutage(tab, props) {
  returnOffline(tab, props)
  await until(() => tab.page.hook.status === "retrying")
  return tab.page.states.at(-1)
}

async function reconnect({ page, network }, text) {
  Object.assign(network, { read: pass, tail: pass })
  await page.shows(text)
}

const RETURNS = {
  "an old preloaded": {},
  "a new object as its definition": { definition: { ...MUTABLE } },
}

for (const [name, props] of Object.entries(RETURNS)) {
  test(`a page that returns with ${name} shows its stored edit`, async (t) => {
    const tab = await visit(t)
    await edit(tab.page, "b")
    await tab.other.append(["c"])
    await tab.page.shows("live abc")
    await leave(tab.page)
    await tab.other.append(["d"])
    assert.equal(returnOffline(tab, props), "abc")
    await reconnect(tab, "live abcd")
    assert.deepEqual(tab.page.states, ["abc", "abcd"])
  })
}

test("a page that returns without preloaded shows its stored edits in an outage", async (t) => {
  const tab = await visit(t, { preloaded: undefined })
  await edit(tab.page, "b")
  const { append } = tab.page.hook
  await leave(tab.page)
  await append(["c"])
  await setImmediate()
  assert.equal(await returnToOutage(tab), "abc")
  await tab.page.hook.append(["d"])
  await tab.other.append(["e"])
  await reconnect(tab, "live abcde")
  assert.deepEqual(tab.page.states, ["", "abc", "abcd", "abcde"])
})

// The component tests of an application do this if they share a client.
for (const when of ["before", "after"]) {
  test(`an edit ${when} the unmount does not affect a new stream of the same name`, async (t) => {
    const { page, other, stream, stored } = await visit(t, { preloaded: undefined })
    const second = await mountLive(t, { stream })
    await leave(second)
    const { append } = page.hook
    if (when === "before") await edit(page, "b")
    await leave(page)
    if (when === "after") await append(["b"])
    await other.delete()
    await other.create()
    page.states.length = second.states.length = 0
    page.render({})
    const appended = page.hook.append(["x"])
    second.render({})
    await Promise.all([appended, second.hook.append(["y"])])
    await page.shows("live xy")
    assert.equal(await stored(), "xy")
    assert.doesNotMatch([...page.states, ...second.states].join(), /a|b/)
  })
}

for (const hasPreloaded of [false, true]) {
  const start = hasPreloaded ? "with preloaded" : "without preloaded"
  test(`component tests without a server, ${start}, see no commands of earlier ones`, async (t) => {
    const { stream, other, network } = await connect(server)
    const preloaded = hasPreloaded ? await other.state(MUTABLE).load() : undefined
    Object.assign(network, { read: offline, tail: offline })
    for (const card of ["a", "b", "c"]) {
      const page = mount(t, { stream, preloaded })
      await page.shows("retrying")
      await page.hook.command([card], async () => {})
      await page.shows(`retrying ${card}`)
      await leave(page)
    }
  })
}

test("a command is kept if only its result has come from the server", async (t) => {
  const { stream, other, network } = await connect(server)
  const preloaded = await other.state(MUTABLE).load()
  Object.assign(network, { read: offline, tail: offline })
  const page = mount(t, { stream, preloaded })
  await page.shows("retrying")
  await page.hook.command(["a"], () => other.state(MUTABLE).update(() => ["a"]))
  await leave(page)
  assert.equal(returnOffline({ page, network }), "a")
})

test("a command is kept if the outage began before the first read of its stream", async (t) => {
  const tab = await visit(t, { preloaded: undefined })
  const stream = await tab.client.stream(newPath()).create()
  await returnToOutage(tab, { stream })
  await tab.page.hook.command(["b"], async () => {})
  await leave(tab.page)
  assert.equal(await returnToOutage(tab, { stream }), "b")
})

test("a command is not repeated after a redirect of Next.js", async (t) => {
  const { page } = await visit(t)
  const redirect = Object.assign(new Error(), { digest: "NEXT_REDIRECT;push;/sign-in;307;" })
  const send = t.mock.fn(() => Promise.reject(redirect))
  await assert.rejects(page.hook.command(["b"], send, { retry: () => true }), redirect)
  assert.equal(send.mock.callCount(), 1)
})

test("the next user of a client sees nothing of a stream that they may not read", async (t) => {
  const { page, network } = await visit(t, { preloaded: undefined })
  await edit(page, "b")
  await leave(page)
  network.read = forbidden
  page.states.length = 0
  page.render({})
  await page.shows("failed")
  assert.deepEqual(page.states, [""])
})

test("a page shows the edits that were stored after it had left, but no failed one", async (t) => {
  t.mock.method(console, "error", () => {})
  const tab = await visit(t)
  const { append, command } = tab.page.hook
  await leave(tab.page)
  const refuse = () => tab.other.append(["c"]).then(() => Promise.reject(new Error("refused")))
  await Promise.allSettled([append(["b"]), command(["x"], refuse)])
  // The hook cannot learn where this command's event is.
  tab.network.tail = offline
  await command(["d"], () => tab.other.append(["D"]))
  await setImmediate()
  assert.equal(returnOffline(tab), "abd")
  await reconnect(tab, "live abcD")
})

for (const when of ["before", "after"]) {
  test(`a command that is refused by its result ${when} the unmount does not return`, async (t) => {
    const fold = t.mock.fn(MUTABLE.fold)
    const tab = await visit(t, { definition: { ...MUTABLE, fold } })
    const { command } = tab.page.hook
    const left = gate()
    tab.network.read = (receive) => left.then(receive)
    const refuse = async () => {
      await tab.other.append(["c"])
      const { offset, incarnation } = await tab.other.state(MUTABLE).load()
      if (when === "after") await left
      return { isRefused: true, offset, incarnation }
    }
    const refused = command(["x"], refuse)
    if (when === "before") await refused
    await leave(tab.page)
    left.open()
    await refused
    await until(() => fold.mock.calls.some((call) => call.arguments[1] === "c"))
    await setImmediate()
    assert.equal(returnOffline(tab), "ac")
  })
}

test("a newer preloaded replaces the kept state, also that of a new stream", async (t) => {
  const tab = await visit(t)
  await edit(tab.page, "b")
  await leave(tab.page)
  await tab.other.append(["c"])
  assert.equal(returnOffline(tab, { preloaded: await tab.other.state(MUTABLE).load() }), "abc")
  await leave(tab.page)
  await recreate(tab.other, ["x"])
  assert.equal(returnOffline(tab, { preloaded: await tab.other.state(MUTABLE).load() }), "x")
})

test("the kept state of a new stream replaces a longer preloaded of the deleted one", async (t) => {
  const tab = await visit(t)
  await tab.other.delete()
  await tab.other.create()
  await tab.page.shows("gone a")
  tab.page.hook.restart()
  await tab.page.shows("live")
  await edit(tab.page, 1)
  await leave(tab.page)
  assert.equal(returnOffline(tab), "1")
})

for (const signOut of ["discardUnsent", "forgetToken"]) {
  test(`${signOut} drops the kept state, before or after the unmount`, async (t) => {
    for (const isMounted of [true, false]) {
      const tab = await visit(t)
      await edit(tab.page, "b")
      if (!isMounted) await leave(tab.page)
      tab.client[signOut]()
      await leave(tab.page)
      assert.equal(await returnToOutage(tab, { preloaded: undefined }), "")
    }
  })
}

test("the kept edits go if the stream is deleted or may no longer be read", async (t) => {
  for (const isDeleted of [true, false]) {
    const tab = await visit(t, { preloaded: undefined, waitForCreation: true })
    const { append } = tab.page.hook
    await leave(tab.page)
    await append(["b"])
    await setImmediate()
    assert.equal(await returnToOutage(tab), "b")
    if (isDeleted) await tab.other.delete()
    Object.assign(tab.network, { read: isDeleted ? pass : forbidden, tail: pass })
    await tab.page.shows(isDeleted ? "live" : "failed")
  }
})

test("a client keeps the states of the 50 streams that were edited last", async (t) => {
  const tab = await visit(t, { preloaded: undefined })
  const streams = await Promise.all(range(51).map(() => tab.client.stream(newPath()).create()))
  for (const stream of streams) {
    tab.page.render({ stream })
    await edit(tab.page, "b")
  }
  await leave(tab.page)
  const shown = []
  for (const at of [0, 1, 50]) {
    shown.push(await returnToOutage(tab, { key: at, stream: streams[at] }))
  }
  assert.deepEqual(shown, ["", "b", "b"])
})

test("calls without a component do not add up to a full queue", async (t) => {
  const { page } = await visit(t)
  const { append } = page.hook
  await leave(page)
  for (const _ of range(3)) {
    await Promise.all(range(4000).map(() => append([0])))
    await setImmediate()
  }
  page.render({ draw: ({ state }) => `${state.length}` })
  await page.shows("12001")
})

for (const way of ["restart", "return"]) {
  test(`the command that creates a deleted stream again counts once after a ${way}`, async (t) => {
    const { page, other } = await visit(t, { waitForCreation: true })
    await edit(page, "a long event")
    if (way === "return") await leave(page)
    await other.delete()
    if (way === "return") page.render({})
    else await until(() => page.hook.status === "gone").then(page.hook.restart)
    await page.shows("live")
    page.states.length = 0
    const responded = gate()
    const send = () => other.create().then(() => other.append(["x"]).then(() => responded))
    const matches = t.mock.fn(() => true)
    page.hook.command(["x"], send, { matches })
    await until(() => matches.mock.callCount() > 0)
    page.render({})
    responded.open()
    await other.append(["y"])
    await page.shows("live xy")
    assert.deepEqual(page.states, ["x", "xy"])
  })
}

test("the recipe for Next.js retries a proxy's error, but not an action that is gone", async (t) => {
  const manual = readFileSync(new URL("../../../docs/guides/react.md", import.meta.url), "utf8")
  const source = /^const retry = (.*)/m.exec(manual)[1].replace(": Error", "")
  const gone = new Error("Server Action was not found on the server.")
  const isGone = (error) => error === gone
  const retry = new Function("unstable_isUnrecognizedActionError", `return ${source}`)(isGone)
  const { page } = await visit(t)
  const errors = [new Error("An unexpected response was received from the server."), gone]
  const send = t.mock.fn(() => Promise.reject(errors.shift()))
  await assert.rejects(page.hook.command(["b"], send, { retry }), isGone)
  await page.shows("live a")
  assert.deepEqual([send.mock.callCount(), isGone(page.hook.error)], [2, true])
})
