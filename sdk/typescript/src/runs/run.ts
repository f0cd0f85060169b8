import type { EndReason } from "../answers/relay.js"
import { hasCode, ignore, STREAM_ENDED } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import type { LiveOptions } from "../read/live.js"
import type { FollowOptions } from "../read/reader.js"
import { followAcrossRedactions } from "../read/redactions.js"
import { abortError, throwIfAborted, unlessAborted } from "../signals.js"
import type { Link, Stream } from "../stream.js"
import { endOf, isBare, isSubmitted, type RunItem, readTail, reasonOf } from "./format.js"
import { followWhileAlive } from "./liveness.js"

/** The options of `Run.follow`. */
export interface RunFollowOptions extends LiveOptions {
  /**
   * Waits for a stream of bare events that does not exist yet. It has no effect on other runs,
   * each of which is missing only if it has expired or was deleted.
   */
  waitForCreation?: boolean
}

/**
 * One turn of an agent, from a `RunStore`. Reading a run that has expired or was deleted throws
 * `STREAM_NOT_FOUND`.
 */
export class Run<E = unknown> {
  /** Identifies the run in its bucket: see `RunStore.get`. */
  readonly id: string
  readonly #stream: Stream
  readonly #writing?: Promise<void>

  /** @internal */
  constructor(id: string, stream: Stream, writing?: Promise<void>) {
    this.id = id
    this.#stream = stream
    this.#writing = writing
  }

  /**
   * Yields all events from the first one on, waits for new ones, and then yields the end. If the
   * worker dies, a submitted run goes on after the item `resumed`, and a started one ends as
   * `interrupted`. Leaving the loop does not stop the run.
   *
   * @example
   * ```ts
   * import { RunStore } from "headwater-client"
   *
   * const run = await new RunStore(bucket).newest("support-7")
   * for await (const item of run?.follow() ?? []) {
   *   console.log(item.type === "event" ? item.event : item)
   * }
   * ```
   */
  async *follow(options: RunFollowOptions = {}): AsyncGenerator<RunItem<E>, void> {
    for await (const batch of this.#batches(options)) {
      const items = this.#eventsOf(endOf(batch) ? batch.messages.slice(0, -1) : batch.messages)
      if (batch.closed) items.push({ type: "end", reason: reasonOf(batch, this.id) })
      for (const item of items) {
        if (options.signal?.aborted) return
        yield item
      }
    }
  }

  /**
   * Waits until the run has ended, and returns why. For a result of `RunStore.start`, it also waits
   * up to two seconds for the `finally` of a stopped agent.
   */
  async wait({ signal }: CallOptions = {}): Promise<EndReason> {
    if (this.#writing) await unlessAborted(this.#writing, signal)
    for await (const batch of this.#batches({ last: 1, signal })) {
      if (batch.closed) return reasonOf(batch, this.id)
    }
    throwIfAborted(signal)
    throw abortError()
  }

  /**
   * Returns why the run has ended, `queued` if no worker has begun it, or else `open`. It does not
   * check whether the worker lives.
   */
  async status({ signal }: CallOptions = {}): Promise<EndReason | "queued" | "open"> {
    const tail = await readTail(this.#stream, { last: 1, signal })
    if (tail.closed) return reasonOf(tail, this.id)
    return isSubmitted(this.id) && Object(tail.messages.at(-1)).type === "queued"
      ? "queued"
      : "open"
  }

  /** Ends the run if it is queued or open. Its worker aborts the agent within two seconds. */
  async stop({ signal }: CallOptions = {}): Promise<void> {
    await this.#stream.unordered
      .close({ type: "end", reason: "stopped" }, { signal })
      .catch((error) => {
        if (!hasCode(error, "BUCKET_BYTES_LIMIT") || isBare(this.id)) throw error
        // A run that is closed without an end counts as stopped.
        return this.#stream.unordered.close(undefined, { signal })
      })
      .catch(ignore("STREAM_CLOSED", ...STREAM_ENDED))
  }

  /** Has the server sign a link. A client with the link's `token` can read only this run. */
  link(options?: CallOptions & { expiresInSeconds?: number }): Promise<Link> {
    return this.#stream.link(options)
  }

  #batches(options: FollowOptions) {
    if (isBare(this.id)) return followAcrossRedactions(this.#stream.endpoint, options)
    const existing = { ...options, waitForCreation: false }
    if (isSubmitted(this.id)) return followAcrossRedactions(this.#stream.endpoint, existing)
    return followWhileAlive(this.#stream, existing)
  }

  #eventsOf(messages: unknown[]): RunItem<E>[] {
    if (isBare(this.id)) return messages.map((event) => ({ type: "event", event: event as E }))
    const isItem = ({ type }: { type?: unknown }) => type === "event" || type === "resumed"
    return messages.filter((message) => isItem(Object(message))) as RunItem<E>[]
  }
}
