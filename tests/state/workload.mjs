// Rounds of concurrent commands, each round with one fault. The seed fixes commands and faults,
// but not how the processes interleave.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import { randomFrom } from "../support/random.mjs"

const ACCOUNTS = ["ada", "zoë", "7"]
const COMMANDS_PER_ROUND = 3
const MAX_NOTE_BYTES = 3000
const MAX_FAULT_DELAY_MS = 10

export class Workload {
  /** Each reply to an update, with its request and the `earliest` offset that was current. */
  updates = []
  /** The visible snapshot after each round. */
  snapshots = []
  /** Each reply to a load of the second state, and whether history was `trimmed` by then. */
  counts = []
  #lastId = 0
  #upgraded = new Set()

  constructor(seed, server, history, writers) {
    Object.assign(this, { random: randomFrom(seed), server, history, writers })
  }

  /** The same faults before, during and after a rolling upgrade. */
  async run() {
    const trim = () => this.history.trim()
    const crashes = [this.server, ...this.writers].map((target) => () => target.crash())
    const upgrades = this.writers.map((writer) => () => this.#upgraded.add(writer))
    const faults = [...crashes, trim, trim]
    // So the second state meets a snapshot before the first trim.
    while (this.snapshots.length === 0) await this.#round(() => {})
    for (const phase of [faults, [...faults, ...upgrades], faults]) {
      for (const fault of this.#shuffled(phase)) await this.#round(fault)
    }
  }

  async #round(fault) {
    const repeated = this.#repetitions()
    const commands = this.writers.map((writer, index) => {
      const bookings = Array.from({ length: COMMANDS_PER_ROUND }, () => this.#newBooking())
      return this.#submitAll(writer, [...bookings, ...repeated[index]])
    })
    await Promise.all([...commands, sleep(this.#below(MAX_FAULT_DELAY_MS)).then(fault)])
    const snapshot = await this.history.snapshot()
    if (!snapshot) return
    this.snapshots.push(snapshot)
    await Promise.all(this.writers.map((writer) => this.#count(writer)))
  }

  async #count(writer) {
    const reply = await writer.call({ op: "count", version: 1 })
    this.counts.push({ name: writer.name, reply, trimmed: this.history.trimmed })
  }

  /** For each writer, a recent command of any writer. */
  #repetitions() {
    const recent = this.writers.length * COMMANDS_PER_ROUND
    return this.writers.map(() => {
      const id = this.#lastId - this.#below(recent)
      const update = this.updates.find(({ booking }) => booking.id === id)
      return update ? [update.booking] : []
    })
  }

  async #submitAll(writer, bookings) {
    for (const booking of bookings) await this.#submit(writer, booking)
  }

  async #submit(writer, booking) {
    const version = this.#upgraded.has(writer) ? 2 : 1
    const earliest = Math.max(0, ...this.updates.map(({ reply }) => Number(reply.offset)))
    const reply = await writer.call({ op: "update", version, key: `für ${booking.id}`, booking })
    // Old code cannot continue behind a trim at a newer snapshot.
    if (reply.code === "OFFSET_TRIMMED" && version === 1 && this.#upgraded.size > 0) {
      this.#upgraded.add(writer)
      return this.#submit(writer, booking)
    }
    assert.equal(reply.error, undefined, `${writer.name}: ${reply.error}`)
    const { trimmed } = this.history
    this.updates.push({ name: writer.name, version, booking, reply, earliest, trimmed })
  }

  /** Most are withdrawals, so that `decide` often refuses. */
  #newBooking() {
    return {
      id: ++this.#lastId,
      account: ACCOUNTS[this.#below(ACCOUNTS.length)],
      cents: this.#below(200) - 120,
      note: "x".repeat(this.#below(MAX_NOTE_BYTES)),
    }
  }

  #shuffled(items) {
    const rest = [...items]
    return items.flatMap(() => rest.splice(this.#below(rest.length), 1))
  }

  #below(limit) {
    return Math.floor(this.random() * limit)
  }
}
