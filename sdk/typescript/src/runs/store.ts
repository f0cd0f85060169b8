import { THREAD_ATTR } from "../answers/interrupted.js"
import type { Source } from "../answers/source.js"
import type { Bucket, StreamEntry } from "../bucket.js"
import { Conflict, hasCode, ignore, STREAM_ENDED } from "../errors.js"
import type { CallOptions } from "../http/connection.js"
import type { Stream } from "../stream.js"
import {
  checkedJson,
  endOf,
  isKey,
  isSubmitted,
  KEY_SEPARATOR,
  newKey,
  QUEUE_PREFIX,
  RUN_PREFIX,
  readTail,
  THREAD_PREFIX,
} from "./format.js"
import { hasWorker } from "./liveness.js"
import { QueueWorker } from "./queue-worker.js"
import { Run } from "./run.js"
import { storeSubmission, submittedKey } from "./submission.js"
import { discard, type RunSource, requireSource, writeRun } from "./worker.js"

const DAY_SECONDS = 86_400
/** With less, an open run could expire between two heartbeats. */
const MIN_TTL_SECONDS = 10
/** A thread has to outlive its open run, whose writes do not renew the thread's TTL. */
const MAX_RUN_SECONDS = 30 * DAY_SECONDS
const MAX_CONCURRENT_REQUESTS = 32
/** A submission is repeated if its thread was created or deleted meanwhile. */
const MAX_SUBMIT_ATTEMPTS = 10

/** The options of a `RunStore`. They apply to the runs that it submits or starts. */
export interface RunStoreOptions {
  /** A run expires when nobody has written or read it for this long. At least 10. Default: a day. */
  ttlSeconds?: number
  /** Gets the error that has ended a run. Readers do not see it. Default: `console.error`. */
  onError?: (error: unknown, runId: string) => void
}

