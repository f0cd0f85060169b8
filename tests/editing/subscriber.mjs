// Subscribers that account for each byte of each stream: it was read, or a wake reported it as
// discarded.

import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:http"
import { json } from "node:stream/consumers"
import { setTimeout } from "node:timers/promises"

export const BINARY = { contentType: "application/octet-stream" }
const CLAIM_EVERY_MS = 50

const keyOf = (update) => Buffer.from(update).toString("latin1")

/** What one subscriber has of one stream. */
class Received {
  position = 0
  updates = new Set()
  gaps = []

  /** Processes an element of a wake's `streams`. */
  async process(stream, { acked_offset, discarded, incarnation }) {
    if (discarded) this.#skip(Number(discarded.from_offset), Number(discarded.to_offset))
    let start = Math.max(Number(acked_offset), 0)
    assert.ok(start <= this.position, `unreported gap from ${this.position} to ${start}`)
    for await (const { messages } of stream
      .withIncarnation(incarnation)
      .read({ offset: acked_offset })) {
      for (const update of messages) {
        this.updates.add(keyOf(update))
        start += update.length
      }
      this.position = Math.max(this.position, start)
    }
  }

  #skip(from, to) {
    assert.ok(from <= this.position, `unreported gap from ${this.position} to ${from}`)
    if (to <= this.position) return
    this.gaps.push({ from: this.position, to })
    this.position = to
  }

  /** Checks `updates`, which lie between two offsets. Returns the number of missing ones. */
  verify({ updates, from, to }) {
    const missing = updates.filter((update) => !this.updates.has(keyOf(update)))
    const overlap = (gap) => Math.max(Math.min(gap.to, to) - Math.max(gap.from, from), 0)
    const reported = this.gaps.reduce((sum, gap) => sum + overlap(gap), 0)
    // A gap can also contain updates that were sent again after a kill.
    assert.ok(bytesOf(missing) <= reported, `updates between ${from} and ${to} are lost`)
    return missing.length
  }
}

export const bytesOf = (updates) => updates.reduce((sum, update) => sum + update.length, 0)

/** A failed assertion in the background is an unhandled rejection, and ends the process. */
export class Subscriber {
  isDown = false
  #stopped = new AbortController()
  #received = new Map()

  /** @param {string} url of the subscription */
  constructor(bucket, url) {
    this.bucket = bucket
    this.url = url
  }

  of(id) {
    if (!this.#received.has(id)) this.#received.set(id, new Received())
    return this.#received.get(id)
  }

  async receiveWebhooks(pattern) {
    const listener = createServer(async (request, response) => {
      const wake = await json(request).catch(() => null)
      const isDone = wake && !this.isDown && (await this.#process(wake))
      response.writeHead(isDone ? 200 : 503).end(JSON.stringify({ done: isDone }))
    })
    const { signal } = this.#stopped
    await once(listener.listen({ host: "127.0.0.1", port: 0, signal }), "listening")
    const webhook = { url: `http://127.0.0.1:${listener.address().port}/` }
    assert.ok(await this.#call("PUT", "", { type: "webhook", pattern, webhook }))
    return this
  }

  async pull(pattern) {
    await this.bucket.stream("wakes").create()
    const settings = { type: "pull-wake", pattern, wake_stream: "wakes", lease_ttl_ms: 2000 }
    assert.ok(await this.#call("PUT", "", settings))
    this.working = this.#work()
    return this
  }

  async hasAcknowledgedAll() {
    return (await this.#call("GET", ""))?.streams.every((stream) => !stream.has_pending)
  }

  async stop() {
    this.#stopped.abort()
    await this.working
  }

  async #work() {
    while (!this.#stopped.signal.aborted) {
      await setTimeout(CLAIM_EVERY_MS)
      const wake = !this.isDown && (await this.#call("POST", "/claim", { worker: "one" }))
      if (!wake) continue
      await this.#process(wake)
      const { wake_id, generation, token, streams } = wake
      const offsetOf = (id) => String(this.of(id).position).padStart(20, "0")
      const acks = streams.map(({ path }) => ({ stream: path, offset: offsetOf(path) }))
      const headers = { authorization: `Bearer ${token}` }
      await this.#call("POST", "/ack", { wake_id, generation, acks, done: true }, headers)
    }
  }

  /** Returns false after a trim since the wake was sent. The next wake has to report that. */
  async #process({ streams }) {
    try {
      for (const element of streams) {
        await this.of(element.path).process(this.bucket.stream(element.path, BINARY), element)
      }
      return true
    } catch (error) {
      if (error.code !== "OFFSET_TRIMMED") throw error
      return false
    }
  }

  /** Returns null if the server is down, or there is no wake to claim or to acknowledge. */
  async #call(method, path, body, more) {
    const headers = { ...more, "content-type": "application/json" }
    const answer = await fetch(this.url + path, { method, headers, body: JSON.stringify(body) })
      .then((response) => response.json())
      .catch(() => null)
    if (!answer?.code) return answer
    assert.match(answer.code, /^(NO_PENDING_WORK|ALREADY_CLAIMED|FENCED)$/)
    return null
  }
}
