// A copy of all events of a stream, which is read without a package and before each trim.

import assert from "node:assert/strict"
import { ledger } from "./model.mjs"

const LEDGER_TYPE = /^application\/json; state-version=(\d); state-name=%4cedger%20%c3%bc$/

export class History {
  /** Each event, with the offset after it. */
  entries = []
  tail = 0
  trimmed = 0
  #url

  constructor(url) {
    this.#url = url
  }

  create() {
    return this.#send("PUT", "", { "content-type": "application/json" })
  }

  close() {
    return this.#send("POST", "", { "stream-closed": "true" })
  }

  async catchUp() {
    const { headers, body } = await this.#send("GET", `?offset=${padded(this.tail)}`)
    for (const event of JSON.parse(body)) {
      this.tail += Buffer.byteLength(JSON.stringify(event)) + 1
      this.entries.push({ event, end: this.tail })
    }
    assert.equal(headers.get("stream-next-offset"), padded(this.tail))
    if (!headers.has("stream-up-to-date")) await this.catchUp()
  }

  /** The visible snapshot, if there is one. */
  async snapshot() {
    const accept = "application/vnd.headwater.frames"
    const { headers, body } = await this.#send("GET", "/bootstrap", { accept })
    const offset = headers.get("stream-snapshot-offset")
    if (offset === "-1") return undefined
    const type = headers.get("stream-snapshot-content-type")
    assert.match(type, LEDGER_TYPE)
    const version = Number(LEDGER_TYPE.exec(type)[1])
    return { offset, version, state: JSON.parse(body.subarray(4, 4 + body.readUInt32BE())) }
  }

  /** Discards what the snapshot covers. */
  async trim() {
    const snapshot = await this.snapshot()
    if (!snapshot) return
    await this.catchUp()
    this.trimmed = Number(snapshot.offset)
    await this.#send("PUT", `/retention/${snapshot.offset}`)
  }

  /** Fails unless `state` is the fold of the events before `offset`. */
  assertFold(source, version, { state, offset, error }) {
    assert.equal(error, undefined, `${source}: ${error}`)
    const { initial, fold } = ledger(version)
    const before = this.entries.filter(({ end }) => end <= Number(offset))
    const expected = {
      state: before.reduce((folded, { event }) => fold(folded, event), initial),
      offset: padded(before.at(-1)?.end ?? 0),
    }
    assert.deepEqual({ source, state, offset }, { source, ...expected })
  }

  async #send(method, suffix, headers) {
    const response = await fetch(this.#url + suffix, { method, headers })
    const body = Buffer.from(await response.arrayBuffer())
    assert.ok(response.ok, `${method} ${suffix}: ${body}`)
    return { headers: response.headers, body }
  }
}

const padded = (offset) => String(offset).padStart(20, "0")
