// A recording in a bucket with a default rule and two subscriptions, through outages of the
// subscribers and `kill -9`.
//
// The same updates go to three streams: a document on each surface, and a log without snapshots.
// A late joiner gets the right text from the documents, and an error from the log. Each subscriber
// has each update or a report of the gap.

import assert from "node:assert/strict"
import { LoroDoc } from "loro-crdt"
import { startServer, until } from "../support/server.mjs"
import { Headwater, syncLoroDoc } from "./client.mjs"
import { BINARY, bytesOf, Subscriber } from "./subscriber.mjs"
import { textOf, updatesOf } from "./updates.mjs"

const SERVE = ["serve", "--webhook-loopback", "--snapshot-grace", "500ms"]
const RULE = "max-messages=20, max-unacked-age=1s"
/** Each round writes an equal part of the recording. */
const ROUNDS = [
  {},
  { outage: true },
  { kill: true },
  { kill: true },
  { outage: true, kill: true },
  {},
]

export async function replayUnderRule(binary, trace) {
  const updates = updatesOf(trace)
  const server = await startServer(binary, SERVE)
  const replay = new Replay(server)
  try {
    const size = Math.ceil(updates.length / ROUNDS.length)
    const parts = ROUNDS.map((_, round) => updates.slice(round * size, (round + 1) * size))
    // The rule meets the documents before their first snapshot.
    await replay.start(bytesOf(parts[0]) + 1)
    for (const [round, part] of parts.entries()) await replay.play(round, part)
    return `${updates.length} updates, ${await replay.verify(trace.endContent)}`
  } finally {
    await replay.stop()
    await server.stop()
  }
}

class Replay {
  #expected = new LoroDoc()
  #targets = []
  #subscribers = []
  #kills = 0

  constructor(server) {
    this.server = server
  }

  async start(snapshotEvery) {
    const { url } = this.server
    const client = new Headwater(url)
    await fetch(`${url}/ruled`, { method: "PUT", headers: { "stream-retention": RULE } })
    const subscriber = (id) =>
      new Subscriber(client.bucket("ruled"), `${url}/-/subscriptions/ruled/${id}`)
    this.#subscribers.push(await subscriber("webhook").receiveWebhooks("text-*"))
    this.#subscribers.push(await subscriber("worker").pull("text-*"))
    const create = (path) => client.stream(path, BINARY).create()
    this.log = new Log(await create("/ruled/text-log"))
    this.documents = [
      new Document(await create("/ruled/text-root"), snapshotEvery),
      new Document(await create("/ds/ruled/text-ds"), snapshotEvery),
    ]
    this.#targets = [this.log, ...this.documents]
  }

  async play(round, updates) {
    const { kill = false, outage = false } = ROUNDS[round]
    for (const subscriber of this.#subscribers) subscriber.isDown = outage
    this.#expected.importBatch(updates)
    const writers = this.#targets.map((target) => target.write(updates, round))
    if (kill) await this.#kill(writers, updates.length)
    for (const writer of writers) await writer.flush()
    for (const target of this.#targets) await target.record(updates)
    for (const document of this.documents) await document.reach(this.#expected)
    if (round === 0) await this.log.trimmed()
    if (outage) await Promise.all(this.#targets.map((target) => target.trimmed()))
    else
      for (const subscriber of this.#subscribers) await until(() => subscriber.hasAcknowledgedAll())
    const text = textOf(this.#expected).toString()
    for (const document of this.documents)
      assert.equal(await document.joinLate(this.#expected), text)
  }

  /** Kills the server as soon as it has stored a part of the round. */
  async #kill(writers, count) {
    while (writers.every(({ unsent }) => unsent === count)) await new Promise(setImmediate)
    assert.ok(
      writers.some(({ unsent }) => unsent > 0),
      "the kill interrupts writes",
    )
    await this.server.crash(() => this.#kills++)
  }

  async verify(text) {
    await this.server.crash(() => this.#kills++)
    assert.ok(this.#kills > 1)
    for (const document of this.documents)
      assert.equal(await document.joinLate(this.#expected), text)
    await assert.rejects(this.log.joinLate(this.#expected), { code: "OFFSET_TRIMMED" })
    const total = { read: 0, missing: 0, gaps: 0 }
    for (const { id, rounds } of this.#targets) {
      for (const received of this.#subscribers.map((subscriber) => subscriber.of(id))) {
        assert.equal(received.position, rounds.at(-1).to, id)
        assert.ok(received.gaps.length > 0 && received.updates.size > 0, `${id}: gaps and updates`)
        for (const round of rounds) total.missing += received.verify(round)
        total.read += received.updates.size
        total.gaps += received.gaps.length
      }
    }
    const { read, missing, gaps } = total
    return `${this.#kills} kills; subscribers: ${read} read, ${missing} in ${gaps} reported gaps`
  }

  async stop() {
    await Promise.all([...this.#targets, ...this.#subscribers].map((part) => part.stop()))
  }
}

/** A stream without snapshots. Only the rule trims it. */
class Log {
  rounds = []

  constructor(stream) {
    this.stream = stream
    this.id = stream.url.split("/").at(-1)
  }

  write(updates) {
    const writer = this.stream.writer()
    for (const update of updates) writer.append(update)
    return writer
  }

  async record(updates) {
    const to = Number((await this.stream.head()).offset)
    this.rounds.push({ updates, from: this.rounds.at(-1)?.to ?? 0, to })
  }

  /** Waits until updates of the last round are discarded. */
  trimmed() {
    const { from } = this.rounds.at(-1)
    return until(async () => Number((await this.stream.head()).retainedOffset) > from)
  }

  async joinLate(expected) {
    const editor = new Editor(this.stream)
    await editor.reach(expected).finally(() => editor.log.close())
    return textOf(editor.doc).toString()
  }

  stop() {}
}

/** Two editors take turns. With `keep: "all"`, only the rule trims on the root surface. */
class Document extends Log {
  constructor(stream, snapshotEvery) {
    super(stream)
    this.editors = [0, 1].map(() => new Editor(stream, { snapshotEvery, keep: "all" }))
  }

  write(updates, round) {
    const { doc, log } = this.editors[round % 2]
    doc.importBatch(updates)
    for (const update of updates) log.send(update)
    return log
  }

  async reach(expected) {
    for (const editor of this.editors) await editor.reach(expected)
  }

  async trimmed() {
    await Promise.all(this.editors.map(({ log }) => log.publish()))
    await super.trimmed()
  }

  stop() {
    for (const { log } of this.editors) log.close()
  }
}

class Editor {
  doc = new LoroDoc()
  #errors = []

  constructor(stream, options) {
    this.log = syncLoroDoc(this.doc, stream, {
      ...options,
      onError: (error) => this.#errors.push(error),
    })
  }

  async reach(expected) {
    await until(() => this.#errors.length > 0 || this.doc.opCount() === expected.opCount())
    if (this.#errors.length > 0) throw this.#errors[0]
  }
}
