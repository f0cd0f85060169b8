// One person at a shared text: a Loro document, and the stream through which the others get its
// edits. Each commit is one append, and whatever others append is imported.

import { DurableStream } from "@durable-streams/client"
import { LoroDoc } from "loro-crdt"
import { bootstrap } from "./bootstrap.mjs"
import { frame, Unframer } from "./framing.mjs"

export class Participant {
  doc = new LoroDoc()
  #imported = 0
  /** Own edits that the server has not confirmed, oldest first. */
  #unsent = []
  #sending = null
  #waiters = []

  /** @param {string} url of the shared stream */
  constructor(name, url) {
    this.name = name
    this.url = url
    // Batching would merge appends that overlap; without it each commit stays one message.
    this.stream = new DurableStream({
      url,
      contentType: "application/octet-stream",
      batching: false,
    })
    this.doc.subscribeLocalUpdates((update) => {
      this.#unsent.push(frame(update))
      // Whoever waits for flushed() learns of a failure.
      this.#send().catch(() => {})
    })
  }

  get text() {
    return this.doc.getText("text").toString()
  }

  get imported() {
    return this.#imported
  }

  /** Catches up from the newest snapshot and what came after it, then follows the stream. */
  async join() {
    const start = await bootstrap(this.url)
    if (start.snapshot) this.doc.import(start.snapshot)
    const unframer = new Unframer()
    for (const message of start.messages) this.#import(unframer.push(message))
    this.offset = start.nextOffset

    this.session = await this.stream.stream({ offset: start.nextOffset, live: "sse" })
    // A session that dies fails whoever waits for it; see reach().
    this.session.closed.catch((error) => this.#wake(error))
    this.session.subscribeBytes((chunk) => {
      this.#import(unframer.push(chunk.data))
      this.offset = chunk.offset
      this.#wake()
    })
    return start
  }

  /** Types one character at a random place, or deletes one now and then. */
  edit(random) {
    const text = this.doc.getText("text")
    const at = Math.floor(random() * (text.length + 1))
    if (at < text.length && random() < 0.2) text.delete(at, 1)
    else text.insert(at, String.fromCharCode(97 + Math.floor(random() * 26)))
    this.doc.commit()
  }

  /**
   * Publishes the document as it is at the offset that this participant has read up to.
   *
   * A snapshot must not hold what the stream lacks: if an edit never arrived there, those who start
   * from the snapshot would have it, and those who read the stream would not, for ever. So nothing
   * is published while an edit of one's own is unsent.
   */
  async publishSnapshot() {
    // Not `await this.flushed()`: there could be a new edit when that returns.
    while (this.#unsent.length > 0) await this.#send()
    // Own edits that have not come back yet lie behind the offset. Whoever reads on gets them a
    // second time, and a CRDT ignores what it has seen.
    const offset = this.offset
    const body = this.doc.export({ mode: "snapshot" })
    const answer = await fetch(`${this.url}/snapshot/${offset}`, { method: "PUT", body })
    if (answer.status !== 204) throw new Error(`publishing answered ${answer.status}`)
    return offset
  }

  /** Waits until everything this participant wrote is durable. Fails if the server refuses it. */
  async flushed() {
    while (this.#unsent.length > 0) await this.#send()
  }

  /** Waits until this participant has read up to `offset`. Offsets compare as strings. */
  async reach(offset) {
    while (this.offset < offset) {
      await new Promise((resolve, reject) => this.#waiters.push({ resolve, reject }))
    }
  }

  leave() {
    this.session.cancel()
  }

  /**
   * Appends one after the other: a later edit of one author builds on the earlier ones. What was
   * refused stays the first, and is tried again with the next edit or flushed().
   */
  #send() {
    this.#sending ??= this.#sendAll()
    return this.#sending
  }

  async #sendAll() {
    try {
      while (this.#unsent.length > 0) {
        await this.stream.append(this.#unsent[0])
        this.#unsent.shift()
      }
    } finally {
      this.#sending = null
    }
  }

  #import(updates) {
    if (updates.length > 0) this.doc.importBatch(updates)
    this.#imported += updates.length
  }

  #wake(error) {
    for (const { resolve, reject } of this.#waiters.splice(0)) error ? reject(error) : resolve()
  }
}
