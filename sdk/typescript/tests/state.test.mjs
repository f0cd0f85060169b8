import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import {
  answerWith,
  command,
  LIST,
  loseNextAnswer,
  openStream,
  recreate,
  SUM,
} from "./state-support.mjs"
import { messagesOf, range, SURFACES, setUp } from "./support.mjs"

const { server } = await setUp()
const REPLACED = { code: "STREAM_REPLACED" }
const stateOf = async (result) => (await result).state

function withdraw(cents) {
  if (cents < 80) throw new Error("no funds")
  return [-50, -30]
}

for (const surface of SURFACES) {
  test(`${surface}: concurrent updates take turns, with one request each`, async () => {
    const { stream, other, network } = await openStream(server, { surface })
    const handle = stream.state(LIST)
    await Promise.all(range(50).map((n) => handle.update(({ length }) => [length + n])))
    assert.deepEqual(network.requests, ["GET bootstrap", ...range(50).map(() => "POST")])
    const { offset, incarnation } = await other.head()
    const state = range(50).map((n) => 2 * n)
    const { origin: _, ...loaded } = await handle.load()
    assert.deepEqual(loaded, { state, offset, incarnation })
  })
}

test("after a conflict, an update reads only the new events", async () => {
  const { stream, other, network } = await openStream(server)
  const handle = stream.state(SUM)
  await handle.load()
  await other.append([7])
  assert.equal(await stateOf(handle.update((sum) => [sum])), 14)
  assert.deepEqual(network.requests, ["GET bootstrap", "POST", "GET", "POST"])
})

test("a command is refused only on the current state", async (t) => {
  const { stream, other } = await openStream(server)
  const handle = stream.state(SUM)
  await handle.load()
  for (const decide of [withdraw, (cents) => (cents < 80 ? [] : [-80])]) {
    await other.append([80])
    assert.notDeepEqual((await handle.update(decide)).events, [])
  }
  const decide = t.mock.fn(withdraw)
  await assert.rejects(handle.update(decide), /no funds/)
  assert.equal(decide.mock.callCount(), 1)
})

test("a stored key gives the first events, whatever decide says now", async () => {
  const { stream, other } = await openStream(server)
  const key = "pay ü+10"
  await other.append([100])
  assert.equal((await other.state(SUM).update(withdraw, { key })).duplicate, false)
  await other.append([1])
  for (const isClosed of [false, true]) {
    if (isClosed) await other.close()
    for (const decide of [withdraw, () => [], () => [5]]) {
      const { state, events, duplicate } = await stream.state(SUM).update(decide, { key })
      assert.deepEqual([state, events, duplicate], [21, [-50, -30], true])
    }
  }
  const prefix = key.slice(0, -1)
  await assert.rejects(stream.state(SUM).update(withdraw, { key: prefix }), /no funds/)
})

test("without /producers, the bootstrap shows that a key is not stored", async () => {
  const { stream, network } = await openStream(server)
  for (const status of [200, 403, 404, 500]) {
    answerWith(network, "GET producers", status)
    await assert.rejects(stream.state(SUM).update(withdraw, { key: "k" }), /no funds/)
  }
})

test("the lookup of a key outlasts an outage", async () => {
  let failures = 0
  const failAtFirst = (request, send) =>
    request === "GET producers" && failures++ < 3 ? Promise.reject(new TypeError()) : send()
  assert.deepEqual(await repeatUpdate({}, failAtFirst), [1])
})

/** A refused command with a stored key. `intercept` gets the requests after its load. */
async function repeatUpdate(options, intercept) {
  const { stream, other, network } = await openStream(server, options)
  await other.append([1], { key: "k" })
  const decide = () => {
    network.intercept = intercept
    return []
  }
  return command(stream, SUM, decide, { key: "k" })
}

test("a command does not take a proxy's 502 for a refusal", async () => {
  const badGateway = (headers) => new Response("", { status: 502, headers })
  const responses = [badGateway(), badGateway({ "retry-after": "4" })]
  assert.deepEqual(await repeatUpdate({}, (_, send) => responses.shift() ?? send()), [1])
  const once = { retryForMs: 0 }
  await assert.rejects(
    repeatUpdate(once, () => badGateway()),
    { status: 502 },
  )
})

test("a command takes neither silence nor a failed connection for a refusal", async () => {
  const silence = sleep(4500)
  assert.deepEqual(await repeatUpdate({}, (_, send) => silence.then(send)), [1])
  const ofBun = Object.assign(new Error("Unable to connect"), { code: "ConnectionRefused" })
  const wrapped = new Error("no server", { cause: new TypeError("fetch failed") })
  for (const error of [wrapped.cause, wrapped, ofBun, new Error("No match")]) {
    const update = repeatUpdate({ retryForMs: 0 }, () => Promise.reject(error))
    await assert.rejects(update, { code: "UNREACHABLE", message: /may be a duplicate/ })
  }
})

for (const contentType of ["application/json", "text/plain"]) {
  test(`${contentType}: after a lost answer, the state has each event once`, async () => {
    const { stream, other, network } = await openStream(server, { contentType })
    const handle = stream.state(LIST)
    loseNextAnswer(network, () => other.append(["c"]))
    const { state, events, duplicate } = await handle.update(() => ["a", "b"])
    assert.deepEqual([state.join(""), events, duplicate], ["abc", ["a", "b"], false])
    assert.deepEqual(await stateOf(handle.update(() => ["d"])), [..."abcd"])
  })
}

