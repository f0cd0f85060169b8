// How `useStreamState` starts, and which parts of its state keep their identity.

import assert from "node:assert/strict"
import { test } from "node:test"
import { createElement, memo } from "react"
import { randomFrom } from "../../../tests/support/random.mjs"
import { reuseEqualParts } from "../dist/state/identity.js"
import {
  connect,
  gate,
  IMMUTABLE,
  MUTABLE,
  mount,
  mountLive,
  offline,
  pass,
} from "./hook-support.mjs"
import { recreate } from "./state-support.mjs"
import { newPath, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

const load = async (stream, definition = MUTABLE) =>
  JSON.parse(JSON.stringify(await stream.state(definition).load()))

async function preload() {
  const connected = await connect(server)
  await connected.other.append(["a"])
  return { ...connected, preloaded: await load(connected.other) }
}

test("a preloaded state shows on the server, and is followed without a bootstrap", async (t) => {
  const { stream, other, network, preloaded } = await preload()
  await other.append(["b"])
  const page = mount(t, { stream, preloaded })
  assert.deepEqual([page.html, network.requests], ["connecting a", []])
  await page.shows("live ab")
  assert.deepEqual([page.states, preloaded.state], [["a", "ab"], ["a"]])
  assert.ok(!network.requests.some(({ url }) => url.pathname.endsWith("bootstrap")))
})

test("a server's render has neither the state nor the unsent events of another", async (t) => {
  const { stream, network, preloaded } = await preload()
  const first = await mountLive(t, { stream, preloaded })
  network.write = offline
  const stored = first.hook.append(["b"])
  const second = mount(t, { stream })
  assert.equal(second.html, "connecting")
  await second.shows("retrying ab")
  network.write = pass
  await stored
})

test("a preloaded state of another stream, name or version is never shown", async (t) => {
  const { stream, other, preloaded } = await preload()
  const warned = t.mock.method(console, "warn", () => {})
  const foreign = [
    (await preload()).preloaded,
    await load(other, { ...MUTABLE, version: 2 }),
    await load(other, { ...MUTABLE, name: "other" }),
    { offset: preloaded.offset },
  ]
  for (const loaded of foreign) {
    const page = await mountLive(t, { stream, preloaded: { ...loaded, state: ["wrong"] } })
    assert.deepEqual(page.states, ["", "a"])
    assert.equal(warned.mock.callCount() > 0, !loaded.origin)
  }
})

test("a preloaded set is used, unless JSON has emptied it", async (t) => {
  const { stream, other } = await preload()
  t.mock.method(console, "warn", () => {})
  const codec = { encode: (set) => [...set], decode: (items) => new Set(items) }
  const definition = {
    ...MUTABLE,
    ...codec,
    initial: new Set(),
    fold: (set, item) => set.add(item),
  }
  const props = { stream, definition, draw: ({ state }) => `${state.size}` }
  const intact = await mountLive(t, { ...props, preloaded: await other.state(definition).load() })
  const emptied = await mountLive(t, { ...props, preloaded: await load(other, definition) })
  assert.deepEqual([intact.html, emptied.html, emptied.hook.state.size], ["1", "0", 1])
})

test("a preloaded state gives way if its stream is trimmed, re-created or deleted", async (t) => {
  const { stream, other, preloaded } = await preload()
  const { offset } = await other.state(MUTABLE, { snapshotEvery: 1 }).update(() => ["b", "c"])
  await other.retain(offset)
  await mount(t, { stream, preloaded }).shows("live abc")
  await recreate(other, ["x", "y"])
  await mount(t, { stream, preloaded }).shows("live xy")
  await other.delete()
  await mount(t, { stream, preloaded }).shows("gone")
  await mount(t, { stream, preloaded, waitForCreation: true }).shows("live")
})

test("a preloaded state that has an event without a response counts it once", async (t) => {
  const { stream, other, network, stored } = await preload()
  const page = await mountLive(t, { stream })
  const responded = gate()
  network.write = (send) => send().then((response) => responded.then(() => response))
  const appended = page.hook.append(["b"])
  await until(async () => (await stored()) === "ab")
  const preloaded = await load(other)
  page.render({ key: 1, preloaded })
  page.render({ key: 2, preloaded, definition: IMMUTABLE })
  responded.open()
  await appended
  await page.shows("live ab")
  assert.deepEqual(page.states, ["", "a", "ab"])
})

test("the hook waits for a command to create its stream, and restarts after gone", async (t) => {
  const stream = client.stream(newPath())
  const page = await mountLive(t, { stream, waitForCreation: true })
  const { command, restart } = page.hook
  await command(["x"], async () => "refused")
  await page.shows("live")
  await command(["a"], () => stream.state(MUTABLE, { create: true }).update(() => ["A"]))
  await page.shows("live A")
  assert.deepEqual(page.states, ["", "x", "", "a", "A"])
  await recreate(stream, ["b"])
  await page.shows("gone A")
  restart()
  await page.hook.append(["c"])
  await page.shows("live bc")
})

test("after failed, restart loads the snapshot that leads past a bad event", async (t) => {
  const { stream, other } = await preload()
  const page = await mountLive(t, { stream })
  await other.append(["poison"])
  await page.shows("failed a")
  const fold = (items, item) => [...items, item[0]]
  await other.state({ ...MUTABLE, fold }, { snapshotEvery: 1 }).load()
  page.hook.restart()
  await page.shows("live ap")
  assert.deepEqual([page.states, page.hook.error], [["", "a", "ap"], undefined])
})

/** An event replaces cards, and moves them to the front. */
const toFront = (cards, changed) => [...changed, ...cards.filter(({ id }) => id !== changed[0].id)]

const Card = memo(({ card, rendered }) => void rendered.add(card))

const BOARDS = {
  immutable: { ...IMMUTABLE, fold: toFront },
  pure: { ...MUTABLE, fold: toFront },
  mutating: { ...MUTABLE, fold: (cards, changed) => Object.assign(cards, toFront(cards, changed)) },
}

for (const [name, definition] of Object.entries(BOARDS)) {
  test(`an event renders one of 2,000 memoised cards if the fold is ${name}`, async (t) => {
    const { stream, other } = await connect(server)
    await other.append([range(2000).map((id) => ({ id, tags: [] }))])
    const rendered = new Set()
    const draw = ({ state }) =>
      state.map((card) => createElement(Card, { key: card.id, card, rendered }))
    const page = await mountLive(t, { stream, definition, draw })
    rendered.clear()
    await page.hook.append([[{ id: 1500, tags: ["mine"] }]])
    await other.append([[{ id: 700, tags: ["theirs"] }]])
    await until(() => page.hook.state[0].id === 700)
    assert.deepEqual(
      [...rendered].map(({ id }) => id),
      [1500, 700],
    )
  })
}

test("with immutable, the hook never looks into the state", async (t) => {
  const { stream, other } = await connect(server)
  let accesses = 0
  const count = { get: () => void accesses++ }
  const initial = { last: "", cards: new Proxy({}, new Proxy({}, count)) }
  const definition = {
    ...IMMUTABLE,
    initial: () => initial,
    fold: (state, last) => ({ ...state, last }),
  }
  const page = await mountLive(t, { stream, definition, draw: ({ state }) => state.last })
  await page.hook.append(["a"])
  await page.hook.command(["b"], () => other.append(["B"]))
  await page.shows("B")
  assert.equal(accesses, 0)
})

test("equal parts keep their identity in maps, sets and dates, and at their own place", () => {
  const cells = [{ on: false }, { on: true }, { on: true }]
  const before = {
    cells,
    map: new Map([[1, { at: new Date(1) }]]),
    set: new Set([{}]),
    at: new Date(1),
  }
  const copy = structuredClone(before)
  copy.cells[0].on = true
  copy.map.set(2, {})
  copy.at.setTime(2)
  const expected = structuredClone(copy)
  const after = reuseEqualParts(before, copy)
  assert.deepEqual(after, expected)
  assert.deepEqual(
    after.cells.map((cell) => cells.indexOf(cell)),
    [-1, 1, 2],
  )
  assert.ok(after.set === before.set && after.map.get(1) === before.map.get(1))
})

test("references within a state survive the reuse of its parts", () => {
  const select = (index) => {
    const state = { items: [{}, {}] }
    return Object.assign(state, { selected: state.items[index], self: state })
  }
  const after = reuseEqualParts(select(0), select(1))
  assert.deepEqual([after.items.indexOf(after.selected), after.self === after], [1, true])
})

test("random edits and moves between columns give only the edited card a new identity", () => {
  const random = randomFrom(1)
  const below = (limit) => Math.floor(random() * limit)
  const column = (first) => ({ cards: range(40).map((n) => ({ id: first + n, tags: [] })) })
  const cardsOf = (columns) => columns.flatMap(({ cards }) => cards)
  let shown = [0, 100, 200].map(column)
  for (const step of range(100)) {
    const copy = structuredClone(shown)
    const [card] = copy[below(3)].cards.splice(below(20), 1)
    copy[below(3)].cards.splice(below(20), 0, card)
    if (step % 2) card.title = `${step}`
    const [expected, before] = [JSON.stringify(copy), cardsOf(shown)]
    shown = reuseEqualParts(shown, copy)
    assert.equal(JSON.stringify(shown), expected)
    assert.deepEqual(
      cardsOf(shown).filter((each) => !before.includes(each)),
      step % 2 ? [card] : [],
    )
  }
})

test("bucket.states keeps the handles that were used last", async () => {
  const lists = client.bucket("demo").states(MUTABLE, { create: true, maxHandles: 2 })
  const [a, b] = ["a", "b", "a", "c"].map((id) => lists(id))
  await b.update(() => [1])
  assert.deepEqual([lists("a") === a, lists("b") === b], [true, false])
  assert.deepEqual((await lists("b").load()).state, [1])
})
