// Rounds of concurrent transfers between the ledgers of several streams, each round with one fault.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import { randomFrom } from "../support/random.mjs"

export const ACCOUNT = "ada"
export const OPENING_CENTS = 100

const TRANSFERS_PER_ROUND = 2
const MAX_NOTE_BYTES = 1500
const MAX_FAULT_DELAY_MS = 30

export class Transfers {
  /** Each request with its reply. */
  calls = []
  #lastId = 0

  constructor(seed, server, paths, writers) {
    Object.assign(this, { random: randomFrom(seed), server, paths, writers })
  }

  /** Gives each stream its opening balance. */
  async open() {
    for (const path of this.paths) {
      const event = { ...this.#booking(++this.#lastId, OPENING_CENTS), decided_on: 0 }
      const headers = { "content-type": "application/json" }
      const request = { method: "PUT", headers, body: JSON.stringify([event]) }
      assert.equal((await fetch(this.server.url + path, request)).status, 201)
    }
  }

  async run() {
    for (const writer of this.writers) {
      await this.#round(() => this.server.crash())
      await this.#round(() => writer.crash(), writer)
    }
  }

  /** A writer repeats its request after a crash, so the `victim` needs keys. */
  async #round(fault, victim) {
    const keyed = this.calls.filter(({ request }) => request.key)
    const running = this.writers.map((writer) => {
      const newTransfer = () => this.#newTransfer(writer === victim || this.random() < 0.5)
      const requests = Array.from({ length: TRANSFERS_PER_ROUND }, newTransfer)
      if (keyed.length > 0) requests.push(keyed[this.#below(keyed.length)].request)
      return this.#submitAll(writer, requests)
    })
    await Promise.all([...running, sleep(this.#below(MAX_FAULT_DELAY_MS)).then(fault)])
  }

  async #submitAll(writer, requests) {
    for (const request of requests) {
      const reply = await writer.call(request)
      assert.equal(reply.error, undefined, `${writer.name}: ${reply.error}`)
      this.calls.push({ name: writer.name, request, reply })
    }
  }

  #newTransfer(hasKey) {
    const id = ++this.#lastId
    const cents = 1 + this.#below(OPENING_CENTS)
    const from = this.#below(this.paths.length)
    const to = (from + 1 + this.#below(this.paths.length - 1)) % this.paths.length
    return {
      op: "transfer",
      version: 1 + this.#below(2),
      key: hasKey ? `für ${id}` : null,
      paths: [this.paths[from], this.paths[to]],
      bookings: [this.#booking(id, -cents), this.#booking(id, cents)],
    }
  }

  #booking(id, cents) {
    return { id, account: ACCOUNT, cents, note: "x".repeat(this.#below(MAX_NOTE_BYTES)) }
  }

  #below(limit) {
    return Math.floor(this.random() * limit)
  }
}