test("a handle starts anew on a re-created stream, unless that could be wrong", async () => {
  const { stream, other, network } = await openStream(server)
  const handle = stream.state(SUM)
  const pinned = stream.withIncarnation().state(SUM)
  await handle.update(() => [1])
  await pinned.load()
  await recreate(other, [2])
  assert.equal(await stateOf(handle.update((sum) => [sum])), 4)
  await assert.rejects(
    pinned.update(() => [1]),
    REPLACED,
  )
  await recreate(other, [3, 3])
  const following = handle.follow()
  assert.equal((await following.next()).value.state, 6)
  loseNextAnswer(network, () => recreate(other, [9]))
  await assert.rejects(
    handle.update(() => [1]),
    REPLACED,
  )
  await assert.rejects(following.next(), REPLACED)
  assert.equal(await stateOf(handle.load()), 9)
})

test("failed and cancelled updates store nothing, and do not hold up the next", async () => {
  const { stream, other } = await openStream(server)
  const handle = stream.state(LIST)
  const cancel = new AbortController()
  const hang = () => new Promise(() => cancel.abort())
  await Promise.all([
    assert.rejects(
      handle.update(() => ["a", "poison"]),
      /cannot fold/,
    ),
    assert.rejects(
      handle.update(() => "b"),
      TypeError,
    ),
    assert.rejects(handle.update(hang, cancel), { name: "AbortError" }),
    assert.rejects(
      handle.update(() => ["c"], cancel),
      { name: "AbortError" },
    ),
    handle.update((items) => [items.length]),
  ])
  assert.deepEqual(await messagesOf(other.read()), [0])
})

test("own events are folded as a reader sees them", async () => {
  const { stream } = await openStream(server)
  const { state } = await stream.state(LIST).update(() => [{ at: new Date(0), no: undefined }, [1]])
  assert.deepEqual(state, [{ at: "1970-01-01T00:00:00.000Z" }, [1]])
})

class Tally {
  counts = new Map([["all", { count: 0 }]])
  sameCounts = new Set(this.counts.values())
  time = new Date(0)
  bytes = Buffer.alloc(1)

  add(amount) {
    this.counts.get("all").count += amount
    this.time.setTime(Number(this.time) + amount)
    this.bytes[0] += amount
    return this
  }
}

test("nobody changes the initial state, the kept one, or one that was handed out", async () => {
  const { stream, other } = await openStream(server)
  const initial = new Tally()
  const handle = stream.state({
    name: "own",
    version: 1,
    initial,
    fold: (tally, amount) => tally.add(amount),
  })
  const first = await stateOf(handle.update((tally) => tally.add(50) && [1]))
  await other.append([2])
  const second = await stateOf(handle.load())
  second.add(100)
  const third = await stateOf(handle.update(() => [4]))
  assert.deepEqual(
    [initial, first, third],
    [0, 1, 7].map((sum) => new Tally().add(sum)),
  )
})

test("a class with bound functions needs a method clone", async () => {
  class Counter {
    #count = 0
    add = (amount) => {
      this.#count += amount
      return this
    }
    count = () => this.#count
  }
  const { stream } = await openStream(server)
  const handle = stream.state({
    name: "own",
    version: 1,
    initial: new Counter(),
    fold: (sum, n) => sum.add(n),
  })
  await assert.rejects(handle.load(), /Counter .* clone/)
  Counter.prototype.clone = function () {
    return new Counter().add(this.count())
  }
  assert.equal((await stateOf(handle.update(() => [2]))).count(), 2)
})

test("follow yields each state once through kill -9, beside updates", async () => {
  const { stream, other } = await openStream(server)
  const handle = stream.state(LIST)
  const steps = [
    () => handle.update(() => ["a"]),
    () => server.crash(() => {}).then(() => other.append(["b"])),
    () => other.close(),
  ]
  const seen = []
  for await (const { state } of handle.follow()) {
    seen.push(state)
    await steps.shift()()
  }
  assert.deepEqual(seen, [[], ["a"], ["a", "b"]])
})

test("an invalid definition is refused at once", async () => {
  const { stream } = await openStream(server)
  for (const wrong of [
    { version: 0 },
    { version: "1" },
    { version: 1.5 },
    { fold: undefined },
    { name: undefined },
    { name: "" },
    { name: 7 },
  ]) {
    assert.throws(() => stream.state({ ...SUM, ...wrong }), TypeError)
  }
})

test("a fold that returns the initial state does not change it later", async () => {
  const { stream } = await openStream(server)
  const initial = []
  const fold = (items, item) => (item === "clear" ? initial : LIST.fold(items, item))
  await stream.append(["clear", "tea", "clear", "milk"])
  const { state } = await stream.state({ name: "own", version: 1, initial, fold }).load()
  assert.deepEqual([state, initial], [["milk"], []])
})

test("a fold that returns a shallow copy of the initial state does not change it", async () => {
  const { stream } = await openStream(server)
  await stream.append(["clear", "tea", "clear", "milk"])
  const itemsOf = (state) => state.items ?? state.get("items")
  for (const [initial, clear] of [
    [{ items: [] }, (from) => ({ ...from })],
    [{ items: [] }, (from) => Object.freeze({ ...from })],
    [{ items: [] }, (from, state) => Object.assign(state, from)],
    [new Map([["items", []]]), (from) => new Map(from)],
  ]) {
    const fold = (state, item) =>
      item === "clear" ? clear(initial, state) : itemsOf(state).push(item) && state
    const { state } = await stream.state({ name: "own", version: 1, initial, fold }).load()
    assert.deepEqual([state, initial].map(itemsOf), [["milk"], []])
  }
})
