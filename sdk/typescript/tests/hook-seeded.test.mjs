// Random orders of calls, responses, reads, refusals and remounts. `SEEDS` sets the number of runs.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout } from "node:timers/promises"
import { randomFrom } from "../../../tests/support/random.mjs"
import { holdTimers } from "./held-timers.mjs"
import { connect, IMMUTABLE, MUTABLE, mountLive, offline } from "./hook-support.mjs"
import { range, setUp, until } from "./support.mjs"

const { server } = await setUp()
const STEPS = 250
/** Both users store this event. Each other one is unique: `own7`, `refused8`, `their9`. */
const EQUAL = "="

/** Requests and responses wait here until the test lets them pass. */
class Schedule {
  #waiting = []
  #isOver = false

  constructor(seed) {
    this.random = randomFrom(seed)
  }

  pick(items) {
    return items[Math.floor(this.random() * items.length)]
  }

  #turn() {
    return this.#isOver || new Promise((resolve) => this.#waiting.push(resolve))
  }

  async delay(send, lossRate = 0) {
    await this.#turn()
    const response = await send()
    await this.#turn()
    return !this.#isOver && this.random() < lossRate ? offline() : response
  }

  passOne() {
    this.#waiting.splice(this.pick(range(this.#waiting.length)), 1)[0]?.()
  }

  end() {
    this.#isOver = true
    for (const resolve of this.#waiting) resolve()
  }
}

/** The backend stores a command's event in upper case. */
const lasting = (state) =>
  state.map((event) => event.toLowerCase()).filter((event) => !event.startsWith("refused"))
const countOf = (events, wanted) => events.filter((event) => event === wanted).length

/** Each render of a mounted component has each event at most once, and loses none. */
function check(renders) {
  let before = []
  for (const { state, issued, owed } of renders) {
    const events = lasting(state)
    for (const event of new Set([...before, ...events, ...owed])) {
      const count = countOf(events, event)
      assert.ok(count <= countOf(issued, event), `${event} counts twice in ${state}`)
      assert.ok(count >= countOf(before, event), `${event} has left ${state}`)
      assert.ok(count >= countOf(owed, event), `${event} does not show in ${state}`)
    }
    const own = events.filter((event) => event.startsWith("own"))
    assert.deepEqual(
      own,
      issued.filter((event) => own.includes(event)),
    )
    before = events
  }
}

for (const seed of range(Number(process.env.SEEDS ?? 4))) {
  test(`own events show once, stay, and keep their order, with seed ${seed}`, async (t) => {
    // A failed command is taken back if the schedule holds its request for the tail for 3 s.
    holdTimers(t, (ms) => ms === 3000)
    const { client, stream, other, network, stored } = await connect(server)
    const schedule = new Schedule(seed)
    const [issued, mounts] = [[], []]
    const propsOfMount = () => {
      const mount = { renders: [], owed: [] }
      const draw = ({ state }) => {
        mount.renders.push({ state, issued: [...issued], owed: [...mount.owed] })
        return state.join("")
      }
      return { key: mounts.push(mount), draw, definition: schedule.pick([MUTABLE, IMMUTABLE]) }
    }
    const pages = []
    for (const _ of range(1 + (seed % 2)))
      pages.push(await mountLive(t, { stream, ...propsOfMount() }))
    network.read = network.tail = (send) => schedule.delay(send)
    network.write = (send, body) => {
      const refuse = () => new Response("", { status: 422 })
      return schedule.delay(body.includes("refused") ? refuse : send, 0.1)
    }

    const issue = (...kinds) => {
      const kind = schedule.pick(kinds)
      issued.push(kind === EQUAL ? EQUAL : `${kind}${issued.length}`)
      return issued.at(-1)
    }
    const issueOwn = () => {
      const event = issue("own", "own", "refused", EQUAL)
      for (const { owed } of mounts) owed.push(...lasting([event]))
      return event
    }
    const backend = other.state(MUTABLE, { snapshotEvery: 5 })
    const command = ({ hook }) => {
      const event = issueOwn()
      const decide = () => (event.startsWith("refused") ? assert.fail() : [event.toUpperCase()])
      const respond = schedule.pick([(updated) => updated, () => {}])
      const send = ({ key }) =>
        schedule.delay(() => backend.update(decide, { key }), 0.2).then(respond)
      const matches = schedule.pick([undefined, (stored) => stored === event.toUpperCase()])
      hook.command([event], send, { retry: schedule.random() < 0.5, matches })
    }
    const loads = [undefined]
    const actions = [
      command,
      ({ hook }) => void hook.append([issueOwn()]),
      () => other.append([issue("their", EQUAL)]),
      async (page) => {
        loads.push(await backend.load())
        page.render({
          ...propsOfMount(),
          preloaded: schedule.pick([undefined, ...loads.slice(-2)]),
        })
      },
    ]
    for (const _ of range(STEPS)) {
      if (schedule.random() < 0.2) await schedule.pick(actions)(schedule.pick(pages))
      else await setTimeout(2, schedule.passOne())
    }

    schedule.end()
    await until(() => client.unsent === 0)
    for (const page of pages) await page.shows(await stored())
    const { state } = await backend.load()
    assert.deepEqual(state.map((event) => event.toLowerCase()).sort(), lasting(issued).sort())
    for (const { renders } of mounts) check(renders)
  })
}
