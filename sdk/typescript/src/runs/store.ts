import { THREAD_ATTR } from "../answers/interrupted.js"
import type { Bucket } from "../bucket.js"
import { Conflict, ignore, STREAM_ENDED } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import type { Stream } from "../stream.js"
import {
  endOf,
  isKey,
  KEY_SEPARATOR,
  newKey,
  RUN_PREFIX,
  readTail,
  THREAD_PREFIX,
} from "./format.js"
import { hasWorker } from "./liveness.js"
import { Run } from "./run.js"
import { discard, type RunSource, requireSource, writeRun } from "./worker.js"

const DAY_SECONDS = 86_400
/** With less, an open run could expire between two heartbeats. */
const MIN_TTL_SECONDS = 10
/** A thread has to outlive its open run, whose writes do not renew the thread's TTL. */
const MAX_RUN_SECONDS = 30 * DAY_SECONDS
const MAX_CONCURRENT_DELETES = 32

/** The options of a `RunStore`. They apply to the runs that it starts. */
export interface RunStoreOptions {
  /** A run expires when nobody has written or read it for this long. At least 10. Default: a day. */
  ttlSeconds?: number
  /** Gets the error that has ended a run. Readers do not see it. Default: `console.error`. */
  onError?: (error: unknown, runId: string) => void
}

/**
 * The runs of agents in a bucket. A thread is a conversation, and has at most one open run.
 * The store keeps nothing in memory, so any process can read and stop any run.
 *
 * @example
 * ```ts
 * import { RunStore } from "headwater-client"
 *
 * const runs = new RunStore(bucket)
 * const run = await runs.start("support-7", async function* () {
 *   yield { text: "It is shipped." }
 * })
 * console.log(await run.wait())
 * ```
 */
export class RunStore<E = unknown> {
  readonly #bucket: Bucket
  readonly #ttlSeconds: number
  readonly #onError: (error: unknown, runId: string) => void

  /** Sends no request. */
  constructor(bucket: Bucket, options: RunStoreOptions = {}) {
    const { ttlSeconds = DAY_SECONDS, onError = console.error } = options
    if (!(Number.isSafeInteger(ttlSeconds) && ttlSeconds >= MIN_TTL_SECONDS)) {
      throw new RangeError(`ttlSeconds must be a whole number of at least ${MIN_TTL_SECONDS}`)
    }
    this.#bucket = bucket
    this.#ttlSeconds = ttlSeconds
    this.#onError = onError
  }

