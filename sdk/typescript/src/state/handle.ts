import type { Endpoint } from "../endpoint.js"
import type { CallOptions } from "../http/connection.js"
import { leasedSession } from "../lease.js"
import { type LiveOptions, live } from "../read/live.js"
import { create } from "../write/create.js"
import { StateCache } from "./cache.js"
import {
  Command,
  type Decide,
  type Decision,
  type Outcome,
  type Updated,
  type UpdateOptions,
} from "./command.js"
import { type AnyStateDefinition, attrsOf, reducerOf } from "./definition.js"
import type { Folded, Loaded } from "./fold.js"
import type { StateOptions } from "./options.js"
import type { Context } from "./participant.js"
import { Publisher } from "./publisher.js"
import { Results } from "./results.js"
import { RuleGuard } from "./rule-guard.js"
import { addToAll, UpdateQueue } from "./update-queue.js"

/** The state of one stream. The handle remembers it between calls, and reads only later events. */
export class StateHandle<T, S> {
  readonly #endpoint: Endpoint<T>
  readonly #definition: AnyStateDefinition<T, S>
  readonly #options: StateOptions
  readonly #context: Context<T, S>
  readonly #results: Results<T, S>
  readonly #updates: UpdateQueue

  /** @internal The handle shares all that an `original` remembers. */
  constructor(
    endpoint: Endpoint<T>,
    definition: AnyStateDefinition<T, S>,
    options: StateOptions,
    original?: StateHandle<T, S>,
  ) {
    const { snapshotEvery } = options
    if (
      snapshotEvery !== undefined &&
      !(Number.isSafeInteger(snapshotEvery) && snapshotEvery > 0)
    ) {
      throw new TypeError("snapshotEvery is a whole number from 1")
    }
    this.#endpoint = endpoint
    this.#definition = definition
    this.#options = { ...options }
    this.#context = {
      ...(original ? original.#context : newMemory(endpoint, definition, options)),
      connection: endpoint.connection,
      attrs: (state) => attrsOf(definition, state),
      create: creatorOf(endpoint, options),
    }
    this.#results = original ? original.#results : new Results(endpoint, definition)
    this.#updates = original ? original.#updates : new UpdateQueue(endpoint.connection)
  }