/**
 * The runs of agents in a bucket. A thread is a conversation, whose runs execute one at a time.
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
   * Queues a run for `work`, and returns when its `input`, a JSON value, is stored. A further call
   * with the same thread and `key` returns the same run, until that has expired.
   *
   * @example
   * ```ts
   * import { RunStore } from "headwater-client"
   *
   * const run = await new RunStore(bucket).submit("support-8", "Where is it?", { key: "message-1" })
   * console.log(await run.status())
   * ```
   * @throws `Conflict` with the code `STREAM_EXISTS` if the thread has runs of `start`.
   */
  async submit(
    threadId: string,
    input: unknown,
    options: CallOptions & {
      /** An idempotency key, such as the id of the user's message. */
      key?: string
    } = {},
  ): Promise<Run<E>> {
    const { signal } = options
    checkedJson("the input", input)
    const key = await submittedKey(options.key)
    const id = checkedId(threadId) + KEY_SEPARATOR + key
    const [run, queue, ttlSeconds] = [this.#streamOf(id), this.#queueOf(threadId), this.#ttlSeconds]
    const submission = { key, input, run, queue, ttlSeconds, threadTtlSeconds: this.#threadTtl }
    for (let attempt = 1; ; attempt++) {
      const { thread, runId: previous } = await this.#readThread(threadId, signal)
      if (previous && !isSubmitted(previous)) throw usedBy("start")
      try {
        await storeSubmission({ ...submission, thread, isFirst: !previous }, signal)
        return this.get(id)
      } catch (error) {
        if (!hasCode(error, "OFFSET_MISMATCH", "STREAM_CLOSED", ...STREAM_ENDED)) throw error
        // An earlier call, or an attempt whose response was lost, may have stored the run.
        if (await this.#exists(id, signal)) return this.get(id)
        if (attempt === MAX_SUBMIT_ATTEMPTS) throw error
      }
    }
  }

  /**
   * Executes the submitted runs of the bucket, until `signal` is aborted. Any number of processes
   * can call it, all with the same `agent`.
   *
   * If a worker stops or dies, another one calls `agent` again with the same run. The agent's
   * signal is aborted if its run is stopped, or if this worker stops or loses the run.
   *
   * @example
   * ```ts
   * import { RunStore } from "headwater-client"
   *
   * await new RunStore(bucket).work(async function* ({ input }) {
   *   yield { text: `You asked: ${input}` }
   * })
   * ```
   */
  async work<I = unknown>(
    agent: (
      run: { threadId: string; runId: string; input: I },
      signal: AbortSignal,
    ) => Source<E> | PromiseLike<Source<E>>,
    options: CallOptions & {
      /** How many threads this worker serves side by side. Default: 1. */
      concurrency?: number
    } = {},
  ): Promise<void> {
    if (typeof agent !== "function") throw new TypeError("work takes a function that yields events")
    await new QueueWorker(this.#bucket, agent, this.#onError).work(options)
  }

  /**
   * Starts a run in this process, and stores its events in the background. `signal` cancels only
   * the start. If the thread has runs of `submit`, it throws `Conflict` with `STREAM_EXISTS`.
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
    return runId && (await this.#exists(runId, signal)) ? this.get(runId) : undefined
  }

  /**
   * Returns a handle of the run in the stream `run-ID`, even if that holds bare events. Sends no
   * request.
   */
  get(runId: string): Run<E> {
    return new Run(runId, this.#streamOf(runId))
  }

  /** Stops the thread's open run, and all its queued ones: see `Run.stop`. */
  async stop(threadId: string, { signal }: CallOptions = {}): Promise<void> {
    const { runId } = await this.#readThread(threadId, signal)
    if (!runId) return
    if (!isSubmitted(runId)) return this.get(runId).stop({ signal })
    const open = (await this.#listRuns(threadId, signal)).filter(({ closed }) => !closed)
    const stop = ({ id }: StreamEntry) => this.get(id.slice(RUN_PREFIX.length)).stop({ signal })
    // The run that has begun is the longest. It is stopped last, or the next one would begin.
    open.sort((one, other) => Number(one.offset) - Number(other.offset))
    await inGroups(open.slice(0, -1), stop)
    await inGroups(open.slice(-1), stop)
  }

  /** Deletes the thread, its queue and its runs, and so cancels them. Repeat it after a failure. */
  async delete(threadId: string, { signal }: CallOptions = {}): Promise<void> {
    const { thread, runId } = await this.#readThread(threadId, signal)
    const queue = this.#queueOf(threadId)
    const isStarted = runId && !isSubmitted(runId)
    if (runId) await (isStarted ? this.#streamOf(runId) : queue).delete({ signal })
    // A concurrent start now fails to claim the thread, or its run is in the listing.
    await thread.delete({ signal }).catch(ignore("STREAM_REPLACED"))
    // A queue can be new, or outlast its thread. A credential for `start` has no scope for it.
    if (!isStarted) await queue.delete({ signal }).catch(ignore("FORBIDDEN"))
    const runs = await this.#listRuns(threadId, signal)
    await inGroups(runs, ({ id }) => this.#bucket.stream(id).delete({ signal }))
  }

  async #listRuns(threadId: string, signal?: AbortSignal): Promise<StreamEntry[]> {
    const prefix = RUN_PREFIX + threadId + KEY_SEPARATOR
    const found: StreamEntry[] = []
    for await (const entry of this.#bucket.list({ prefix, signal })) {
      if (isKey(entry.id.slice(prefix.length))) found.push(entry)
    }
    return found
  }

  async #exists(runId: string, signal?: AbortSignal): Promise<boolean> {
    const tail = readTail(this.#streamOf(runId), { last: 0, signal })
    return Boolean(await tail.catch(ignore(...STREAM_ENDED)))
  }

  /** Creates a run, and makes it the thread's newest. */
  async #claim(threadId: string, signal?: AbortSignal): Promise<{ id: string; stream: Stream }> {
    const { thread, offset, closed, runId: previous } = await this.#readThread(threadId, signal)
    if (previous && isSubmitted(previous)) throw usedBy("submit")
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
      const ttlSeconds = this.#threadTtl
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

  get #threadTtl(): number {
    return this.#ttlSeconds + MAX_RUN_SECONDS
  }

  #queueOf(threadId: string): Stream {
    return this.#bucket.stream(QUEUE_PREFIX + threadId)
  }

  #streamOf(runId: string): Stream {
    return this.#bucket.stream(RUN_PREFIX + checkedId(runId))
  }
}

function checkedId(id: string): string {
  if (typeof id === "string" && /^[^/]+$/.test(id)) return id
  throw new TypeError("the id of a thread or a run is a string that is not empty and has no slash")
}

async function inGroups<I>(items: I[], request: (item: I) => Promise<void>): Promise<void> {
  for (let first = 0; first < items.length; first += MAX_CONCURRENT_REQUESTS) {
    await Promise.all(items.slice(first, first + MAX_CONCURRENT_REQUESTS).map(request))
  }
}

function usedBy(method: "start" | "submit"): Conflict {
  const detail = `the thread has runs of ${method}: use that method, or delete the thread first`
  return new Conflict(409, "STREAM_EXISTS", detail)
}

const busy = () => new Conflict(409, "THREAD_BUSY", "the thread has an open run")
