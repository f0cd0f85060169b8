import assert from "node:assert/strict"
import { test } from "node:test"
import { syncPresence } from "headwater-client/yjs"
import { Awareness, encodeAwarenessUpdate } from "y-protocols/awareness"
import { Doc } from "yjs"
import { openRoute } from "./documents.mjs"
import { holdTimers } from "./held-timers.mjs"
import { BINARY, newPath, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()
const create = (path = newPath()) => client.stream(path, BINARY).create()

/** A client gives up the request that announces its leave after this time. */
const LEAVE_MS = 2000

/** Without its heartbeat and its timeout, so that only the log can show or remove a person. */
function person(name) {
  const awareness = new Awareness(new Doc())
  clearInterval(awareness._checkInterval)
  awareness.setLocalState({ name })
  return awareness
}

function enter(t, stream, name, options) {
  const [awareness, page, errors] = [person(name), new EventTarget(), []]
  const names = () => [...awareness.getStates().values()].map((state) => state.name).sort()
  const everSeen = new Set()
  awareness.on("change", () => names().map((seen) => everSeen.add(seen)))
  globalThis.addEventListener = page.addEventListener.bind(page)
  const log = syncPresence(awareness, stream, { onError: (e) => errors.push(e), ...options })
  delete globalThis.addEventListener
  t.after(() => log.close())
  const sees = (...expected) => until(() => names().join() === expected.join())
  return { awareness, log, errors, everSeen, sees, fire: (e) => page.dispatchEvent(new Event(e)) }
}

/** The state of somebody who never leaves, and never answers. */
function crashed(name) {
  const awareness = person(name)
  return encodeAwarenessUpdate(awareness, [awareness.clientID])
}

test("a newcomer sees who is there, and nobody from the snapshot or the history", async (t) => {
  const stream = await create()
  await stream.publishSnapshot(await stream.append([crashed("Old")]), crashed("Old"))
  const ada = enter(t, stream, "Ada")
  await ada.log.whenLoaded
  await stream.append([crashed("Recent")])
  const ben = enter(t, stream, "Ben")
  await ben.sees("Ada", "Ben")
  assert.deepEqual([...ben.everSeen].sort(), ["Ada", "Ben"])
})

test("a person disappears on close, on destroy and without a local state", async (t) => {
  holdTimers(t, (ms) => ms === LEAVE_MS)
  const stream = await create()
  const [ada, ben, cleo, dan] = ["Ada", "Ben", "Cleo", "Dan"].map((name) => enter(t, stream, name))
  for (const { sees } of [ada, ben]) await sees("Ada", "Ben", "Cleo", "Dan")
  ben.log.close()
  cleo.awareness.doc.destroy()
  dan.awareness.setLocalState(null)
  await ada.sees("Ada")
  await ben.sees("Ben")
  assert.equal(cleo.log.status, "closed")
})

test("a page disappears on pagehide, and is back on pageshow", async (t) => {
  holdTimers(t, (ms) => ms === LEAVE_MS)
  const stream = await create()
  const [ada, ben] = ["Ada", "Ben"].map((name) => enter(t, stream, name))
  await ada.sees("Ada", "Ben")
  ben.fire("pagehide")
  await ada.sees("Ada")
  const cleo = enter(t, stream, "Cleo")
  await cleo.sees("Ada", "Cleo")
  ben.fire("pageshow")
  for (const { sees } of [ada, ben, cleo]) await sees("Ada", "Ben", "Cleo")
})

test("after an outage, a client sees who is there, and sends only its last state", async (t) => {
  const [path, route] = [newPath(), await openRoute(t, server)]
  const stream = await create(path)
  const [ada, ben] = [enter(t, route.stream(path), "Ada"), enter(t, stream, "Ben")]
  await ada.sees("Ada", "Ben")
  await stream.append([crashed("Before")])
  await ada.sees("Ada", "Before", "Ben")
  route.setOnline(false)
  // A failed append changes `status` before the reader has noticed the outage.
  await until(() => ada.log.readerStatus === "retrying")
  ben.log.close()
  await stream.append([crashed("During")])
  const cleo = enter(t, stream, "Cleo")
  await cleo.log.whenLoaded
  for (const name of ["Al", "Alma"]) ada.awareness.setLocalState({ name })
  route.setOnline(true)
  for (const { sees } of [ada, cleo]) await sees("Alma", "Cleo")
  assert.deepEqual([ada.everSeen.has("During"), cleo.everSeen.has("Al")], [false, false])
})

test("a bad update and an exception of a listener are reported, and presence goes on", async (t) => {
  const stream = await create()
  const ada = enter(t, stream, "Ada")
  await ada.log.whenLoaded
  await stream.append([Buffer.from("not an update")])
  ada.awareness.once("change", () => assert.fail("from the application"))
  enter(t, stream, "Ben")
  await ada.sees("Ada", "Ben")
  assert.deepEqual([ada.log.status, ada.errors.length], ["live", 2])
})

test("the presence stream discards its history while people move", async (t) => {
  const stream = await create()
  const people = ["Ada", "Ben"].map((name) => enter(t, stream, name))
  await people[0].sees("Ada", "Ben")
  let moves = 0
  await until(async () => {
    for (const { awareness } of people) awareness.setLocalStateField("path", range(2000 + moves++))
    return Number((await stream.head()).retainedOffset) > 100_000
  })
  await enter(t, stream, "Cleo").sees("Ada", "Ben", "Cleo")
})

const clockOf = ({ awareness }, observer = awareness) => observer.meta.get(awareness.clientID).clock

function makeOlder({ awareness }, ms) {
  awareness.meta.get(awareness.clientID).lastUpdated -= ms
}

test("a person without timers renews an old state, and no other, at an update", async (t) => {
  const stream = await create()
  const [ada, ben, cleo] = ["Ada", "Ben", "Cleo"].map((name) => enter(t, stream, name))
  for (const one of [ada, ben, cleo]) await one.sees("Ada", "Ben", "Cleo")
  cleo.awareness.setLocalState(null)
  ben.awareness.setLocalState({ name: "Ben" })
  await ada.sees("Ada", "Ben")
  const [ofAda, ofBen, ofCleo] = [ada, ben, cleo].map((one) => clockOf(one))
  // Even a slow machine must not make this state old.
  makeOlder(ben, -600_000)
  for (const one of [ada, cleo]) makeOlder(one, 10_000)
  await stream.append([crashed("Dan")])
  await ben.sees("Ada", "Ben", "Dan")
  await cleo.sees("Ada", "Ben", "Dan")
  await until(() => clockOf(ada, ben.awareness) > ofAda)
  assert.deepEqual([clockOf(ben), clockOf(cleo)], [ofBen, ofCleo])
})

test("a person without a repeating timer renews the state even if nobody else sends", async (t) => {
  const timers = t.mock.method(globalThis, "setTimeout")
  const ada = enter(t, await create(), "Ada")
  const renewal = () => timers.mock.calls.find(({ arguments: [run] }) => run.name === "renewIfOld")
  await until(renewal)
  const [renew, delayMs] = renewal().arguments
  assert.ok(delayMs <= 20_000)
  const before = clockOf(ada)
  makeOlder(ada, 20_000)
  timers.mock.resetCalls()
  renew()
  assert.equal(clockOf(ada), before + 1)
  // The renewal comes back from the stream, and starts the next timer.
  await until(renewal)
})

test("a person sends the next state even if the timer of the last pause is late", async (t) => {
  const stream = await create()
  const [ada, ben] = ["Ada", "Ben"].map((name) => enter(t, stream, name))
  await ben.sees("Ada", "Ben")
  const { setTimeout: start } = globalThis
  const late = (run, ms, ...rest) => start(run, ms === 100 ? 600_000 : ms, ...rest)
  t.mock.method(globalThis, "setTimeout", late)
  for (const name of ["Ann", "Amy"]) {
    await until(() => {
      ada.awareness.setLocalState({ name })
      return ben.awareness.getStates().get(ada.awareness.clientID).name === name
    })
  }
})