  /**
   * Returns a handle whose updates throw `FENCED` once the lease of a pool has ended, as with
   * `Bucket.withLease`. Both handles share the remembered state, so a worker does not load it again
   * at each turn.
   *
   * @example
   * ```ts
   * const totals = bucket.states({ name: "total", version: 1, initial: 0, fold: (n) => n + 1 })
   * await bucket.subscription("counter").work(async ({ id, messages, lease }) => {
   *   await totals(`total-of-${id}`).withLease(lease).update(() => messages)
   * })
   * ```
   * @throws `TypeError` without a lease, as in the batches of other subscriptions than pools.
   */
  withLease(lease: string | undefined): StateHandle<T, S> {
    const connection = leasedSession(this.#endpoint.connection, lease)
    return new StateHandle({ ...this.#endpoint, connection }, this.#definition, this.#options, this)
  }

  /**
   * Returns the current state. Throws `STREAM_NOT_FOUND` for a missing stream, and `OFFSET_TRIMMED`
   * if history is discarded and the snapshot does not fit the definition.
   *
   * @example
   * ```ts
   * const visits = stream.state({ name: "visits", version: 1, initial: 0, fold: (n) => n + 1 })
   * const { state, offset } = await visits.load()
   * console.log(state, offset)
   * ```
   */
  async load({ signal }: CallOptions = {}): Promise<Loaded<S>> {
    const folded = await this.#context.cache.load({ signal })
    await this.#publish(folded, signal)
    return this.#results.of(folded)
  }

  /**
   * Appends the events of `decide`, and returns the new state. If another writer came first,
   * `decide` runs again; after 1,000 attempts, the call throws `Conflict`. It also throws what
   * `decide` throws. Updates through one handle run one at a time.
   *
   * If the stream has a retention rule and no snapshot, the call first publishes an empty snapshot,
   * which keeps the rule from discarding the events. If that is refused, it appends nothing.
   *
   * @example
   * ```ts
   * const account = bucket.stream<number>("account-1").state(
   *   { name: "balance", version: 1, initial: 0, fold: (sum, cents) => sum + cents },
   *   { create: true, snapshots: true },
   * )
   * await account.update((balance) => (balance >= 80 ? [-80] : []), { key: "payment-7" })
   * ```
   */
  async update(decide: Decide<T, S>, options: UpdateOptions = {}): Promise<Updated<T, S>> {
    const [updated] = await StateHandle.run([this], decisionOf(decide), options)
    return updated as Updated<T, S>
  }

  /** @internal */
  static async run<T, S>(
    handles: readonly StateHandle<T, S>[],
    decide: Decision<T, S>,
    options: UpdateOptions,
  ): Promise<Updated<T, S>[]> {
    const { signal } = options
    const contexts = handles.map((handle) => handle.#context)
    const queues = handles.map((handle) => handle.#updates)
    const outcomes = await addToAll(queues, new Command(contexts, decide, options), signal)
    const resultOf = async (handle: StateHandle<T, S>, index: number) => {
      const { after, ...outcome } = outcomes[index] as Outcome<T, S>
      await handle.#publish(after, signal)
      return Object.assign(handle.#results.deferred(after), outcome)
    }
    return Promise.all(handles.map(resultOf))
  }

  /** @internal */
  get endpoint(): Endpoint<T> {
    return this.#endpoint
  }

  /**
   * Yields the current state and each new one, until the stream is closed. Reconnects by itself.
   * After a redaction, it yields the state of the redacted events.
   *
   * @example
   * ```ts
   * const visits = stream.state({ name: "visits", version: 1, initial: 0, fold: (n) => n + 1 })
   * for await (const { state } of visits.follow()) console.log(state)
   * ```
   */
  async *follow(options: LiveOptions = {}): AsyncGenerator<Loaded<S>, void> {
    let position: string | undefined
    for await (const folded of live(options, (request) => this.#context.cache.follow(request))) {
      const reached = `${folded.incarnation} ${folded.offset}`
      if (reached === position) continue
      position = reached
      await this.#publish(folded, options.signal)
      yield this.#results.of(folded)
    }
  }

  /** Waits for a snapshot that is due, so that a job can exit after any call. */
  async #publish(folded: Folded<S>, signal?: AbortSignal): Promise<void> {
    const { guard, publisher } = this.#context
    await publisher?.protectFromRule(guard, folded, signal)
    await publisher?.publishIfDue(folded, signal)
  }
}

/** What a handle knows about its stream: the state, the retention rule and the snapshot. */
function newMemory<T, S>(
  endpoint: Endpoint<T>,
  definition: AnyStateDefinition<T, S>,
  options: StateOptions,
) {
  const publisher = publisherOf(endpoint, definition, options)
  const guard = new RuleGuard(endpoint)
  const onBootstrap = (headers: Headers, snapshotBytes: number) => {
    guard.onBootstrap(headers)
    publisher?.onBootstrap(headers, snapshotBytes)
  }
  const cache = new StateCache(endpoint, { ...reducerOf(definition), onBootstrap })
  return { cache, guard, publisher }
}

function decisionOf<T, S>(decide: Decide<T, S>): Decision<T, S> {
  return async (copies) => {
    const [state] = ignoresArguments(decide) ? [] : copies()
    const events = await decide(state as S)
    if (!Array.isArray(events)) throw new TypeError("decide returns an array of events")
    return events.length === 0 ? [] : [events]
  }
}

/** True for `() => …`. Other functions of length 0 can have rest parameters, or use `arguments`. */
const ignoresArguments = (decide: Decide<unknown, never>): boolean =>
  decide.length === 0 && /^(async\s*)?\(\)\s*=>/.test(Function.prototype.toString.call(decide))

function publisherOf<T, S>(
  endpoint: Endpoint<T>,
  definition: AnyStateDefinition<T, S>,
  options: StateOptions,
) {
  const { snapshotEvery, snapshots = snapshotEvery !== undefined, onError } = options
  return snapshots ? new Publisher(endpoint, definition, snapshotEvery, onError) : undefined
}

function creatorOf<T>(endpoint: Endpoint<T>, options: StateOptions) {
  if (!options.create) return undefined
  const settings = options.create === true ? {} : options.create
  return (signal?: AbortSignal) => create(endpoint, { ...settings, ifMissing: true, signal })
}