  /**
   * Starts a run, and stores its events in the background. `signal` cancels only the start.
   *
   * If the thread has an open run, the call waits for a sign of that run's worker, and then throws
   * `Conflict` with the code `THREAD_BUSY`. After ten seconds without a sign, it ends that run with
   * `interrupted` and starts the new one.
   */
  async start(
    threadId: string,
    events: RunSource<E>,
    { signal }: CallOptions = {},
  ): Promise<Run<E>> {
    requireSource(events)
    try {
      const { id, stream } = await this.#claim(threadId, signal)
      const writing = writeRun(stream, events).catch((error) => this.#onError(error, id))
      // The handle has no incarnation, because a redaction would change that.
      return new Run(id, this.#streamOf(id), writing.catch(console.error))
    } catch (error) {
      discard(events).catch(() => {})
      throw error
    }
  }

  /** Finds the thread's newest run. Returns undefined if it has none, or if that run has expired. */
  async newest(threadId: string, { signal }: CallOptions = {}): Promise<Run<E> | undefined> {
    const { runId } = await this.#readThread(threadId, signal)
    if (!runId) return undefined
    const tail = readTail(this.#streamOf(runId), { last: 0, signal })
    return tail.then(() => this.get(runId), ignore(...STREAM_ENDED))
  }

  /**
   * Returns a handle of the run in the stream `run-ID`, even if that holds bare events. Sends no
   * request.
   */
  get(runId: string): Run<E> {
    return new Run(runId, this.#streamOf(runId))
  }

  /** Stops the thread's open run, if it has one: see `Run.stop`. */
  async stop(threadId: string, { signal }: CallOptions = {}): Promise<void> {
    const { runId } = await this.#readThread(threadId, signal)
    if (runId) await this.get(runId).stop({ signal })
  }

  /** Deletes the thread and all its runs, which cancels an open one. Repeat it after a failure. */
  async delete(threadId: string, { signal }: CallOptions = {}): Promise<void> {
    const { thread, runId } = await this.#readThread(threadId, signal)
    if (runId) await this.#streamOf(runId).delete({ signal })
    // A concurrent start now fails to claim the thread, or its run is in the listing.
    await thread.delete({ signal }).catch(ignore("STREAM_REPLACED"))
    const prefix = RUN_PREFIX + threadId + KEY_SEPARATOR
    const found: Stream[] = []
    const deleteFound = () => Promise.all(found.splice(0).map((run) => run.delete({ signal })))
    for await (const { id } of this.#bucket.list({ prefix, signal })) {
      if (isKey(id.slice(prefix.length))) found.push(this.#bucket.stream(id))
      if (found.length === MAX_CONCURRENT_DELETES) await deleteFound()
    }
    await deleteFound()
  }

  /** Creates a run, and makes it the thread's newest. */
  async #claim(threadId: string, signal?: AbortSignal): Promise<{ id: string; stream: Stream }> {
    const { thread, offset, closed, runId: previous } = await this.#readThread(threadId, signal)
    if (previous && (await hasWorker(this.#streamOf(previous), signal))) throw busy()
    if (closed) {
      await thread.delete({ signal }).catch(ignore("STREAM_REPLACED"))
      return this.#claim(threadId, signal)
    }
    const key = newKey()
    const id = threadId + KEY_SEPARATOR + key
    const stream = this.#streamOf(id).withIncarnation()
    // A bucket's retention rule could discard a claim, or the first events of a run.
    const options = { inheritRule: false, ifMissing: true, signal }
    await stream.create({ ...options, ttlSeconds: this.#ttlSeconds })
    try {
      // The start precedes the claim, because nothing would end an empty run.
      await stream.unordered.append([{ type: "start" }], { signal })
      const ttlSeconds = this.#ttlSeconds + MAX_RUN_SECONDS
      if (!offset) await thread.create({ ...options, ttlSeconds, attrs: { [THREAD_ATTR]: true } })
      await thread.unordered.append([{ run: key }], { expectOffset: offset ?? "-1", signal })
      return { id, stream }
    } catch (error) {
      // This frees the thread if the claim was stored after all. If it fails, the run expires.
      const deleting = stream.delete().catch(() => {})
      if (!(error instanceof Conflict)) throw error
      await deleting
      throw busy()
    }
  }

  /** `offset` is undefined if the thread does not exist. */
  async #readThread(threadId: string, signal?: AbortSignal) {
    const name = THREAD_PREFIX + checkedId(threadId)
    const thread = this.#bucket.stream(name).withIncarnation()
    const tail = await readTail(thread, { last: 2, signal }).catch(ignore(...STREAM_ENDED))
    if (!tail?.messages.length) return { thread, offset: tail?.offset }
    // A stored thread can have the end of an answer, which `finishInterrupted` of 0.7.0 gave it.
    const { run: key } = Object(tail.messages.at(endOf(tail) ? -2 : -1))
    if (!isKey(key))
      throw new TypeError(`the stream ${name} has messages that are not of a RunStore`)
    return {
      thread,
      offset: tail.offset,
      closed: tail.closed,
      runId: threadId + KEY_SEPARATOR + key,
    }
  }

  #streamOf(runId: string): Stream {
    return this.#bucket.stream(RUN_PREFIX + checkedId(runId))
  }
}

function checkedId(id: string): string {
  if (typeof id === "string" && /^[^/]+$/.test(id)) return id
  throw new TypeError("the id of a thread or a run is a string that is not empty and has no slash")
}

const busy = () => new Conflict(409, "THREAD_BUSY", "the thread has an open run")
